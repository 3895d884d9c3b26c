"""The members of the soak's groups, which live for the whole run."""

import json
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, KafkaException, ShareConsumer, TopicPartition
from streams import CLIENT, PASSING, Access, Stream, Worker

from harness import load
from harness.waiting import until
from harness.web import Site

PAUSE_S = 0.5


class GroupMember(Worker):
    """The only member of a consumer group. It skips no record, and a successful commit is never lost."""

    def __init__(self, stream: Stream, protocol: str) -> None:
        super().__init__()
        self.stream, self.next, self.committed = stream, [0] * stream.partitions, [0] * stream.partitions
        self.consumer = Consumer({**stream.access, **CLIENT, "group.id": protocol, "group.protocol": protocol,
                                  "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        self.consumer.subscribe([stream.topic])

    def step(self) -> None:
        for message in self.consumer.consume(500, PAUSE_S):
            if error := message.error():
                assert error.code() in PASSING, error
                continue
            index, offset = message.partition(), message.offset()
            assert self.committed[index] <= offset <= self.next[index], (
                f"partition {index}: offset {offset} follows {self.next[index] - 1}, committed {self.committed[index]}")
            self.next[index] = max(self.next[index], offset + 1)
        places = [TopicPartition(self.stream.topic, index, offset) for index, offset in enumerate(self.next)]
        try:
            stored = self.consumer.committed(places, load.TIMEOUT_S)
            assert all(it.error or max(it.offset, 0) >= self.committed[it.partition] for it in stored), (
                f"committed {self.committed}, but the coordinator has {stored}")
            for place in self.consumer.commit(offsets=places, asynchronous=False):
                if not place.error:
                    self.committed[place.partition] = place.offset
        except KafkaException:
            pass  # the coordinator is moving; `finish` fails if commits never succeed again

    def finish(self) -> None:
        """Reads and commits all that is left. The stream and this thread have stopped."""
        def committed() -> list[int]:
            self.step()
            return self.committed

        until("the last commit", committed, lambda offsets: offsets == self.stream.acked)
        self.consumer.close()


class ShareMember(Worker):
    """Releases every tenth record once, so that it waits for its back-off, and rejects every hundredth."""

    def __init__(self, site: Site, access: Access, topic: str) -> None:
        super().__init__()
        self.site, self.retried, self.rejected = site, 0, 0
        site.ottla("topics", "create", "dlq.workers", "--config", "errors.deadletterqueue.group.enable=true",
                   "--config", "retention.ms=60000")
        site.ottla("configs", "set", "--group", "workers", "ottla.share.backoff.ms=500",
                   "errors.deadletterqueue.topic.name=dlq.workers")
        self.consumer = ShareConsumer({**access, **CLIENT, "group.id": "workers",
                                       "share.acknowledgement.mode": "explicit"})
        self.consumer.subscribe([topic])

    def step(self) -> None:
        for message in self.consumer.poll(PAUSE_S):
            if not message.error():
                self.retried += message.delivery_count() > 1
                self.consumer.acknowledge(message, self._verdict(message))
        self.stopping.wait(0.2)

    def finish(self) -> None:
        """Processes all that is left. The stream and this thread have stopped."""
        def group() -> dict[str, Any]:
            self.step()
            return dict(json.loads(self.site.ottla("groups", "describe", "workers", "--json")))

        last = until("a share group without lag", group, lambda it: it["lag"]["offsets"] == 0)
        self.consumer.close()
        assert self.retried and not last["retries"]["discarded"] and not last["lag"]["lost"], (self.retried, last)
        (dead_letters,) = json.loads(self.site.ottla("topics", "describe", "dlq.workers", "--json"))["partitions"]
        assert self.rejected and dead_letters["end"], f"{self.rejected} records were rejected: {dead_letters}"

    def _verdict(self, message: Any) -> AcknowledgeType:
        if message.offset() % 100 == 15:
            self.rejected += 1
            return AcknowledgeType.REJECT
        is_first_failure = message.offset() % 10 == 0 and message.delivery_count() == 1
        return AcknowledgeType.RELEASE if is_first_failure else AcknowledgeType.ACCEPT
