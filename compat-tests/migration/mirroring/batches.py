"""Record batches as bytes: their fields, and batches that no client library would write."""

import struct
import time
from collections.abc import Iterator

from harness.teller import crc32c

# Where the fields of a batch begin. The CRC covers all from the attributes on.
LENGTH, EPOCH, MAGIC, CRC, ATTRIBUTES, PRODUCER, COUNT, RECORDS = 8, 12, 16, 17, 21, 43, 57, 61
CONTROL = 0x20


def split(log: bytes) -> Iterator[bytes]:
    """The whole entries of a log, in any format."""
    at = 0
    while at + 12 <= len(log) and (end := at + 12 + struct.unpack_from(">i", log, at + LENGTH)[0]) <= len(log):
        yield log[at:end]
        at = end


def offset_of(batch: bytes) -> int:
    """The first offset. In the formats v0 and v1 it is the last."""
    return struct.unpack_from(">q", batch)[0]


def next_offset(batch: bytes) -> int:
    """The offset behind its last."""
    return offset_of(batch) + 1 + (struct.unpack_from(">i", batch, ATTRIBUTES + 2)[0] if batch[MAGIC] == 2 else 0)


def moved(batch: bytes, offset: int) -> bytes:
    """The same batch at another offset."""
    return struct.pack(">q", offset) + batch[LENGTH:]


def producer_of(batch: bytes) -> int:
    """The producer id."""
    return struct.unpack_from(">q", batch, PRODUCER)[0]


def codec_of(batch: bytes) -> int:
    """The number of its compression, in any format."""
    return batch[ATTRIBUTES + 1 if batch[MAGIC] == 2 else MAGIC + 1] & 7


def is_marker(batch: bytes) -> bool:
    """True for a control batch that compaction has not emptied."""
    return bool(batch[ATTRIBUTES + 1] & CONTROL) and batch[COUNT:RECORDS] != bytes(4)


def sealed(batch: bytes) -> bytes:
    """The same batch with the right CRC."""
    return batch[:CRC] + struct.pack(">I", crc32c(batch[ATTRIBUTES:])) + batch[ATTRIBUTES:]


def of_producer(producer: int = -1, epoch: int = -1, sequence: int = -1) -> bytes:
    """A batch of one record, without a key and with the value `x`."""
    now, record = int(time.time() * 1000), b"\x0e\0\0\0\x01\x02x\0"
    body = struct.pack(">hiqqqhii", 0, 0, now, now, producer, epoch, sequence, 1) + record
    return sealed(struct.pack(">qiibI", 0, 9 + len(body), -1, 2, 0) + body)
