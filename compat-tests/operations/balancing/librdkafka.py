"""The load of librdkafka: three producers and a member of a group. `traffic.py` says what a load prints.

    librdkafka.py SETTINGS_AS_JSON TOPIC:PARTITIONS...

Each client has its defaults, but for the settings that make it what it is.
"""

import itertools
import json
import sys
import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from functools import partial

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

PAUSE_S = 0.02
TRANSACTION_RECORDS = 5
SETTINGS = json.loads(sys.argv[1])
TOPICS = {word.split(":")[0]: int(word.split(":")[1]) for word in sys.argv[2:]}
# By partition first, so that one transaction spans several topics.
PLACES = sorted(((topic, index) for topic, count in TOPICS.items() for index in range(count)), key=lambda at: at[1])
STOPPING, CLOSING = threading.Event(), threading.Event()


def main() -> None:
    producers = [spawn(partial(produce, "librdkafka-default", {})),
                 spawn(partial(produce, "librdkafka-idempotent", {"enable.idempotence": True})), spawn(transact)]
    consumer = spawn(consume)
    sys.stdin.readline()
    STOPPING.set()
    for producer in producers:
        producer.join()
    say("stopped")
    sys.stdin.read()
    CLOSING.set()
    consumer.join()


def produce(source: str, settings: dict[str, bool]) -> None:
    """Sends to one partition after the other."""
    producer = Producer({**SETTINGS, **settings, "error_cb": on_error})

    def delivered(error: KafkaError | None, message: Message) -> None:
        say(f"error {source}: {error}" if error else f"acked {line_of(message)}")

    for number, (topic, index) in enumerate(itertools.cycle(PLACES)):
        if STOPPING.wait(PAUSE_S):
            break
        producer.produce(topic, f"{source} {number}", partition=index, on_delivery=delivered)
        producer.poll(0)
    producer.flush()


def transact() -> None:
    """Aborts every third transaction, when its records are in the logs."""
    source = "librdkafka-transactional"
    producer = Producer({**SETTINGS, "transactional.id": source, "error_cb": on_error})
    producer.init_transactions()
    records = enumerate(itertools.cycle(PLACES))
    for aborts in itertools.cycle((False, True, False)):
        if STOPPING.wait(PAUSE_S * TRANSACTION_RECORDS):
            break
        sent = list(itertools.islice(records, TRANSACTION_RECORDS))
        producer.begin_transaction()
        for number, (topic, index) in sent:
            producer.produce(topic, f"{source} {number}", partition=index,
                             on_delivery=lambda error, _: say(f"error {source}: {error}") if error else None)
        if aborts:
            producer.flush()
            producer.abort_transaction()
            continue
        producer.commit_transaction()
        for number, (topic, index) in sent:
            say(f"acked {topic} {index} {source} {number}")


def consume() -> None:
    """Reads committed records and commits its offsets by itself; both are defaults."""
    commits: defaultdict[tuple[str, int], list[int]] = defaultdict(list)

    def committed(error: KafkaError | None, partitions: list[TopicPartition]) -> None:
        for partition in partitions:
            if not error and partition.offset >= 0:
                commits[partition.topic, partition.partition].append(partition.offset)
        for failure in [error, *(partition.error for partition in partitions)]:
            if failure and failure.code() != KafkaError._NO_OFFSET:  # nothing was read since the last commit
                say(f"error commit: {failure}")

    consumer = Consumer({**SETTINGS, "group.id": "librdkafka", "auto.offset.reset": "earliest", "error_cb": on_error,
                         "on_commit": committed})
    consumer.subscribe(list(TOPICS))
    while not CLOSING.is_set():
        for message in consumer.consume(1000, 0.2):
            say(f"error consumer: {message.error()}" if message.error() else f"read {line_of(message)}")
    consumer.close()
    # After a coordinator change, librdkafka can retry an automatic commit later than the final one, overwriting it.
    if rewound := [TopicPartition(*at, max(offsets)) for at, offsets in commits.items() if offsets[-1] < max(offsets)]:
        with closing(Consumer({**SETTINGS, "group.id": "librdkafka"})) as again:
            again.commit(offsets=rewound, asynchronous=False)


def on_error(error: KafkaError) -> None:
    """librdkafka also tells here that a connection has ended, as that to a stopped broker must."""
    if error.code() != KafkaError._TRANSPORT:
        say(f"error {error}")


def line_of(message: Message) -> str:
    """Topic, partition, source and number."""
    return f"{message.topic()} {message.partition()} {(message.value() or b'').decode()}"


def spawn(work: Callable[[], None]) -> threading.Thread:
    """Starts a thread whose failure is an error of the load."""
    def run() -> None:
        try:
            work()
        except Exception as failure:
            say(f"error {failure!r}")

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread


def say(line: str) -> None:
    """Prints a line in one piece."""
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    main()
