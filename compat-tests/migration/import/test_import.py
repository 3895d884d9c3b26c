"""docs/migrate/import-export.md with real Kafka: to Ottla and back under running clients, after kills, and at two
sizes."""

import json
import os
import re
import shutil
import subprocess
from itertools import chain
from pathlib import Path

from confluent_kafka.admin import AdminClient
from moves import (NEWEST, DynamicKafka, create, dump, exporting, identity, importing, printed, quorum_settings, read,
                   run, running, settings_of, successor, verify, write, zookeeper_of)
from test_sizes import fill

from harness.cluster import Cluster
from harness.old_kafka import KafkaCluster, log_dirs
from harness.waiting import LIMIT_S, until


def size(file: Path) -> int:
    """0 for a file that is gone."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0


def test_killed_at_work(work: Path) -> None:
    """Kafka is killed while it compacts one topic, moves a replica between its directories, and deletes a topic."""
    disks = [work / "disk-1", work / "disk-2"]
    kafka = KafkaCluster(work, NEWEST, settings={"log.dirs": ",".join(map(str, disks)), "log.cleaner.backoff.ms": "200",
                                                 "log.cleaner.io.max.bytes.per.second": "2000000"})
    node, ottla = kafka.node(1), successor(kafka.node(1))
    # Every tenth key is written once, so that no cleaned segment is empty.
    updates = [(0, b"%d" % (count % 500 if count % 10 else count), b"%0500d" % count) for count in range(80_000)]

    def has(pattern: str) -> list[Path]:
        return [path for disk in disks for path in disk.glob(pattern)]

    with kafka:
        for name in ("moving", "deleted"):
            create(kafka.bootstrap, name, 1)
            write(kafka.bootstrap, name, updates[:10_000])
        other = next(disk for disk in disks if not (disk / "moving-0").exists())
        plan = {"version": 1, "partitions": [{"topic": "moving", "partition": 0, "replicas": [1],
                                              "log_dirs": [str(other)]}]}
        (work / "plan.json").write_text(json.dumps(plan))
        kafka.tool("kafka-reassign-partitions", "--bootstrap-server", kafka.bootstrap, "--execute",
                   "--reassignment-json-file", work / "plan.json", "--replica-alter-log-dirs-throttle", "1000")
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        admin.delete_topics(["deleted"])["deleted"].result(LIMIT_S)
        create(kafka.bootstrap, "table", 1, {"cleanup.policy": "compact", "segment.bytes": "1048576",
                                             "min.cleanable.dirty.ratio": "0.01"})
        write(kafka.bootstrap, "table", updates[:40_000])
        until("a finished compaction", lambda: has("table-0/*.log.deleted"))
        write(kafka.bootstrap, "table", updates[40_000:])
        until("a compaction", lambda: any(size(file) for file in has("table-0/*.log.cleaned")))
        node.kill()
    assert has("table-0/*.cleaned") + has("table-0/*.swap") and has("*-future") and has("*-delete")
    said = run(importing(disks, settings_of(node), ottla.data), says="an unfinished copy")
    assert "Kafka had marked it as deleted" in said, said
    verify(ottla.data)
    run(exporting([ottla.data], settings_of(node), work / "at-once"))
    # Kafka's own recovery says what the directories held.
    node.settings["log.cleaner.enable"] = "false"
    node.start()
    node.kill()
    assert dump(work / "at-once") == dump(*disks), "Kafka has recovered other batches"
    with ottla:
        write(ottla.bootstrap, "table", [(0, b"new", b"on Ottla")])
    run(exporting([ottla.data], settings_of(node), work / "back"))
    node.settings["log.dirs"] = str(work / "back")
    with kafka:
        assert [(index, key, value) for index, _, key, value in read(kafka.bootstrap, "moving", 1)] == updates[:10_000]
        table = {key: value for _, _, key, value in read(kafka.bootstrap, "table", 1)}
    assert table == {key: value for _, key, value in [*updates, (0, b"new", b"on Ottla")]}


def test_three_brokers(work: Path) -> None:
    """Three brokers, of which one is behind, become one node, three nodes, and one Kafka with a dynamic quorum."""
    kafka, cluster = KafkaCluster(work / "kafka", NEWEST, 3), Cluster(work / "ottla")
    records = [(count % 6, None, b"%d" % count) for count in range(600)]
    with kafka:
        create(kafka.bootstrap, "orders", 6)
        write(kafka.bootstrap, "orders", records)
        kafka.node(1).stop()
        write(kafka.bootstrap, "orders", records)
        before = read(kafka.bootstrap, "orders", 6)
    sources, settings = [path for node in kafka.nodes for path in log_dirs(node)], settings_of(kafka.node(1))
    run(importing(sources[:1], settings, work / "of-one"), 1, "no in-sync replica")
    run(importing(sources[:2], settings, work / "of-two"), says="imported from a follower")
    for node, old in zip(cluster.nodes, kafka.nodes, strict=True):
        node.port, node.controller_port = old.port, old.controller_port
    first = cluster.node(1)
    said = run(importing(sources, settings, first.data), says="ottla balance --replication-factor 3")
    cluster_id = identity(sources[0], "cluster.id")
    assert f"--cluster-id {cluster_id}" in said and "not specified" not in said, said
    try:
        first.start()
        assert read(first.bootstrap, "orders", 6) == before
        write(first.bootstrap, "orders", records)
        for node in cluster.nodes[1:]:
            run([os.environ["OTTLA_BIN"], "storage", "format", "--cluster-id", cluster_id, "--config",
                 str(settings_of(kafka.node(node.number))), "--data-dir", str(node.data)])
        cluster.start_missing()
        run([*printed("balance", {}), "--bootstrap-server", first.bootstrap])
        # The others vote, and have the records.
        first.stop()
        write(cluster.bootstrap, "orders", records)
        after = read(cluster.bootstrap, "orders", 6)
    finally:
        cluster.kill()
    assert len(after) == 4 * len(records) and set(before) < set(after)
    single = DynamicKafka(work / "back", NEWEST)
    back = single.node(1)
    run(exporting([first.data], quorum_settings(back, work, is_static=False), work / "of-one"), 1,
        "start and stop Ottla once, then retry the export")
    run(exporting([node.data for node in cluster.nodes], quorum_settings(back, work, is_static=False),
                  log_dirs(back)[0]))
    with single:
        assert read(single.bootstrap, "orders", 6) == after


def edit(settings: Path, changes: dict[str, str | None]) -> None:
    """Replaces or removes lines of a server.properties."""
    lines = dict(line.split("=", 1) for line in settings.read_text().splitlines()) | changes
    settings.write_text("".join(f"{key}={value}\n" for key, value in lines.items() if value is not None))


def test_separate_controllers(work: Path) -> None:
    """Broker 1 and controller 2 become one node, then what they were, and then one Kafka."""
    single = {f"{name}.replication.factor": "1" for name in ("default", "offsets.topic")}
    kafka = KafkaCluster(work, NEWEST, 2, single)
    broker, controller = kafka.nodes
    own, quorum = (f"{node.host}:{node.controller_port}" for node in kafka.nodes)
    as_broker: dict[str, str | None] = {"process.roles": "broker", "listeners": f"PLAINTEXT://{broker.bootstrap}"}
    broker.settings.update({**as_broker, "controller.quorum.voters": f"2@{quorum}"})
    controller.settings.update({"process.roles": "controller", "controller.quorum.voters": f"2@{quorum}",
                                "listeners": f"CONTROLLER://{quorum}", "advertised.listeners": f"CONTROLLER://{quorum}",
                                "metadata.log.dir": str(work / "metadata")})
    records = [(0, None, b"%d" % count) for count in range(100)]
    with kafka:
        create(broker.bootstrap, "orders", 1)
        write(broker.bootstrap, "orders", records)
        broker.stop()
        controller.stop()
    first, second = successor(broker, "first"), successor(controller, "second")
    sources = [*log_dirs(broker), work / "metadata"]
    run(importing(sources, settings_of(broker), first.data), 1, "Set the roles to broker,controller")
    for old, new in ((broker, first), (controller, second)):
        edit(settings_of(old), {"controller.quorum.voters": None, "metadata.log.dir": None, "log.dirs": str(new.data),
                                "controller.quorum.bootstrap.servers": f"{own},{quorum}"})
    edit(settings_of(broker), {"process.roles": "broker,controller",
                               "listeners": f"PLAINTEXT://{broker.bootstrap},CONTROLLER://{own}"})
    run(importing(sources[:1], settings_of(broker), work / "of-broker"),
        says="controllers (missing node IDs: 2)")
    assert "not specified" not in run(importing(sources, settings_of(broker), first.data))
    words = {"ID": [identity(first.data, "cluster.id")], "server.properties": [str(settings_of(controller))]}
    run([*printed("storage", words), "--no-initial-controllers"])
    with first, second:
        change_quorum(kafka, "--command-config", settings_of(controller), "add-controller")
        change_quorum(kafka, "remove-controller", "--controller-id", 1, "--controller-directory-id",
                      identity(first.data, "directory.id"))
        first.stop()
        edit(settings_of(broker), as_broker)
        first.start()
        create(first.bootstrap, "later", 1)
        write(first.bootstrap, "orders", records)
        first.stop()
    last = KafkaCluster(work / "back", NEWEST)
    settings = quorum_settings(last.node(1), work, is_static=True)
    run(exporting([first.data], settings, work / "stale"), says="controllers (missing node IDs: 2)")
    run(exporting([first.data, second.data], settings, log_dirs(last.node(1))[0]), says="2 topics")
    with last:
        assert [(index, key, value) for index, _, key, value in read(last.bootstrap, "orders", 1)] == 2 * records


def change_quorum(kafka: KafkaCluster, *arguments: object) -> None:
    kafka.tool("kafka-metadata-quorum", "--bootstrap-server", kafka.node(1).bootstrap, *arguments)


def test_old_formats(work: Path) -> None:
    """A Kafka 2.8 without topic ids is killed, with the message formats v0 and v1 in each codec."""
    kafka = KafkaCluster(work, "2.8.2", settings={"inter.broker.protocol.version": "2.7"})
    node, formats = kafka.node(1), {"v0": "0.9.0", "v1": "0.10.2"}
    written = {codec: [(0, b"%d" % count, codec.encode() * 50) for count in range(100)]
               for codec in ("none", "gzip", "snappy", "lz4")}
    with kafka:
        for name, version in formats.items():
            create(kafka.bootstrap, name, 1, {"message.format.version": version})
            for codec, records in written.items():
                write(kafka.bootstrap, name, records, {"enable.idempotence": False, "compression.type": codec})
    (source,), ottla = log_dirs(node), successor(node)
    assert [next(source.glob(f"{name}-0/*.log")).read_bytes()[16] for name in formats] == [0, 1]
    assert not list(source.glob("*/partition.metadata"))
    run(importing([source], settings_of(node), ottla.data), 1, "Also specify the dataDir of one ZooKeeper server")
    run(importing([source, zookeeper_of(kafka).data], settings_of(node), ottla.data),
        says="skipped setting message.format.version of topic v0, v1")
    expected = [(0, offset, key, value) for offset, (_, key, value) in enumerate(chain(*written.values()))]
    with ottla:
        assert all(read(ottla.bootstrap, name, 1) == expected for name in formats)


def test_quiet_topics(work: Path) -> None:
    """Kafka keeps a whole segment. The import names the unread records that retention deletes, and what keeps them."""
    kafka = KafkaCluster(work, "4.4.0")
    node = kafka.node(1)
    with running(kafka):
        create(kafka.bootstrap, "quiet", 1, {"retention.bytes": "2000000"})
        write(kafka.bootstrap, "quiet", [(0, None, os.urandom(100_000)) for _ in range(200)])
        kafka.tool("kafka-consumer-groups", "--bootstrap-server", kafka.bootstrap, "--group", "slow",
                   "--topic", "quiet", "--reset-offsets", "--to-earliest", "--execute")
        run([os.environ["OTTLA_BIN"], "migrate", "check", kafka.bootstrap], 1, "retention.bytes=-1 on quiet")
    ottla = successor(node)
    said = run(importing(log_dirs(node), settings_of(node), ottla.data), says="that group slow has not consumed")
    (doomed,) = map(int, re.findall(r"will delete (\d+) records in topic quiet", said))
    assert "log.initial.task.delay.ms" in said and "retention.bytes=-1" in said and doomed > 150
    with settings_of(node).open("a") as settings:
        settings.write("\nlog.initial.task.delay.ms=3000\n")
    with ottla:
        until("retention", lambda: len(read(ottla.bootstrap, "quiet", 1)) == 200 - doomed)


def kill_when(command: list[str], target: Path, pattern: str, size_min: int = 0) -> None:
    """Kills a command as soon as its target has such a file. It may end before."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None and not any(size(file) >= size_min for file in target.glob(pattern)):
            os.sched_yield()
        process.kill()


def test_interrupted(work: Path) -> None:
    """Both commands are killed at each step. No broker starts on what they leave, and a last run ends well."""
    kafka = KafkaCluster(work, NEWEST)
    node, ottla, back = kafka.node(1), successor(kafka.node(1)), work / "back"
    with running(kafka):
        fill(kafka.bootstrap, "orders", 20, 100_000_000)
    run(importing(log_dirs(node), settings_of(node), work / "whole"))
    command = importing(log_dirs(node), settings_of(node), ottla.data)
    kill_when(command, ottla.data, "metadata")
    if not (ottla.data / "unfinished-import").exists():
        # Little is left to do by then, so the kill may be late.
        assert verify(ottla.data) == verify(work / "whole")
        shutil.rmtree(ottla.data)
        kill_when(command, ottla.data, "unfinished-import")
    run(ottla.target.command(ottla), 1, "contains an unfinished import")
    shutil.rmtree(ottla.data)
    for pattern, size_min in (("unfinished-import", 0), ("records", 0), ("records/values/*", 10_000_000)):
        kill_when(command, ottla.data, pattern, size_min)
        run(ottla.target.command(ottla), 1, "contains an unfinished import")
    run(exporting([ottla.data], settings_of(node), back), 1, "an unfinished import")
    run(command)
    assert verify(ottla.data) == verify(work / "whole")
    run(command, 1, "is not empty")
    command = exporting([ottla.data], settings_of(node), back)
    for pattern in ("unfinished-export", "orders-3/*.log"):
        kill_when(command, back, pattern)
    original = dump(*log_dirs(node))
    # The script formats a directory without an identity, as Kafka's image does.
    node.settings["log.dirs"] = str(back)
    try:
        node.start()
    except RuntimeError:
        assert "unfinished-export" in node.log.read_text(), node.log_tail()
    else:
        node.kill()
        raise AssertionError("Kafka has started on an unfinished export")
    run(command)
    assert dump(back) == original
