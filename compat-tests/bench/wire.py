"""Just enough of Kafka's protocol to see a broker at work: a few requests, encoded once, and a client that insists.

The versions are ones from before the flexible encoding that Kafka 4.3 still serves. A connection comes from another
loopback address than it goes to: a client that knocks while nobody listens can otherwise end up connected to itself.
"""

import socket
import struct
import time
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Callable

from hostile.frames import crc32c, frame, varint

PRODUCE, METADATA, CREATE_TOPICS, DELETE_TOPICS, OFFSET_COMMIT = (0, 7), (3, 4), (19, 4), (20, 3), (8, 2)
CORRELATION = 1
CLIENT = "ottla-bench"
ANSWER_BYTES_MAX = 4 << 20
ANSWER_LIMIT_S = 30
UNKNOWN_TOPIC, TOPIC_ALREADY_EXISTS = 3, 36
# Between two attempts: short beside what has passed, so that it costs no precision and the broker no CPU.
PAUSE_MIN_S = 0.0005
PAUSE_SHARE = 1 / 500


class NotAccepted(Exception):
    """A broker did not do in time what was asked; carries the last thing it said, and the end of its log."""


@dataclass(frozen=True)
class Step:
    """A request to repeat until it is accepted. `refusal` reads an answer: `None` accepts it, a text says why not.

    All ask for one thing, so that an answer with none is noticed by its early end.
    """

    name: str
    request: bytes
    refusal: Callable


def produce(topic, now_ms, partitions=(0,)):
    """One record of 100 bytes to each of these partitions, acks=all."""
    return produce_batch(topic, batch(b"x" * 100, now_ms), partitions)


def produce_batch(topic: str, records: bytes, partitions: Sequence[int]) -> Step:
    """The same batch to each of these partitions, acks=all."""
    body = struct.pack(">hhii", -1, -1, ANSWER_LIMIT_S * 1000, 1) + text(topic)
    body += struct.pack(">i", len(partitions))
    body += b"".join(struct.pack(">ii", partition, len(records)) + records for partition in partitions)

    def refusal(answer):
        answer.count()
        answer.text()
        codes = {answer.take(">ihqqq")[1] for _ in range(answer.count())}
        return None if codes == {0} else f"error codes {codes}"

    return Step("Produce", request(PRODUCE, body), refusal)


def create_topic(topic, partitions, replicas=1, settings=None):
    """A topic; one that is there already is as good."""
    return creation(topic, struct.pack(">ihi", partitions, replicas, 0), settings)


def create_assigned(topic: str, replicas: list[list[int]], settings: dict[str, str]) -> Step:
    """A topic with these replicas for each partition, the leader first."""
    lists = [struct.pack(f">ii{len(ids)}i", partition, len(ids), *ids) for partition, ids in enumerate(replicas)]
    return creation(topic, struct.pack(">ihi", -1, -1, len(lists)) + b"".join(lists), settings)


def creation(topic: str, layout: bytes, settings: dict[str, str] | None) -> Step:
    """`layout`: the number of partitions, the replication factor and the assignments, encoded."""
    entries = [text(name) + text(value) for name, value in (settings or {}).items()]
    body = struct.pack(">i", 1) + text(topic) + layout + struct.pack(">i", len(entries))
    body += b"".join(entries) + struct.pack(">ib", ANSWER_LIMIT_S * 1000, 0)

    def refusal(answer):
        answer.take(">i")  # throttle time
        answer.count()
        answer.text()
        (code,) = answer.take(">h")
        return None if code in (0, TOPIC_ALREADY_EXISTS) else f"error code {code}: {answer.text()}"

    return Step("CreateTopics", request(CREATE_TOPICS, body), refusal)


def topic(name: str, partitions: int, settings: dict[str, str] | None = None) -> list[Step]:
    """Creates a topic with one replica, and waits for its leaders."""
    return [create_topic(name, partitions, settings=settings), topic_ready(name, partitions)]


def delete_topic(topic: str) -> Step:
    """Deletes a topic; one that is gone already is as good."""
    body = struct.pack(">i", 1) + text(topic) + struct.pack(">i", ANSWER_LIMIT_S * 1000)

    def refusal(answer: "Answer") -> str | None:
        answer.take(">ii")  # throttle time, one topic
        answer.text()
        (code,) = answer.take(">h")
        return None if code in (0, UNKNOWN_TOPIC) else f"error code {code}"

    return Step("DeleteTopics", request(DELETE_TOPICS, body), refusal)


def commit(group: str, topic: str, partitions: int, offset: int) -> Step:
    """Commits an offset in every partition of a topic, from outside the group."""
    body = text(group) + struct.pack(">i", -1) + text("") + struct.pack(">qi", -1, 1) + text(topic)
    body += struct.pack(">i", partitions) + b"".join(struct.pack(">iqh", it, offset, 0) for it in range(partitions))

    def refusal(answer: "Answer") -> str | None:
        answer.count()
        answer.text()
        codes = {answer.take(">ih")[1] for _ in range(answer.count())}
        return None if codes == {0} else f"error codes {codes}"

    return Step("OffsetCommit", request(OFFSET_COMMIT, body), refusal)


def topic_ready(topic, partitions, create=False, without=None):
    """Metadata of a topic; accepted once all its partitions have a leader, which is not the broker `without`.

    `create`: the broker may make the topic.
    """
    def refusal(answer):
        code, leaders = partition_leaders(answer)
        led = sum(leader >= 0 and leader != without for leader in leaders.values())
        return None if code == 0 and led == partitions else f"error code {code}, {led} partitions with a leader"

    return Step("Metadata", metadata(topic, create), refusal)


def metadata(topic, create=False):
    """Asks for a topic."""
    return request(METADATA, struct.pack(">i", 1) + text(topic) + struct.pack(">b", create))


def partition_leaders(answer):
    """Reads a Metadata answer of one topic: its error code, and the leader of every partition, -1 if there is none."""
    brokers(answer)
    answer.count()
    (code,) = answer.take(">h")
    answer.text()
    answer.take(">b")  # internal
    return code, dict(leader_of(answer) for _ in range(answer.count()))


def broker_ready(count=1):
    """Metadata of no topic; accepted once the broker knows of `count` brokers."""
    body = struct.pack(">ib", 0, 0)
    return Step("Metadata", request(METADATA, body),
                lambda answer: None if brokers(answer) >= count else "not all brokers are there")


def brokers(answer):
    """Reads the front part of a Metadata answer; returns how many brokers it names."""
    answer.take(">i")  # throttle time
    found = answer.count()
    for _ in range(found):
        answer.take(">i")
        answer.text()
        answer.take(">i")
        answer.text()
    answer.text()
    answer.take(">i")  # controller
    return found


def leader_of(answer):
    """Reads one partition of a Metadata answer."""
    code, partition, leader = answer.take(">hii")
    for _ in range(2):  # replicas, in sync
        for _ in range(answer.count()):
            answer.take(">i")
    return partition, leader if code == 0 else -1


def request(api, body):
    """The frame of a request with its header."""
    key, version = api
    return frame(struct.pack(">hhi", key, version, CORRELATION) + text(CLIENT) + body)


def text(value):
    """A string with its length."""
    data = value.encode()
    return struct.pack(">h", len(data)) + data


def batch(value, now_ms, count=1):
    """A record batch (format 2) of `count` equal records without key, producer or compression."""
    # After the attributes and the deltas: no key, the value, no headers.
    rest = b"\x01" + varint(2 * len(value)) + value + b"\0"
    records = [b"\0\0" + varint(2 * delta) + rest for delta in range(count)]
    tail = struct.pack(">hiqqqhii", 0, count - 1, now_ms, now_ms, -1, -1, -1, count)
    tail += b"".join(varint(2 * len(record)) + record for record in records)
    body = struct.pack(">ibI", -1, 2, crc32c(tail)) + tail
    return struct.pack(">qi", 0, len(body)) + body


class Answer:
    """The body of an answer, read from front to back. Running over its end is a `ConnectionError`."""

    def __init__(self, data):
        self.data, self.at = data, 0

    def take(self, form):
        """The next values, as in `struct`."""
        size = struct.calcsize(form)
        return struct.unpack(form, self._bytes(size))

    def count(self):
        """The length of an array; null counts as empty."""
        return max(0, self.take(">i")[0])

    def text(self):
        """A string, or `None`."""
        (size,) = self.take(">h")
        return None if size < 0 else self._bytes(size).decode(errors="replace")

    def _bytes(self, size):
        if size > len(self.data) - self.at:
            raise ConnectionError(f"the answer ends early: {size} bytes wanted at {self.at} of {len(self.data)}")
        self.at += size
        return self.data[self.at - size:self.at]


class Connection:
    """One connection to a broker on this machine, one request at a time."""

    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port), ANSWER_LIMIT_S, source_address=("127.0.0.2", 0))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def ask(self, encoded):
        """Sends an encoded request and returns the `Answer`."""
        self.socket.sendall(encoded)
        (size,) = struct.unpack(">i", self._exactly(4))
        if not 4 <= size <= ANSWER_BYTES_MAX:
            raise ConnectionError(f"an answer of {size} bytes")
        answer = Answer(self._exactly(size))
        if answer.take(">i") != (CORRELATION,):
            raise ConnectionError("the answer to another request")
        return answer

    def _exactly(self, size):
        data = b""
        while len(data) < size:
            part = self.socket.recv(size - len(data))
            if not part:
                raise ConnectionError("closed by the broker")
            data += part
        return data

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.socket.close()


def insist(broker, steps, limit_s):
    """Asks until each of `steps`, in order, was accepted once. Returns the monotonic time of the last acceptance."""
    began = time.monotonic()
    left = list(steps)
    last = "nothing"

    def pause():
        passed = time.monotonic() - began
        if passed > limit_s or not broker.alive():
            state = "running" if broker.alive() else "gone"
            raise NotAccepted(f"{left[0].name} not accepted after {passed:.1f} s, the broker is {state}, "
                              f"last seen: {last}; end of its log:\n{broker.log_tail()}")
        time.sleep(max(PAUSE_MIN_S, passed * PAUSE_SHARE))

    while True:
        try:
            with Connection(broker.port) as connection:
                while True:
                    refusal = left[0].refusal(connection.ask(left[0].request))
                    if refusal is None:
                        accepted = time.monotonic()
                        left.pop(0)
                        if not left:
                            return accepted
                    else:
                        last = refusal
                        pause()
        except OSError as error:  # refused, reset, closed or silent: not ready yet
            last = str(error)
        pause()
