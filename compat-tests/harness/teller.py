"""A transactional producer made of single requests, so that each of them can come late, twice or never.

No client library sends such things. There are two protocols: in the `new` one the epoch rises with every transaction;
in the old one it stays, and the producer names its partitions first. Every request returns its error code.
"""

import socket
import struct
import time

PRODUCE, FIND_COORDINATOR, INIT_PRODUCER_ID, ADD_PARTITIONS, END, DESCRIBE = 0, 10, 22, 24, 26, 65
LIMIT_S = 10
# Magic of record batches, and the attribute of those in a transaction.
MAGIC, TRANSACTIONAL = 2, 0x10
# What a flexible request and its parts end with: no tagged fields.
END_OF_FIELDS = b"\0"


def _crc_table():
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ (0x82F63B78 if byte & 1 else 0)
        yield byte


CRC = list(_crc_table())


def crc32c(data):
    """The checksum of record batches."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc = CRC[(crc ^ byte) & 0xFF] ^ crc >> 8
    return crc ^ 0xFFFFFFFF


def _varint(number):
    number = number << 1 ^ number >> 63
    data = b""
    while number > 127:
        data += bytes([number & 127 | 128])
        number >>= 7
    return data + bytes([number])


def _length(number):
    """The length of a flexible field, which is stored plus one."""
    number, data = number + 1, b""
    while number > 127:
        data += bytes([number & 127 | 128])
        number >>= 7
    return data + bytes([number])


def _text(text):
    return struct.pack(">h", len(text)) + text.encode()


def _compact(data):
    data = data.encode() if isinstance(data, str) else data
    return _length(len(data)) + data


def _ask(address, key, version, body, flexible=False):
    """The answer behind its header, from `host:port`."""
    host, port = address.rsplit(":", 1)
    frame = struct.pack(">hhih", key, version, 1, -1) + (END_OF_FIELDS if flexible else b"") + body
    with socket.create_connection((host, int(port)), LIMIT_S) as connection:
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        with connection.makefile("rb") as answers:
            head = answers.read(4)
            if len(head) < 4:
                raise ConnectionError("the node closed the connection")
            return answers.read(*struct.unpack(">i", head))[5 if flexible else 4:]


class Teller:
    """The producer with one transactional id; `ask` is the address of a node that knows the cluster."""

    def __init__(self, name, new, timeout_ms=60000):
        self.name, self.new, self.timeout_ms = name, new, timeout_ms
        self.id, self.epoch, self.sequences = -1, -1, {}

    def coordinator(self, ask):
        """`host:port` of the coordinator, or None while there is none."""
        answer = _ask(ask, FIND_COORDINATOR, 1, _text(self.name) + b"\1")
        code, message = struct.unpack_from(">ihh", answer)[1:]
        at = 8 + max(message, 0)
        node, length = struct.unpack_from(">ih", answer, at)
        if code or node < 0:
            return None
        host = answer[at + 6:at + 6 + length].decode()
        return f"{host}:{struct.unpack_from('>i', answer, at + 6 + length)[0]}"

    def register(self, coordinator):
        """Takes the transactional id over from any producer before."""
        answer = _ask(coordinator, INIT_PRODUCER_ID, 1, _text(self.name) + struct.pack(">i", self.timeout_ms))
        code, number, epoch = struct.unpack_from(">ihqh", answer)[1:]
        if not code:
            self.id, self.epoch, self.sequences = number, epoch, {}
        return code

    def add(self, coordinator, topic, partition):
        """Names a partition, as the old protocol does before the first record."""
        body = (_text(self.name) + struct.pack(">qhi", self.id, self.epoch, 1) + _text(topic)
                + struct.pack(">ii", 1, partition))
        answer = _ask(coordinator, ADD_PARTITIONS, 0, body)
        return struct.unpack_from(">h", answer, 4 + 4 + 2 + len(topic) + 4 + 4)[0]

    def batch(self, topic, partition, values, timestamp_ms=None, attributes=TRANSACTIONAL):
        """The next records for a partition, to be delivered now or later."""
        now = int(time.time() * 1000) if timestamp_ms is None else timestamp_ms
        records = b""
        for place, value in enumerate(values):
            record = b"\0\0" + _varint(place) + _varint(-1) + _varint(len(value)) + value.encode() + b"\0"
            records += _varint(len(record)) + record
        sequence = self.sequences.get((topic, partition), 0)
        self.sequences[topic, partition] = sequence + len(values)
        body = struct.pack(">hiqqqhii", attributes, len(values) - 1, now, now, self.id, self.epoch, sequence,
                           len(values)) + records
        return struct.pack(">qiibI", 0, 9 + len(body), -1, MAGIC, crc32c(body)) + body

    def deliver(self, leader, topic, partition, batch):
        """Sends a batch to the leader of its partition."""
        how = struct.pack(">hi", -1, LIMIT_S * 1000)
        if not self.new:
            body = (_text(self.name) + how + struct.pack(">i", 1) + _text(topic)
                    + struct.pack(">iii", 1, partition, len(batch)) + batch)
            answer = _ask(leader, PRODUCE, 8, body)
            return struct.unpack_from(">h", answer, 4 + 2 + len(topic) + 4 + 4)[0]
        one = struct.pack(">i", partition) + _compact(batch) + END_OF_FIELDS
        body = (_compact(self.name) + how + _length(1) + _compact(topic) + _length(1) + one + END_OF_FIELDS * 2)
        answer = _ask(leader, PRODUCE, 12, body, flexible=True)
        return struct.unpack_from(">h", answer, 1 + 1 + len(topic) + 1 + 4)[0]

    def end(self, coordinator, commits, epoch=None):
        """Commits or aborts. With the epoch of an earlier transaction it is a request that comes late."""
        what = struct.pack(">qh?", self.id, self.epoch if epoch is None else epoch, commits)
        if not self.new:
            return struct.unpack_from(">h", _ask(coordinator, END, 1, _text(self.name) + what), 4)[0]
        answer = _ask(coordinator, END, 5, _compact(self.name) + what + END_OF_FIELDS, flexible=True)
        code, number, next_epoch = struct.unpack_from(">hqh", answer, 4)
        if not code and epoch is None:
            self.id, self.epoch, self.sequences = number, next_epoch, {}
        return code

    def state(self, coordinator):
        """The state of its transaction in Kafka's words, or None if this node does not coordinate it."""
        answer = _ask(coordinator, DESCRIBE, 0, _length(1) + _compact(self.name) + END_OF_FIELDS, flexible=True)
        code, length = struct.unpack_from(">hB", answer, 4 + 1)
        at = 8 + length - 1
        return None if code else answer[at + 1:at + answer[at]].decode()
