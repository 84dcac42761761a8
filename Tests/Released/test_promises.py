"""The libraries' declarations and the programs' commands and flags, compared with those of the last release."""

import re
import runpy
import subprocess
import sys
from functools import cache
from pathlib import Path

import pytest

from harness import settings
from harness.member import clean_environment

HERE = Path(__file__).resolve().parent
API = settings.REPOSITORY / "Scripts/promised-api"
[SURFACE] = HERE.glob("surface-*.txt")
RELEASE = SURFACE.stem.removeprefix("surface-")
PROGRAMS = {"etcd": settings.UNDER_TEST, "etcdctl": settings.ETCDCTL_UNDER_TEST, "etcdutl": settings.ETCDUTL_UNDER_TEST}


@cache
def help_of(program: str, *command: str) -> str:
    # etcdctl's help refers to `options` for the flags of all commands.
    asked = [(*command, "--help"), *([("options",)] if (program, command) == ("etcdctl", ()) else [])]
    return "".join(
        subprocess.run([PROGRAMS[program], *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=30,
                       env=clean_environment(), check=False).stdout for words in asked)


def is_in_the_help(line: str) -> bool:
    *above, last = line.split()
    if last.startswith("--"):
        return re.search(rf"(?<![\w-]){re.escape(last)}(?![\w-])", help_of(*above)) is not None
    if len(above) == 0:
        return "Usage:" in help_of(last)
    return re.search(rf"^ +{re.escape(last)} ", help_of(*above), re.M) is not None


def test_released_commands_and_flags_are_in_the_help_or_in_an_upgrade_step() -> None:
    lines = SURFACE.read_text().splitlines()
    assert len(lines) > 600
    steps = runpy.run_path(str(API))["upgrade_steps"](RELEASE)
    gone = [line for line in lines if not is_in_the_help(line)]
    assert [line for line in gone if line not in steps and line.split()[-1] not in steps] == []
    assert not any(map(is_in_the_help, ("etcdctl lease renew", "etcdctl get --pre", "etcd --data")))


def test_released_declarations_are_there_or_in_an_upgrade_step() -> None:
    done = subprocess.run([sys.executable, API, HERE / f"api-{RELEASE}.txt"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(("old", "new", "broken"), [
    ("func get(_: Key)", "func get(_: Key, limit: Int = _)", None),
    ("func get(_: Key)", "func get(_: Key, limit: Int)", "Etcd.get"),
    ("func get(_: Key, limit: Int = _)", "func get(_: Key, limit: Int)", "Etcd.get"),
    ("func get(_: [Key: Int], then: (A, B) -> C)", "func get(_: [Key: Int], at: Int = _, then: (A, B) -> C)", None),
    ("func get(_: Key)", "func get(_: Key) throws", "Etcd.get"),
    ("init(_: Key)", "init(key: Key)", "Etcd.init"),
    ("var count: Int { get }", "var count: Int", None),
    ("var count: Int", "var count: Int { get }", "Etcd.count"),
    ("struct Answer", "struct Response", "Etcd.Answer"),
    ("case one", "case one\ncase two", "Etcd.two"),
    ("requires func one()", "requires func one()\nrequires func two()", "Etcd.two"),
    ("is Sendable", "is Equatable", "Etcd"),
    ("func get(_: Key)", "", "Etcd"),
])
def test_what_counts_as_a_break(old: str, new: str, broken: str | None) -> None:
    breaks = runpy.run_path(str(API))["breaks"]
    found = breaks({"EtcdClient Etcd": {old}}, {"EtcdClient Etcd": set(new.splitlines())})
    assert [name for name, _ in found] == ([broken] if broken else [])


@pytest.mark.parametrize(("path", "text", "told"), [
    ("Sources/High/Upper/A.swift", "import Lower\npackage var open = 1\n// public func said()", ""),
    ("Sources/Low/Lower/A.swift", "public struct Promised {}", ""),
    ("Sources/Low/Lower/A.swift", "#if X\n    @preconcurrency internal import struct Upper.A\n#endif", "A.swift:2: Low must not"),
    ("Sources/High/Upper/A.swift", "import Tool", "High must not import Tool from Tools"),
    ("Sources/High/Upper/A.swift", "@inlinable public private(set) static var a = 1", "Upper is outside the promised API"),
    ("Tools/Tool/A.swift", "open class A {}", "Tool is outside the promised API"),
    ("Sources/High/EtcdConsensus/A.swift", "import Lower", ""),
    ("Sources/High/EtcdConsensus/A.swift", "import Upper", "Upper/B.swift:1: EtcdConsensus must not reach EtcdMVCC"),
    ("Sources/High/Up/A.swift", "", "does not name Up"),
    ("Sources/Middle/Between/A.swift", "", "no group Middle"),
    ("Tests/Released/promised-modules.txt", "", "lacks the product Lower"),
])
def test_the_check_of_the_tree(tmp_path: Path, path: str, text: str, told: str) -> None:
    files = {
        "Package.swift": 'let a = group(\n"Low", [])\nlet b = group("High", [])\n.library(name: "Lower", targets: [])',
        "docs/architecture.md": "`Lower`, `Upper`, `EtcdConsensus`", "Tests/Released/promised-modules.txt": "Lower",
        "Sources/High/Upper/B.swift": "import EtcdMVCC",
        "Sources/Low/Lower/A.swift": "", "Sources/High/Upper/A.swift": "", "Tools/Tool/A.swift": "import Upper", path: text}
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    done = subprocess.run(
        [sys.executable, settings.REPOSITORY / "Scripts/check-imports", tmp_path], capture_output=True, text=True, check=False)
    assert done.returncode == bool(told) and told in done.stderr, done.stderr
