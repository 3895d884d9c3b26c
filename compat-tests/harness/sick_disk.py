"""Disk faults for a running broker: I/O that hangs and reads that fail (`sick_disk.c`), and damaged files.

The faults need a C compiler, but not root. They apply only to the broker's own data directory.
"""

import mmap
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntFlag
from pathlib import Path
from random import Random

from harness.broker import Broker
from harness.report import Unavailable

CONTROL = struct.Struct("=qq496s")


class Fault(IntFlag):
    HANG_WRITES = 1
    HANG_READS = 2
    FAIL_READS = 4
    # Writes complete, and only their sync hangs.
    HANG_SYNCS = 8
    HANG = HANG_WRITES | HANG_READS


class SickDisk:
    """The disk of one broker. Create it before the broker starts; it remains in effect over restarts."""

    def __init__(self, broker: Broker) -> None:
        if not shutil.which("cc"):
            raise Unavailable("cc is not installed")
        self.broker = broker
        broker.work.mkdir(parents=True, exist_ok=True)
        library, control = broker.work / "sick_disk.so", broker.work / f"sick-disk-{broker.port}"
        if not library.exists():
            source = Path(__file__).with_suffix(".c")
            subprocess.run(["cc", "-O1", "-shared", "-fPIC", "-o", library, source], check=True)
        control.write_bytes(bytes(CONTROL.size))
        with control.open("r+b") as file:
            self.control = mmap.mmap(file.fileno(), CONTROL.size)
        broker.env = {**broker.env, "LD_PRELOAD": str(library), "SICK_DISK_CONTROL": str(control)}

    def inject(self, fault: Fault, below: Path | None = None) -> None:
        """Applies the fault to all files whose path starts with `below`, by default the whole data directory."""
        prefix = bytes((below or self.broker.data).resolve())
        CONTROL.pack_into(self.control, 0, 0, 0, prefix)
        struct.pack_into("=q", self.control, 0, fault)

    def heal(self) -> None:
        struct.pack_into("=q", self.control, 0, 0)

    def hits(self) -> int:
        """How many calls the latest fault has affected."""
        return int(CONTROL.unpack_from(self.control)[1])

    @contextmanager
    def injected(self, fault: Fault, below: Path | None = None) -> Iterator[None]:
        self.inject(fault, below)
        try:
            yield
        finally:
            self.heal()


def flip_bit(path: Path, at: int, bit: int = 0) -> None:
    """Inverts one bit of a file in place."""
    with path.open("r+b", buffering=0) as file:
        file.seek(at)
        (byte,) = file.read(1)
        file.seek(at)
        file.write(bytes([byte ^ 1 << bit]))


def flip_random_bit(path: Path, chance: Random) -> int | None:
    """Inverts one bit before the zeros at the end of a preallocated file. Returns its position, if there is data."""
    used = len(path.read_bytes().rstrip(b"\0"))
    if not used:
        return None
    at = chance.randrange(used)
    flip_bit(path, at, chance.randrange(8))
    return at
