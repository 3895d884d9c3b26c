"""The stop: producer ids, transactions that hold it up, late records, and the failover of a standby."""

from pathlib import Path

from batches import is_marker, moved, of_producer, offset_of, producer_of
from confluent_kafka import Consumer, TopicPartition
from mirror import NOT_ENOUGH_REPLICAS, site, stage
from proxy import WRITE_MARKERS, Proxy
from side import Commit, send
from traffic import PLACES, MirrorClients

from harness.volume import ask
from harness.waiting import LIMIT_S, until

IDEMPOTENT = {"enable.idempotence": True}
DISTANCE = 1 << 40


def test_new_producers_lose_nothing(work: Path) -> None:
    """The log knows the first id of a new cluster, and the first of one that was itself filled by a mirror."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        for producer_id in (0, DISTANCE):
            for sequence in range(3):
                assert source.deliver("orders", of_producer(producer_id, 0, sequence))[0] == 0
        mirror.start()
        mirror.stop()
        producer = target.producer(IDEMPOTENT)
        for value in "abcd":
            send(producer, "orders", [value])
        assert target.values("orders") == [*"xxxxxx", *"abcd"]
        assert producer_of(target.batches("orders")[-1]) >= 2 * DISTANCE


def test_ids_given_before_the_mirror(work: Path) -> None:
    """The source has used the ids of two producers of the target: one with the same sequences, one in a later epoch."""
    with stage(work, target=site(work / "target", 3)) as (source, target, mirror):
        target.create("own")
        idempotent, transactional = target.producer(IDEMPOTENT), target.transaction("own")
        for producer in (idempotent, transactional):
            send(producer, "own", ["value"])
        ids = list(map(producer_of, target.batches("own")))
        source.create("orders", 2)
        for partition in range(2):
            for producer_id, epoch in zip(ids, (0, 5), strict=True):
                for sequence in range(3):
                    assert source.deliver("orders", of_producer(producer_id, epoch, sequence), partition)[0] == 0
        mirror.start()
        target.replicate("orders")
        mirror.stop()

        def write(partition: int, values: str) -> None:
            for value in values:
                send(idempotent, "orders", [value], partition)
                send(transactional, "orders", [value.upper()], partition)
            transactional.commit_transaction(LIMIT_S)
            transactional.begin_transaction()

        write(0, "ab")
        # The next leaders learnt of these producers as followers.
        for partition in range(2):
            target.hand_over("orders", partition)
        write(0, "cd")
        write(1, "abcd")
        until("all records", lambda: target.values("orders") == [*"xxxxxx", *"aAbBcCdD"] * 2)
        assert set(map(producer_of, target.batches("orders", 1))) == set(ids)


def test_retry_of_what_the_source_stored(work: Path) -> None:
    """A producer whose answer was lost sends its batch to the target. It is told the old offset, and goes on."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        producer = source.producer(IDEMPOTENT)
        for value in "abc":
            send(producer, "orders", [value])
        last = source.batches("orders")[-1]
        mirror.start()
        mirror.stop()
        assert target.deliver("orders", moved(last, 0)) == (0, 2)
        assert target.deliver("orders", of_producer(producer_of(last), 0, 3)) == (0, 3)
        assert target.values("orders") == [*"abcx"]


def test_open_transactions_hold_the_stop(work: Path) -> None:
    """First one with records, then one with only a group's offset. A producer that came early waits, and is served."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 2)
        source.commit("billing", "orders", Commit(0))
        with_records, with_offsets = source.transaction("records"), source.transaction("offsets")
        send(with_records, "orders", ["open"])
        member = Consumer({**source.kafka(), "group.id": "billing"})
        with_offsets.send_offsets_to_transaction([TopicPartition("orders", 0, 2)], member.consumer_group_metadata())
        member.close()
        mirror.start()
        mirror.await_level("orders")
        assert target.values("orders") == ["value"] * 2 and mirror.progress("orders")["open_transaction"] == 2
        mirror.begin_stop()
        mirror.await_obstacle("open transaction at the source, starting at offset 2")
        mirror.order("--resume")
        assert mirror.states() == {"orders": "MIRRORING"}
        mirror.begin_stop()
        until("a retriable error", lambda: target.deliver("orders", of_producer())[0] == NOT_ENOUGH_REPLICAS)
        early = target.producer({**IDEMPOTENT, "linger.ms": 0})
        early.produce("orders", "early", partition=0)
        with_records.commit_transaction(LIMIT_S)
        mirror.await_obstacle("UNSTABLE_OFFSET_COMMIT")
        with_offsets.commit_transaction(LIMIT_S)
        mirror.stop()
        assert early.flush(LIMIT_S) == 0
        assert target.values("orders") == ["value", "value", "open", "early"]
        assert target.position("billing", "orders") == 2


def test_prepared_transaction_holds_the_stop(work: Path) -> None:
    """Its commit is acknowledged, and only the partition on its coordinator's node has the marker."""
    proxy = Proxy()
    with stage(work, site(work / "source", 3), proxy=proxy) as (source, target, mirror):
        source.create("orders", 3, replicas=[[1], [2], [3]])
        transaction = source.transaction("prepared")
        for partition in range(3):
            send(transaction, "orders", ["value"], partition)
        hold = proxy.hold(lambda request: request.key == WRITE_MARKERS)
        transaction.commit_transaction(LIMIT_S)
        mirror.start()
        mirror.begin_stop()
        mirror.await_obstacle("open transaction")
        assert hold.held and len(target.values("orders")) < 3
        hold.released.set()
        mirror.stop()
        assert target.values("orders") == ["value"] * 3


def test_late_records_raise_the_alarm(work: Path) -> None:
    """Also in a partition that is new, over a kill, and while the stop of another topic waits."""
    with stage(work) as (source, target, mirror):
        for topic in ("orders", "held"):
            source.create(topic)
            source.write(topic, 5)
        transaction = source.transaction("open")
        send(transaction, "held", ["open"])
        mirror.start()
        mirror.stop("--topics", "orders")
        target.write("orders", 4, value="own")
        mirror.order("--describe")
        mirror.begin_stop("--topics", "held")
        source.write("orders", 2, value="late")
        late, (node,) = "orders-0: offsets 5 to 6 reached the source after the cutover", target.nodes
        until("the alarm", lambda: late in mirror.order("--describe", code=None))
        assert any("ERROR" in line and "after cutover" in line and "offset=5" in line
                   for line in node.log.read_text().splitlines())
        node.kill()
        node.start()
        assert late in mirror.order("--describe", code=1)
        until("the status", lambda: late in mirror.ottla("status", code=None))
        source.grow("orders", 2)
        source.write("orders", 1, 1)
        until("the metric", lambda: 'ottla_mirror_late_records{mirror="old",stop="drained"} 3' in ask(node, "/metrics"))
        assert "orders-1: offset 0 reached the source" in mirror.order("--describe", code=1)
        assert target.values("orders") == ["value"] * 5 + ["own"] * 4


def test_some_topics_stop_alone(work: Path) -> None:
    """A topic that cannot be copied holds up the stop of all, and not that of another topic."""
    with stage(work) as (source, target, mirror):
        for topic in ("orders", "payments", "taken"):
            source.create(topic)
            source.write(topic)
        target.create("taken")
        mirror.define()
        assert "taken: not copied" in mirror.order("--start", code=1)
        mirror.stop("--topics", "orders")
        target.write("orders")
        source.write("payments")
        mirror.await_same("payments")
        mirror.begin_stop()
        mirror.await_obstacle("a topic with this name already exists in this cluster")
        source.commit("billing", "payments", Commit(2))
        until("an offset while the stop waits", lambda: target.position("billing", "payments") == 2)
        assert target.ends("taken") == [0]


def test_standby_takes_over(work: Path) -> None:
    """The source dies under load, with an open transaction, and with a group that is beyond a copy."""
    with stage(work) as (source, target, mirror):
        source.create("behind")
        source.write("behind", 2)
        transaction = source.transaction("open")
        send(transaction, "behind", ["open"])
        with MirrorClients(mirror) as traffic:
            mirror.await_level("behind")
            mirror.pause("behind")
            source.write("behind", 5)
            source.commit("billing", "behind", Commit(7))
            mirror.await_notice("will be copied once the mirror", group="billing")
            until("the offsets", lambda: len(target.commits("movers")) == len(PLACES))
            source.nodes[0].kill()
            said = mirror.stop("--force")
            assert "3 topics STOPPED by force" in said and "behind-0: open transactions will be aborted" in said, said
            assert target.position("billing", "behind") == 3
            stops = {(topic, index): mirror.partitions(topic)[index]["stop_offset"] for topic, index in PLACES}
            copies = {place: target.batches(*place) for place in PLACES}
            source.nodes[0].start()
            traffic.stop()
        for (topic, index), copy in copies.items():
            original = source.batches(topic, index)
            own = [batch for batch in copy if offset_of(batch) >= stops[topic, index]]
            assert all(map(is_marker, own)) and copy == original[:len(copy) - len(own)] + own, (topic, index)
            target.write(topic, 1, index, "own")
        # No transaction is left open, or the new records could not be read.
        assert target.values("orders").count("own") == 3 and target.values("payments").count("own") == 2
        target.write("behind", value="own")
        assert target.values("behind") == ["value", "value", "own"]
        until("the rest", lambda: "behind-0: the forced cutover left offsets 3 to 7" in mirror.order("--describe"))
