"""Disk faults for a running broker: I/O that hangs and reads that fail (`sick_disk.c`), and damaged files.

The faults need a C compiler, but not root. They apply only to the broker's own data directory.
"""

import errno
import mmap
import os
import shutil
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from enum import IntEnum, IntFlag
from pathlib import Path
from random import Random

from harness.broker import Broker
from harness.report import Unavailable

CONTROL = struct.Struct("=q5q496s")
# The alignment of direct I/O.
PAGE_BYTES = 4096
FILE_HEADER_BYTES = 16
# Magic, flags, position, unsynced bytes, bytes of values and of rows, checksum.
GROUP_HEADER = struct.Struct(">4sBQIIII")
GROUP_MAGIC, PADDED = b"OVG2", 4


class Fault(IntFlag):
    HANG_WRITES = 1
    HANG_READS = 2
    FAIL_READS = 4
    # Writes complete, and only their sync hangs.
    HANG_SYNCS = 8
    HANG = HANG_WRITES | HANG_READS


class Call(IntEnum):
    """The kinds of calls whose hits are counted separately."""

    READ = 0
    READ_VECTOR = 1
    SENDFILE = 2
    WRITE = 3
    SYNC = 4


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
        CONTROL.pack_into(self.control, 0, 0, *[0] * len(Call), prefix)
        struct.pack_into("=q", self.control, 0, fault)

    def heal(self) -> None:
        struct.pack_into("=q", self.control, 0, 0)

    def hits(self, *calls: Call) -> int:
        """How many calls of these kinds, by default of all, the latest fault has affected."""
        return sum(CONTROL.unpack_from(self.control)[1 + call] for call in calls or Call)

    @contextmanager
    def injected(self, fault: Fault, below: Path | None = None) -> Iterator[None]:
        self.inject(fault, below)
        try:
            yield
        finally:
            self.heal()


def flip_bits(path: Path, at: int, mask: int) -> None:
    """Inverts the bits of `mask` in one byte on the device, and evicts the file from the page cache.

    A broker trusts cached pages that it has verified recently. Reading the file before the broker does, or keeping it
    on tmpfs, therefore hides the damage until that verification expires.
    """
    with path.open("r+b", buffering=0) as file:
        if not _flip_directly(path, at, mask):
            (byte,) = os.pread(file.fileno(), 1, at)
            os.pwrite(file.fileno(), bytes([byte ^ mask]), at)
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _flip_directly(path: Path, at: int, mask: int) -> bool:
    """Unlike a device, a buffered write also changes the cached page, which a socket may be sending at that moment.

    Returns False for a partial last page, and on a file system without direct I/O.
    """
    start = at - at % PAGE_BYTES
    try:
        with open(os.open(path, os.O_RDWR | os.O_DIRECT), "r+b", 0) as file, mmap.mmap(-1, PAGE_BYTES) as page:
            if os.preadv(file.fileno(), [page], start) < PAGE_BYTES:
                return False
            page[at - start] ^= mask
            os.pwrite(file.fileno(), page, start)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        return False
    return True


def flip_bit(path: Path, at: int, bit: int = 0) -> None:
    """Inverts one bit of a file in place."""
    flip_bits(path, at, 1 << bit)


def flip_random_bit(path: Path, chance: Random) -> int | None:
    """Inverts one bit before the zeros at the end of a preallocated file. Returns its position, if there is data."""
    used = len(path.read_bytes().rstrip(b"\0"))
    if not used:
        return None
    at = chance.randrange(used)
    flip_bit(path, at, chance.randrange(8))
    return at


def last_group(content: bytes) -> range:
    """The bytes of the last write group of a value file. The old groups of a reused file begin elsewhere."""
    found = range(0)
    at = FILE_HEADER_BYTES
    while at + GROUP_HEADER.size <= len(content):
        magic, flags, position, _, values, rows, _ = GROUP_HEADER.unpack_from(content, at)
        if (magic, position) != (GROUP_MAGIC, at):
            break
        found = range(at, at + GROUP_HEADER.size + values + rows)
        at = -(-found.stop // PAGE_BYTES) * PAGE_BYTES if flags & PADDED else found.stop
    return found
