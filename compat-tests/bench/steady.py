"""A driver: producers of librdkafka with acks=all, each of which sends 500 records of 1 KiB a second.

    steady.py BOOTSTRAP TOPIC PARTITIONS LINGER_MS...

For each line of input it prints one line of JSON: by linger.ms, the latencies of the records that were sent since the
line before. It waits for their answers first, so that none that is slow is left out. It ends with its input.
"""

import itertools
import json
import select
import sys
import time

from confluent_kafka import KafkaError, Message, Producer

RATE, RECORD = 500, bytes(1024)
FLUSH_LIMIT_S = 120


class Timed:
    """A producer, and the latencies of its records, by librdkafka's own clock."""

    def __init__(self, bootstrap: str, linger_ms: str) -> None:
        self.producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": linger_ms})
        self.latencies_s: list[float] = []

    def send(self, topic: str, partition: int) -> None:
        """Sends one record, and waits for nothing."""
        self.producer.produce(topic, RECORD, partition=partition, on_delivery=self._delivered)
        self.producer.poll(0)

    def take(self) -> dict[str, float]:
        """The figures since the last call."""
        if self.producer.flush(FLUSH_LIMIT_S):
            raise SystemExit(f"records without an answer after {FLUSH_LIMIT_S} s")
        ordered, self.latencies_s = sorted(self.latencies_s), []
        return {"p99_ms": ordered[len(ordered) * 99 // 100] * 1000, "max_ms": ordered[-1] * 1000}

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error:
            raise SystemExit(f"a record was refused: {error}")
        self.latencies_s.append(message.latency() or 0)


def main() -> None:
    bootstrap, topic, partitions, *lingers = sys.argv[1:]
    producers = {linger: Timed(bootstrap, linger) for linger in lingers}
    began = time.monotonic()
    for number in itertools.count(1):
        for timed in producers.values():
            timed.send(topic, number % int(partitions))
        if select.select([sys.stdin], [], [], max(0, began + number / RATE - time.monotonic()))[0]:
            if not sys.stdin.readline():
                return
            print(json.dumps({linger: timed.take() for linger, timed in producers.items()}), flush=True)


if __name__ == "__main__":
    main()
