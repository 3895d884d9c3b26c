"""Whatever copies the records of an encrypted topic stores them encrypted, or does not copy them."""

from pathlib import Path

from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import ResourceType
from keyed import ENCRYPTED, SMALL, holders, keyed_broker, numbered, planted, producer, read, send

from harness import load
from harness.broker import Broker, Target
from harness.cli import combined_output, ottla
from harness.waiting import LIMIT_S, until

SHARING = {"errors.deadletterqueue.auto.create.topics.enable": "true",
           **{f"share.coordinator.state.topic.{it}": "1" for it in ("num.partitions", "replication.factor", "min.isr")}}
TAKES_DEAD_LETTERS = {"errors.deadletterqueue.group.enable": "true"}


def has_topic(broker: Broker, topic: str) -> bool:
    return topic in load.admin(broker.bootstrap).list_topics(timeout=LIMIT_S).topics


def dead_letter(broker: Broker, topic: str, to: str) -> tuple[bytes, bytes]:
    """Rejects the first record of a topic in a new share group. Returns key and value of the dead letter."""
    load.alter(broker.bootstrap, ResourceType.GROUP, to, {
        "share.auto.offset.reset": "earliest", "errors.deadletterqueue.topic.name": to,
        "errors.deadletterqueue.copy.record.enable": "true"})
    with ShareConsumer({"bootstrap.servers": broker.bootstrap, "group.id": to,
                        "share.acknowledgement.mode": "explicit"}) as member:
        member.subscribe([topic])
        member.acknowledge(until("the record", lambda: list(member.poll(0.2)))[0], AcknowledgeType.REJECT)
        member.commit_sync()
    return until("the dead letter", lambda: has_topic(broker, to) and read(broker.bootstrap, to) or None)[0][1:]


def test_dead_letters(work: Path) -> None:
    """A dead-letter topic that the broker creates inherits encryption, and a plaintext one gets no key or value."""
    with keyed_broker(work, SHARING) as broker:
        secret, public = planted(), planted()
        for topic, settings, value in (("secret", ENCRYPTED, secret), ("public", {}, public)):
            load.create_topic(broker.bootstrap, topic, 1, settings)
            send(producer(broker.bootstrap), topic, [(value, value)])
            assert dead_letter(broker, topic, f"dlq.{topic}") == (value, value)
        load.create_topic(broker.bootstrap, "dlq.plain", 1, TAKES_DEAD_LETTERS)
        without_copy = dead_letter(broker, "secret", "dlq.plain")
        status = combined_output("encryption", "status", "--bootstrap-server", broker.bootstrap)
        assert "dlq.secret" in status and "dlq.public" not in status, status
    assert without_copy == (None, None) and "dead-letter records omit the key and value" in broker.log.read_text()
    assert holders(public, broker.data) and not holders(secret, work)


def test_redrive_to_another_topic(work: Path) -> None:
    """`redrive --to` rejects a plaintext topic, also if only the original is encrypted and not its dead letter."""
    with keyed_broker(work, SHARING) as broker:
        for topic, settings in (("t", ENCRYPTED), ("closed", ENCRYPTED), ("open", {}), ("dlq.t", TAKES_DEAD_LETTERS)):
            load.create_topic(broker.bootstrap, topic, 1, settings)
        send(producer(broker.bootstrap), "t", [(b"k", value := planted())])
        dead_letter(broker, "t", "dlq.t")
        redrive = ("redrive", "--bootstrap-server", broker.bootstrap, "--topic", "dlq.t", "--to")
        ottla(*redrive, "open", code=1, says="t is encrypted but open is not")
        ottla(*redrive, "closed")
        assert read(broker.bootstrap, "closed") == [(0, b"k", value)]
    assert not holders(value, work)


def test_mirrors(work: Path) -> None:
    """A topic that its brokers' default encrypts is encrypted on a standby, or not mirrored without a root key."""
    for name in ("source", "keyed", "keyless"):
        (work / name).mkdir()
    with (keyed_broker(work / "source", ENCRYPTED) as source, keyed_broker(work / "keyed") as keyed,
          Broker(Target.from_env(), work / "keyless", SMALL) as keyless):
        load.create_topic(source.bootstrap, "t", 1)
        send(producer(source.bootstrap), "t", numbered(value := planted(), 3))
        (settings := work / "source.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")
        ottla("migrate", "check", source.bootstrap, "--target", keyless.bootstrap, "--json", code=1,
              says="lost-encryption")
        for standby, code, says in ((keyed, 0, ""), (keyless, 1, "needs a root key")):
            mirror = ("cluster-mirrors", "--bootstrap-server", standby.bootstrap, "--mirror", "m")
            ottla(*mirror, "--create", "--mirror-config", settings)
            ottla(*mirror, "--start", "--topics", "t", code=code, says=says)
        until("the copy", lambda: has_topic(keyed, "t") and len(read(keyed.bootstrap, "t")) == 3)
        assert not has_topic(keyless, "t")
    assert not holders(value, work)
