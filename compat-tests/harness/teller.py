"""A transactional producer made of single requests, so that each of them can come late, twice or never.

No client library sends such things. There are two protocols: in the `new` one the epoch rises with every transaction;
in the old one it stays, and the producer names its partitions first. Every request returns its error code.
"""

import struct
import time

from harness.raw_client import RawClient, encode_varint

LIMIT_S = 10
# Magic of record batches, and the attribute of those in a transaction.
MAGIC, TRANSACTIONAL = 2, 0x10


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
    return encode_varint(number << 1 ^ number >> 63)


def _ask(address, api, version, **fields):
    with RawClient(address, LIMIT_S) as client:
        return client.call(api, version, **fields)


class Teller:
    """The producer with one transactional id; `ask` is the address of a node that knows the cluster."""

    def __init__(self, name, new, timeout_ms=60000):
        self.name, self.new, self.timeout_ms = name, new, timeout_ms
        self.id, self.epoch, self.sequences = -1, -1, {}

    def coordinator(self, ask):
        """`host:port` of the coordinator, or None while there is none."""
        found = _ask(ask, "FindCoordinator", 1, key=self.name, key_type=1)
        return None if found["error_code"] or found["node_id"] < 0 else f"{found['host']}:{found['port']}"

    def register(self, coordinator):
        """Takes the transactional id over from any producer before."""
        response = _ask(coordinator, "InitProducerId", 1, transactional_id=self.name,
                        transaction_timeout_ms=self.timeout_ms)
        if not response["error_code"]:
            self.id, self.epoch, self.sequences = response["producer_id"], response["producer_epoch"], {}
        return response["error_code"]

    def add(self, coordinator, topic, partition):
        """Names a partition, as the old protocol does before the first record."""
        response = _ask(coordinator, "AddPartitionsToTxn", 0, v3_and_below_transactional_id=self.name,
                        v3_and_below_producer_id=self.id, v3_and_below_producer_epoch=self.epoch,
                        v3_and_below_topics=[{"name": topic, "partitions": [partition]}])
        return response["results_by_topic_v3_and_below"][0]["results_by_partition"][0]["partition_error_code"]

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
        data = [{"name": topic, "partition_data": [{"index": partition, "records": batch}]}]
        response = _ask(leader, "Produce", 12 if self.new else 8, transactional_id=self.name, acks=-1,
                        timeout_ms=LIMIT_S * 1000, topic_data=data)
        return response["responses"][0]["partition_responses"][0]["error_code"]

    def end(self, coordinator, commits, epoch=None):
        """Commits or aborts. With the epoch of an earlier transaction it is a request that comes late."""
        response = _ask(coordinator, "EndTxn", 5 if self.new else 1, transactional_id=self.name, producer_id=self.id,
                        producer_epoch=self.epoch if epoch is None else epoch, committed=commits)
        if self.new and not response["error_code"] and epoch is None:
            self.id, self.epoch, self.sequences = response["producer_id"], response["producer_epoch"], {}
        return response["error_code"]

    def state(self, coordinator):
        """The state of its transaction in Kafka's words, or None if this node does not coordinate it."""
        (found,) = _ask(coordinator, "DescribeTransactions", 0, transactional_ids=[self.name])["transaction_states"]
        return None if found["error_code"] else found["transaction_state"]
