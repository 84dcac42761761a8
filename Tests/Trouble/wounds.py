"""What bad disks and careless people do to a file. Files are changed in place, so that a running member sees it."""

import random
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

BLOCK = 4096
PAGE_HEADER = 16


@dataclass
class Target:
    path: Path
    choice: random.Random
    # A key and its value that are in the store.
    key: bytes
    value: bytes
    # What the file held earlier; empty if that is not known.
    older: bytes

    def __post_init__(self) -> None:
        self.content = self.path.read_bytes()
        # Files are made longer than what they hold.
        self.used = max(1, len(self.content.rstrip(b"\0")))

    def places(self, text: bytes) -> list[int]:
        """All of them, since free pages hold copies; any one place in a file without `text`."""
        found, place = [], -1
        while (place := self.content.find(text, place + 1)) >= 0:
            found.append(place)
        return found or [self.choice.randrange(self.used)]

    def block(self) -> int:
        """The offset of a block that probably holds the value, of one of the first two, or of any."""
        [place] = self.choice.choices(
            (self.choice.choice(self.places(self.value)), self.choice.randrange(min(self.used, 2 * BLOCK)),
             self.choice.randrange(self.used)), (5, 1, 4))
        return place - place % BLOCK

    def write(self, offset: int, data: bytes) -> str:
        with self.path.open("r+b") as file:
            file.seek(offset)
            file.write(data[:max(0, len(self.content) - offset)])
        return f"at {offset}"

    def flip(self, places: list[int], length: int) -> str:
        within, bit = self.choice.randrange(length), 1 << self.choice.randrange(8)
        offsets = [min(place + within, len(self.content) - 1) for place in places]
        return ", ".join(self.write(offset, bytes([self.content[offset] ^ bit])) for offset in offsets)


def stale_block(target: Target) -> str:
    """A write that the disk has lost."""
    def block(content: bytes, offset: int) -> bytes:
        return content[offset:offset + BLOCK].ljust(BLOCK, b"\0")

    changed = [at for at in range(0, target.used, BLOCK) if block(target.older, at) != block(target.content, at)]
    offset = target.choice.choice(changed or [0])
    return target.write(offset, block(target.older, offset))


def repeated_block(target: Target) -> str:
    """A write that went to the wrong place."""
    source = target.block()
    return f"from {source} " + target.write(target.block(), target.content[source:source + BLOCK])


def truncation(target: Target) -> str:
    length = target.choice.choice((0, target.block(), target.choice.randrange(target.used)))
    with target.path.open("r+b") as file:
        file.truncate(length)
    return f"to {length}"


def deletion(target: Target) -> str:
    target.path.unlink()
    return ""


def older_copy(target: Target) -> str:
    target.path.write_bytes(target.older)
    return f"of {len(target.older)} bytes"


# By name, with how often each is drawn. Each returns where it struck.
WOUNDS: dict[str, tuple[int, Callable[[Target], str]]] = {
    "bit in a value": (4, lambda target: target.flip(target.places(target.value), len(target.value))),
    "bit in a key": (2, lambda target: target.flip(target.places(target.key), len(target.key))),
    "bit in a page header": (2, lambda target: target.flip([target.block()], PAGE_HEADER)),
    "bit anywhere": (2, lambda target: target.flip([target.block()], BLOCK)),
    "zeroed block": (2, lambda target: target.write(target.block(), bytes(BLOCK))),
    "stale block": (2, stale_block),
    "repeated block": (2, repeated_block),
    "truncation": (1, truncation),
    "deletion": (1, deletion),
    "older copy": (1, older_copy),
}
