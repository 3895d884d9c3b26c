"""Version 2: consumer instances, alone, in a group with librdkafka, and on three nodes."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import NewPartitions
from v2_common import PLAIN, Instance, at, create, kind, named, same, send, store

from harness.waiting import LIMIT_S, until
from harness.web import Site


def test_positions(work: Path) -> None:
    """Commits by hand, seeks, and the three reset policies."""
    with Site(work) as site:
        web = site.rest()
        create(site, "t", retention_ms="-1")
        site.produce("t", [{"value": str(number).encode(), "timestamp": 1000 * (number + 1)} for number in range(10)])
        one = Instance(web, "g", auto_commit_enable=False).subscribe("t")
        same(one.values(10), list(range(10)))
        same(one.call("GET", "/offsets", named("t", 0)).ok(), {"offsets": []})
        same(one.call("POST", "/offsets", at("t", 3, metadata="note")).ok(), [])
        same(one.call("GET", "/offsets", named("t", 0)).ok(), at("t", 4, metadata="note"))
        same(one.ask().ok(), [])
        one.call("POST", "/positions", at("t", 8)).ok(204)
        same(one.values(2), [8, 9])
        for time_text, count in (("1970-01-01T00:00:07.500Z", 3), (9, 2), ("2999-01-01T00:00:00Z", 0)):
            one.call("POST", "/positions/beginning", named("t", 0)).ok(204)
            one.call("POST", "/positions", {"timestamps": [{"topic": "t", "partition": 0, "timestamp": time_text}]})
            same(one.values(count), list(range(10 - count, 10)))
        one.call("POST", "/positions/beginning", named("t")).ok(204)
        same(until("records", lambda: one.ask("timeout=200&max_bytes=2").ok())[-1]["offset"], 1)
        one.call("POST", "/offsets").ok()
        one.call("POST", "/positions/end", named("t", 0)).ok(204)
        store(web, "t", [10])
        same(one.values(1), [10])
        one.close()
        same(site.committed_offsets("g", "t"), [2])
        same(Instance(web, "g").subscribe("t").values(9), list(range(2, 11)))

        late = Instance(web, "late", auto_offset_reset="latest").assign("t", 0)
        until("a position", lambda: late.ask().ok() == [] and late.call("POST", "/offsets").ok() == []
              and site.committed_offsets("late", "t") == [11])
        store(web, "t", [11])
        same(late.values(1), [11])
        Instance(web, "none", auto_offset_reset="none").assign("t", 0).refusal().refused(40002, "auto.offset.reset")
        beyond = Instance(web, "beyond").assign("t", 0)
        beyond.call("POST", "/positions", at("t", 999)).ok(204)
        same(beyond.values(12), list(range(12)))


def test_handed_out(work: Path) -> None:
    """Auto-commit takes what was handed out: not what was fetched ahead, abandoned, or behind a bad record."""
    with Site(work) as site:
        web = site.rest()
        store(web, "t", range(10))
        one = Instance(web, "g").subscribe("t")
        same(one.values(3, "timeout=200&max_bytes=3"), [0, 1, 2])
        same(one.values(1, "timeout=200&max_bytes=1"), [3])
        until("an auto-commit", lambda: site.committed_offsets("g", "t") != [-1])
        same(site.committed_offsets("g", "t"), [3])
        one.close()
        same(site.committed_offsets("g", "t"), [4])

        patient = Instance(web, "g", consumer_request_timeout_ms="100000").subscribe("t")
        same(patient.values(1, "timeout=200&max_bytes=1"), [4])
        leaver = site.rest()
        leaver.connection.request("GET", f"{patient.path}/records")
        # While that read has the instance, another one ends at its own timeout without records.
        seen: list[int] = []

        def is_busy() -> bool:
            found = patient.ask("timeout=200&max_bytes=1").ok()
            seen.extend(record["value"] for record in found)
            return not found

        until("the long read", is_busy)
        leaver.close()
        same(seen + patient.values(5 - len(seen)), [5, 6, 7, 8, 9])

        site.produce("t", [{"value": value} for value in (b"10", b"{broken", b"12")])
        same(patient.values(1), [10])
        for _attempt in range(2):
            patient.refusal().refused(40801, "t-0", "offset 11")
        patient.call("POST", "/offsets").ok()
        same(site.committed_offsets("g", "t"), [11])
        patient.call("POST", "/positions", at("t", 12)).ok(204)
        same(patient.values(1), [12])

        writer = Producer({**site.kafka(), "transactional.id": "w"})
        writer.init_transactions()
        writer.begin_transaction()
        writer.produce("t", b"13")
        writer.commit_transaction()
        same(patient.values(1), [13])
        same(patient.ask().ok(), [])
        site.produce("t", [{"value": b"14"}, {"value": b"15", "headers": [("", None)] * 100_001}], linger_ms=50,
                     compression_type="zstd", message_max_bytes=10**7)
        same(patient.values(1), [14])
        patient.refusal().refused(40801, "offset 16", "headers")
        same(site.node().stop(), 0)
        site.node().start()
        same(site.committed_offsets("g", "t"), [16])
        patient.ask().refused(40403)


def test_instances(work: Path) -> None:
    """Bad requests, wrong states, the bound on instances, and their timeout."""
    limits = {"ottla.rest.consumer.instances.max": "2", "ottla.rest.consumer.instance.timeout.ms": "4000"}
    with Site(work, settings=limits) as site:
        web = site.rest()
        store(web, "t", range(3))
        for field, value, code in (("format", "xml", 422), ("auto.offset.reset", "smallest", 42204), ("name", "", 422),
                                   ("auto.commit.enable", "yes", 42204), ("fetch.min.bytes", "x", 422), ("x", 1, 422)):
            web.post("/consumers/g", {field: value}, kind=PLAIN).refused(code, field)
        web.post("/consumers/g", b"name=x", kind="text/plain").refused(415)
        one = Instance(web, "g", name="a/b c", fetch_min_bytes=0, consumer_request_timeout_ms=100_000)
        web.post("/consumers/g", {"name": "a/b c"}, kind=PLAIN).refused(40902)
        one.ask().refused(40903)
        web.get(f"{one.path}/records", headers={"Accept": kind("binary")}).refused(40601, "json")
        one.ask("timeout=soon").refused(400, "timeout")
        for part, body, word in (("/subscription", None, "topics"), ("/subscription", {"topics": ["a b"]}, "topics"),
                                 ("/subscription", {"topic_pattern": "("}, "topic_pattern"),
                                 ("/assignments", {}, "partitions"), ("/positions", at("t", -1), "offsets[0].offset"),
                                 ("/assignments", named("t", -1), "partitions[0].partition"),
                                 ("/offsets", {"offsets": [{"partition": 0, "offset": 1}]}, "offsets[0].topic")):
            one.call("POST", part, body).refused(422, word)
        one.call("POST", "/positions", at("t", 0)).refused(40903, "t-0")
        one.call("POST", "/offsets", at("unknown", 0)).refused(40402, "unknown")
        one.assign("t", 0).call("POST", "/subscription", {"topics": ["t"]}).refused(40903)
        one.call("DELETE", "/subscription").ok(204)
        one.subscribe("t").call("POST", "/assignments", named("t", 0)).refused(40903)
        same(one.call("GET", "/subscription").ok(), {"topics": ["t"]})
        same([record["value"] for record in one.ask("").ok()], [0, 1, 2])

        other = Instance(site.rest(), "h", consumer_request_timeout_ms=100_000).assign("none", 0)
        web.post("/consumers/g").refused(42901, "ottla.rest.consumer.instances.max")
        with ThreadPoolExecutor(1) as pool:
            long_read = pool.submit(other.ask, "")
            until("room for an instance", lambda: web.post("/consumers/g").status == 200)
            one.ask().refused(40403)
            until("the last commit", lambda: site.committed_offsets("g", "t") == [3])
            until("an empty group", lambda: not site.admin().describe_consumer_groups(["g"])["g"].result().members)
            web.delete(other.path).ok(204)
            long_read.result(LIMIT_S).refused(40403)


def test_following(work: Path) -> None:
    """A pattern follows new topics, a list new partitions, and both outlive a deleted topic."""
    with Site(work) as site:
        web = site.rest()
        for topic in ("in.a", "not.in.a"):
            store(web, topic, [topic])
        matching, listed = Instance(web, "p"), Instance(web, "l").subscribe("in.a", "in.b")
        matching.call("POST", "/subscription", {"topic_pattern": r"in\.\w"}).ok(204)
        both = (matching, listed)
        same([one.values(1) for one in both], [["in.a"]] * 2)
        store(web, "in.b", ["in.b"])
        site.admin().create_partitions([NewPartitions("in.a", 2)])["in.a"].result(LIMIT_S)
        until("the partition", lambda: send(web, "in.a/partitions/1", [{"value": "more"}]).status == 200)
        same([sorted(one.values(2)) for one in both], [["in.b", "more"]] * 2)
        same(matching.call("GET", "/subscription").ok(), {"topics": ["in.a", "in.b"]})
        site.admin().delete_topics(["in.a"])["in.a"].result(LIMIT_S)
        store(web, "in.b", ["last"])
        same([one.values(1) for one in both], [["last"]] * 2)
        until("fewer partitions", lambda: all(one.partitions() == [0] for one in both))
        same(listed.subscribe("not.in.a").values(1), ["not.in.a"])


def test_shared_group(work: Path) -> None:
    """Two instances and librdkafka share a group, with either as its leader: every record is read once."""
    with Site(work) as site:
        web = site.rest()
        for group in ("proxy-leads", "librdkafka-leads"):
            create(site, group, 6)
            native = Consumer({**site.kafka(), "group.id": group, "auto.offset.reset": "earliest",
                               "heartbeat.interval.ms": 200})
            members: list[Instance] = []
            seen: list[int] = []
            sent = 0

            def shares() -> list[int]:
                for member in members:
                    seen.extend(record["value"] for record in member.ask("timeout=50").ok())
                seen.extend(int(message.value()) for message in native.consume(100, 0.05))
                return sorted(len(it) for it in [*(member.partitions() for member in members), native.assignment()])

            def settle(*expected: int) -> None:
                nonlocal sent
                store(web, group, range(sent, sent + 60), 6)
                until(f"shares of {expected}", lambda: [count for count in shares() if count] == list(expected))
                store(web, group, range(sent + 60, sent + 120), 6)
                sent += 120
                until("all records", lambda: shares() and len(seen) >= sent)

            joins = [lambda: members.append(Instance(web, group).subscribe(group))] * 2
            joins.insert(1 if group == "proxy-leads" else 0, lambda: native.subscribe([group]))
            for count, join in enumerate(joins, 1):
                join()
                settle(*[6 // count] * count)
            members.pop().close()
            settle(3, 3)
            native.unsubscribe()
            settle(6)
            native.close()
            same(sorted(seen), list(range(sent)))


def test_slow_committer(work: Path) -> None:
    """A rebalance waits for the commit of an instance that holds records, and no read waits for the rebalance."""
    with Site(work) as site:
        web = site.rest()
        create(site, "t", 2)
        store(web, "t", range(10), 2)
        first = Instance(web, "g", auto_commit_enable="false").subscribe("t")
        first.read(10)
        second, began = Instance(web, "g").subscribe("t"), time.monotonic()
        # Longer than the interval of heartbeats, by which the first learns of the rebalance.
        for _read in range(20):
            same(second.ask().ok(), [])
        assert time.monotonic() - began < 20, "reads waited for the rebalance"
        same(second.partitions(), [])
        first.call("POST", "/offsets").ok()
        until("one partition each", lambda: [len(one.partitions()) for one in (first, second)] == [1, 1])
        lost = {"topic": "t", "partition": second.partitions()[0], "offset": 0}
        first.call("POST", "/offsets", {"offsets": [lost]}).refused(40903, "rebalance")
        store(web, "t", [10, 11], 2)
        same(sorted(first.values(1) + second.values(1)), [10, 11])


def test_short_of_memory(work: Path) -> None:
    """Idle instances hold more than the memory for records that are fetched ahead; each still gets all records."""
    with Site(work, settings={"ottla.memory.bytes": str(256 << 20)}) as site:
        web = site.rest()
        create(site, "t", 2)
        store(web, "t", ["x" * 10_000] * 200, 2)
        members = [Instance(web, f"g{number}", fetch_min_bytes=0).assign("t", 0, 1) for number in range(20)]
        firsts = [one.read(1, "max_bytes=1") for one in members]
        for one, first in reversed(list(zip(members, firsts))):
            places = [(record["partition"], record["offset"]) for record in first + one.read(199)]
            same(sorted(places), [(partition, offset) for partition in (0, 1) for offset in range(100)])


def test_three_nodes(work: Path) -> None:
    """Producers and a group on two nodes while the third is killed: each acknowledged record is stored once."""
    with Site(work, nodes=3) as site:
        create(site, "t", 6)
        same(site.rest(2).get("/brokers").ok(), {"brokers": [1, 2, 3]})
        members = [Instance(site.rest(node), "g").subscribe("t") for node in (1, 2)]
        site.rest(2).get(f"{members[0].path}/subscription").refused(40403)
        until("two members", lambda: [one.ask().ok() or len(one.partitions()) for one in members] == [3, 3])
        acknowledged: list[int] = []
        stop = threading.Event()

        def produce(node: int) -> None:
            web, first = site.rest(node), node * 10**7
            while not stop.is_set():
                store(web, "t", range(first, first + 30), 6)
                acknowledged.extend(range(first, first + 30))
                first += 30

        def goes_on() -> None:
            goal = len(acknowledged) + 1500
            until("more records", lambda: len(acknowledged) > goal or any(one.done() for one in producers))

        with ThreadPoolExecutor(2) as pool:
            producers = [pool.submit(produce, node) for node in (1, 2)]
            try:
                goes_on()
                site.node(3).kill()
                goes_on()
                site.node(3).start()
                goes_on()
            finally:
                stop.set()
            for producer in producers:
                producer.result()
        same(sorted(int(one.value()) for one in site.consume("t", 6)), sorted(acknowledged))
        seen: list[int] = []

        def has_all() -> bool:
            seen.extend(record["value"] for one in members for record in one.ask().ok())
            return len(seen) >= len(acknowledged)

        until("all records", has_all)
        same(sorted(seen), sorted(acknowledged))
        for member in members:
            member.close()
        same(sum(site.committed_offsets("g", "t", 6)), len(seen))
