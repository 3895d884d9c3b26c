"""Empty voters, old voters and copies: no second history of a cluster is served by mistake."""

import hashlib
import json
import shutil
import signal
from pathlib import Path

from confluent_kafka import Producer
from machines import LIMIT_S, Machine, Site, expect
from traffic import TOPIC, SteadyProducer, await_full_strength, commit, committed, expect_records

from harness import load
from harness.broker import READY
from harness.waiting import until

ANOTHER = "a different metadata history"


def written(site: Site, dynamic: bool = False) -> SteadyProducer:
    """A cluster whose three nodes hold all of some records."""
    site.found(dynamic)
    traffic = SteadyProducer(site)
    traffic.finish()
    await_full_strength(site)
    return traffic


def add_broker(site: Site) -> Machine:
    """Starts node 4, a broker without a controller."""
    broker = site.add(4, {**site.settings(dynamic=False), "process.roles": "broker"})
    broker.format()
    site.start(broker)
    return broker


def replace_disks(nodes: list[Machine]) -> None:
    """These nodes are lost together, and get formatted disks."""
    for node in nodes:
        node.kill()
    for node in nodes:
        node.lose_disk()
        node.format()


def test_empty_voters_elect_the_survivor(site: Site) -> None:
    """Two disks are lost three times: while the third node runs, while it hangs, and while it is down."""
    traffic = written(site)
    for survivor in site.nodes:
        lost = [node for node in site.nodes if node is not survivor]
        replace_disks(lost)
        assert survivor.process
        if survivor.number == 2:
            survivor.process.send_signal(signal.SIGSTOP)
        if survivor.number == 3:
            survivor.kill()
        for node in lost:
            node.start()
        if survivor.number > 1:
            def waits(node: Machine = lost[0]) -> bool:
                return "waiting for quorum voters" in node.said() or bool(READY.search(node.said()))

            until("the empty voters have met", waits)
            survivor.process.send_signal(signal.SIGCONT)
        if survivor.number == 3:
            survivor.start()
        for node in site.nodes:
            node.await_ready()
            expect(TOPIC in load.admin(node.address()).list_topics(timeout=LIMIT_S).topics, "the topic is gone")
        if survivor.number == 3:
            # A broker that restarts leaves the ISR.
            site.shell(survivor, "kafka-leader-election --bootstrap-server host-3:9092 --election-type unclean "
                                 "--all-topic-partitions\n")
        await_full_strength(site)
    site.report_records(traffic.count())


def test_two_histories_meet(site: Site) -> None:
    """The empty voters begin anew while the survivor is down. When it is back, all end until an operator acts."""
    traffic = written(site)
    survivor, *lost = site.nodes
    broker = add_broker(site)
    broker.kill()
    survivor.kill()
    replace_disks(lost)
    broker.start()
    site.start(*lost)
    broker.await_refusal(ANOTHER)
    broker.start()
    broker.await_refusal(ANOTHER)
    survivor.start()
    for node in site.nodes:
        node.await_refusal(ANOTHER)
    expect(not READY.search(survivor.said()), survivor.said())
    lost[0].start()
    lost[0].await_refusal(ANOTHER)
    survivor.must("recover", "--yes")
    for node in lost:
        node.must("recover", "--rejoin", "--yes")
    site.start(*site.nodes, broker)
    await_full_strength(site)
    site.report_records(traffic.count())


def test_founder_with_an_empty_disk(site: Site) -> None:
    """A script formats node 1 with --standalone whenever its disk is empty: it joins, and founds no second cluster."""
    traffic = written(site, dynamic=True)
    first = site.nodes[0]
    first.lose_disk()
    first.configure({**site.settings(dynamic=True), "controller.quorum.auto.join.enable": "true"})
    first.format("--standalone")
    site.start(first)
    expect(TOPIC in load.admin(first.address()).list_topics(timeout=LIMIT_S).topics, "the topic is gone")
    await_full_strength(site)
    site.report_records(traffic.count())


def test_founder_while_the_others_are_down(site: Site) -> None:
    """Node 1 founds a cluster of its own, and ends when the old one calls it."""
    traffic = written(site, dynamic=True)
    first, *others = site.nodes
    for node in site.nodes:
        node.kill()
    first.lose_disk()
    first.format("--standalone")
    site.start(first)
    site.start(*others)
    first.await_refusal(ANOTHER)
    site.report_records(traffic.count())


def test_recovered_twice(site: Site) -> None:
    """--rejoin is forgotten on node 2: it ends, and can still rejoin."""
    traffic = written(site, dynamic=True)
    first, second, _ = site.nodes
    for node in site.nodes:
        node.kill()
    for node in (first, second):
        node.must("recover", "--yes")
    site.start(first)
    second.start()
    second.await_refusal(ANOTHER)
    second.must("recover", "--rejoin", "--yes")
    site.start(second)
    second.await_health("caught-up")
    site.report_records(traffic.count())


def contents(folder: Path) -> dict[Path, str]:
    """Every file below a folder, with a hash of its bytes."""
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.rglob("*") if path.is_file()}


def producer_id(bootstrap: str) -> int:
    """The id that a new idempotent producer gets."""
    ids: list[int] = []
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "statistics.interval.ms": 50,
                         "stats_cb": lambda text: ids.append(json.loads(text)["eos"]["producer_id"])})

    def is_told() -> bool:
        producer.poll(0.1)
        return max(ids, default=-1) >= 0

    until("the producer has an id", is_told)
    return max(ids)


def test_old_voters_are_refused(site: Site) -> None:
    """Node 1 is recovered although the others went on without it. They come back together, as a majority."""
    traffic = written(site)
    survivor, *old = site.nodes
    broker = add_broker(site)
    running = survivor.ottla("recover", "--yes")
    expect(running.returncode == 1 and "running broker" in running.stdout, running.stdout)
    survivor.kill()
    unknown_to_survivor = max(producer_id(node.address()) for node in (*old, broker))
    for node in old:
        node.kill()

    before = contents(survivor.data)
    for words, stdin, code in ((["--dry-run"], "yes\n", 0), ([], "", 1), ([], "no\n", 1)):
        shown = survivor.ottla("recover", *words, stdin=stdin)
        expect(shown.returncode == code and "Kept:" in shown.stdout and "May be lost:" in shown.stdout, shown.stdout)
    expect(contents(survivor.data) == before, "recover has changed files without a confirmation")
    survivor.must("recover", "--yes")
    site.start(survivor)
    expect(producer_id(survivor.address()) > unknown_to_survivor + 1000, "a block of producer ids is used twice")

    for node in old:
        node.start()
    for node in old:
        node.await_refusal(ANOTHER)
        expect(not READY.search(node.said()), node.said())
    survivor.stop()
    old[0].start()
    old[0].await_refusal("--rejoin")
    for node in old:
        node.must("recover", "--rejoin", "--yes")
    site.start(*site.nodes)
    await_full_strength(site)
    until("the broker has followed", lambda: broker.health("ready") == (200, "ready\n"))
    site.report_records(traffic.count())


def test_copy_served_alone(site: Site) -> None:
    """The backup of node 2 is served beside the live cluster, as docs/operate/backup.md says. Neither disturbs the
    other."""
    site.found(dynamic=True)
    traffic = SteadyProducer(site)
    commit(site.bootstrap, 7)
    before = traffic.acknowledged()
    site.follow("Restore an entire cluster", on=(2,))
    copy = site.add(9, {"node.id": "2", "offsets.topic.replication.factor": "1"})
    shutil.move(site.nodes[1].folder / "backup", copy.folder)
    site.shell(copy, "ottla restore /backup/monday /var/lib/ottla\n")
    copy.start()
    copy.await_refusal("ottla recover --alone")
    shutil.rmtree(copy.data)
    site.roles[1] = copy
    site.follow("Run a backup as a standalone node", on=(1,), page="operate/backup.md")
    site.start(copy)
    counted = expect_records(copy.address(), before)
    expect(committed(copy.address()) == 7, "the group has lost its offset")
    commit(copy.address(), 9)
    expect(set(load.admin(copy.address()).list_topics(timeout=LIMIT_S).brokers) == {2}, "the copy names other brokers")
    expect(committed(site.bootstrap) == 7 and all(node.runs() for node in site.nodes), "the cluster was disturbed")
    site.report_records(counted + traffic.finish())
