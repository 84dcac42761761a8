"""The generated parts of docs/performance.md and the README: tables in Markdown and a chart in SVG."""

import math
import re
import sys
from html import escape
from pathlib import Path

import load

PAGE = load.REPOSITORY / "docs/performance.md"
CHART = PAGE.with_suffix(".svg")
README = load.REPOSITORY / "README.md"

# The chart has its own background, because a site's theme need not be the one that the browser reports.
STYLE = """
text { font: 13px sans-serif; fill: #1f2328 } .title { font-weight: bold; font-size: 15px }
.paper { fill: #fff } .grid { stroke: #d0d7de } .even { stroke: #1f2328 } .more { fill: #0969da } .less { fill: #bc4c00 }
@media (prefers-color-scheme: dark) {
text { fill: #e6edf3 } .paper { fill: #0d1117 } .grid { stroke: #30363d } .even { stroke: #e6edf3 }
.more { fill: #4493f8 } .less { fill: #f0883e } }
"""


def figure(value: float) -> str:
    """With three digits, or all that stand before the point."""
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def table(rows: list[list[str]]) -> str:
    """The first row has the headings. The first column is aligned left, the others right."""
    rule = ["---", *["---:"] * (len(rows[0]) - 1)]
    return "\n".join(f"|{'|'.join(row)}|" for row in (rows[0], rule, *rows[1:]))


def find(name: str, text: str) -> re.Match[str]:
    """What stands between `<!--NAME-->` and `<!--/NAME-->`."""
    return re.search(rf"<!--{name}-->(.*)<!--/{name}-->", text, re.S) or sys.exit(f"the page has no part <!--{name}-->")


def replace(path: Path, name: str, content: str) -> None:
    text = path.read_text()
    found = find(name, text)
    path.write_text(f"{text[:found.start(1)]}{content}{text[found.end(1):]}")


def write(parts: dict[str, str]) -> None:
    for name, content in parts.items():
        if f"<!--{name}-->" not in (text := PAGE.read_text()):
            PAGE.write_text(f"{text}\n## {name.capitalize()}\n\n<!--{name}--><!--/{name}-->\n")
        replace(PAGE, name, f"\n\n{content}\n\n")


def read(name: str) -> dict[str, dict[str, str]]:
    """The cells of a part's first table, by the first cell of their row and by their heading."""
    lines = re.search(r"(^\|.*\n)+", find(name, PAGE.read_text())[1], re.M)
    rows = [line.strip("|").split("|") for line in lines[0].splitlines()] if lines else []
    return {row[0]: dict(zip(rows[0], row, strict=True)) for row in rows[2:]}


def chart(title: str, ratios: list[tuple[str, float]]) -> str:
    """A bar for each ratio, from zero, and a line at one."""
    width, left, top, step = 760, 330, 44, 24
    most = max(2, math.ceil(max(ratio for _, ratio in ratios)))
    scale, bottom = (width - left - 60) / most, top + step * len(ratios)
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{bottom + 34}" viewBox="0 0 {width} {bottom + 34}">',
        f"<title>{escape(title)}</title><style>{STYLE}</style>", '<rect class="paper" width="100%" height="100%" rx="6"/>',
        f'<text class="title" x="16" y="26">{escape(title)}</text>']

    def line(kind: str, ratio: int) -> str:
        return f'<line class="{kind}" x1="{left + ratio * scale:.1f}" x2="{left + ratio * scale:.1f}" y1="{top}" y2="{bottom}"/>'

    for tick in range(0, most + 1, math.ceil(most / 10)):
        x = left + tick * scale
        parts += [line("grid", tick), f'<text x="{x:.1f}" y="{bottom + 18}" text-anchor="middle">{tick}×</text>']
    for number, (label, ratio) in enumerate(ratios):
        y = top + number * step
        parts += [
            f'<text x="{left - 10}" y="{y + 16}" text-anchor="end">{escape(label)}</text>',
            f'<rect class="{"more" if ratio >= 1 else "less"}" x="{left}" y="{y + 4}" width="{ratio * scale:.1f}" height="16"/>',
            f'<text x="{left + max(ratio, 1) * scale + 6:.1f}" y="{y + 16}">{ratio:.2f}×</text>']
    return "\n".join([*parts, line("even", 1), "</svg>\n"])
