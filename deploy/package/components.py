"""What the executables contain of others: for the bill of materials, and for the licences that have to come along."""

import json
import re
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# What is linked in besides Swift packages, by the Debian package that brings it.
SYSTEM_LIBRARIES = (
    "libc6-dev", "libcrypt-dev", "libgcc-[0-9]*-dev", "libjemalloc-dev", "libnghttp2-dev", "libstdc++-[0-9]*-dev",
    "libyaml-dev", "libzstd-dev", "zlib1g-dev")


@dataclass(frozen=True)
class Build:
    # As Debian and OCI name it.
    architecture: str
    scratch: Path = ROOT / ".build"
    # Of a cross-compilation: where its libraries are, Swift's too.
    sysroot: Path | None = None


@dataclass(frozen=True)
class Component:
    name: str
    version: str
    # https://github.com/package-url
    url: str
    licences: tuple[Path, ...]

    def entry(self) -> dict[str, str]:
        return {"type": "library", "name": self.name, "version": self.version, "purl": self.url, "bom-ref": self.url}


def linked_modules(programs: list[str], build: Build) -> set[str]:
    found: set[str] = set()
    for program in programs:
        objects = (build.scratch / f"release/{program}.product/Objects.LinkFileList").read_text()
        found |= set(re.findall(r"/([^/]+)\.build/", objects))
    return found


def packages(programs: list[str], build: Build) -> list[Component]:
    """The Swift packages of which a module is linked in."""
    modules = linked_modules(programs, build)
    found = []
    for dependency in json.loads((build.scratch / "workspace-state.json").read_text())["object"]["dependencies"]:
        folder = build.scratch / "checkouts" / dependency["subpath"]
        if not any(path.is_dir() and path.name in modules for path in (folder / "Sources").rglob("*")):
            continue
        name, location = dependency["packageRef"]["name"], dependency["packageRef"]["location"].removesuffix(".git")
        version = dependency["state"]["checkoutState"]["version"]
        licences = sorted([*folder.glob("LICENSE*"), *folder.glob("NOTICE*")])
        found.append(Component(name, version, f"pkg:swift/{location.split('://')[-1]}@{version}", tuple(licences)))
    return sorted(found, key=lambda component: component.name)


def library(pattern: str, root: Path) -> Component:
    """A library of the system. It is linked in, so that the programs run where it is older or missing."""
    fields = "${db:Status-Status} ${Package} ${source:Package} ${source:Version}\n"
    query = ["dpkg-query", f"--admindir={root / 'var/lib/dpkg'}", "-W", "-f", fields, pattern]
    lines = subprocess.run(query, check=True, capture_output=True, text=True).stdout.splitlines()
    # Of several versions of GCC's libraries, clang takes the newest.
    _, package, source, version = max(line.split() for line in lines if line.startswith("installed "))
    return Component(source, version, f"pkg:deb/debian/{source}@{version}", (root / "usr/share/doc" / package / "copyright",))


def swift() -> Component:
    told = subprocess.run(["swift", "--version"], check=True, capture_output=True, text=True).stdout
    version = re.search(r"Swift version (\S+)", told)
    compiler = Path(subprocess.run(["which", "swift"], check=True, capture_output=True, text=True).stdout.strip()).resolve()
    licence = compiler.parents[1] / "share/swift/LICENSE.txt"
    number = version.group(1) if version else "unknown"
    return Component("swift", number, f"pkg:generic/swift@{number}", (licence,) if licence.exists() else ())


@cache
def all_components(programs: tuple[str, ...], build: Build) -> tuple[Component, ...]:
    system = [library(name, build.sysroot or Path("/")) for name in SYSTEM_LIBRARIES]
    return (*packages(list(programs), build), *system, library("swiftlang", build.sysroot) if build.sysroot else swift())


def bill(programs: tuple[str, ...], build: Build, version: str, time: str) -> str:
    """A CycloneDX bill of materials."""
    product = {"type": "application", "name": "swift-etcd", "version": version, "bom-ref": "swift-etcd"}
    found = list({component.url: component.entry() for component in all_components(programs, build)}.values())
    return json.dumps({
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "metadata": {"timestamp": time, "component": product}, "components": found,
        "dependencies": [{"ref": "swift-etcd", "dependsOn": [entry["purl"] for entry in found]}],
    }, indent=1) + "\n"


def licences(programs: tuple[str, ...], build: Build) -> str:
    """Ours and all others', each once."""
    text = "swift-etcd is under the Apache License 2.0. Its programs contain these works, under the licences that follow:\n\n"
    by_text: dict[str, list[str]] = {(ROOT / "LICENSE").read_text(): ["swift-etcd"]}
    for component in all_components(programs, build):
        for path in component.licences:
            by_text.setdefault(path.read_text(errors="replace"), []).append(f"{component.name} {component.version}")
    for licence, names in by_text.items():
        text += f"{'=' * 80}\n{', '.join(dict.fromkeys(names))}\n{'=' * 80}\n\n{licence.strip(chr(10))}\n\n"
    return text
