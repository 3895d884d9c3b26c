"""docs/import-export.md with real Kafka: to Ottla and back under running clients, after kills, and at two sizes."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka.admin import AdminClient
from moves import (NEWEST, create, digest, dump, exporting, importing, printed, read, run, running, settings_of,
                   successor, verify, write)
from sizes import fill, ten_times_the_data, ten_times_the_partitions

from harness import toolchain
from harness.cases import LIMIT_S, run_cases, until
from harness.cluster import Cluster
from harness.old_kafka import KafkaCluster, log_dirs
from harness.report import Report

HERE = Path(__file__).resolve().parent
SECURED = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config":
        "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "share.coordinator.state.topic.num.partitions": "2",
    # The import meets a snapshot with a log behind it.
    "metadata.log.max.record.bytes.between.snapshots": "4000",
}


@contextmanager
def applications(kafka: KafkaCluster, work: Path, groups: str) -> Iterator[Callable[[str], list[str]]]:
    """Runs src/Applications.java; gives a function that sends it an order and returns the answer."""
    command = ["java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp",
               toolchain.java_classes(HERE, NEWEST), "Applications", kafka.bootstrap, kafka.secured_bootstrap,
               str(work / "streams"), groups]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        def order(word: str) -> list[str]:
            assert process.stdin and process.stdout
            print(word, file=process.stdin, flush=True)
            lines = []
            while (line := process.stdout.readline()) != "done\n":
                assert line, f"the applications failed at the order {word}"
                lines.append(line)
            return lines

        try:
            yield order
        finally:
            process.kill()


def assert_same(before: list[str], after: list[str]) -> None:
    assert before == after, f"only before: {set(before) - set(after)}; only after: {set(after) - set(before)}"


def groups_in(state: list[str]) -> list[str]:
    """Each group with its type and the ids of its members."""
    return [line for line in state if line.startswith("group ")]


def round_trip(work: Path, version: str, groups: str) -> None:
    """The same clients work with Kafka, with Ottla, and with Kafka again."""
    kafka = KafkaCluster(work, version, settings=SECURED, secured="SASL_PLAINTEXT")
    node = kafka.node(1)
    ottla, (source,), settings, back = successor(node), log_dirs(node), settings_of(node), work / "back"
    with kafka, applications(kafka, work, groups) as order:
        order("round")
        state = order("state")
        members = groups_in(state)
        assert all(f"optional[{kind}]" in "".join(members).lower() for kind in groups.split(",")), members
        run(importing([source], settings, ottla.data), 1, "is in use by a running Kafka")
        node.stop()
        files = digest(source)
        assert any(file.suffix == ".checkpoint" and file.name[:20].strip("0").isdigit() for file in files)
        run([os.environ["OTTLA_BIN"], "--config", str(settings)], 1, f"ottla import {source} --data-dir")
        run(importing([source], settings, ottla.data), says="Imported cluster")
        assert digest(source) == files, "the import has changed its source"
        run(exporting([ottla.data], settings, work / "at-once"))
        with ottla:
            assert_same(state, order("state"))
            order("round")
            state = order("state")
            run(exporting([ottla.data], settings, back), 1, "is in use by a running broker")
        assert "unclean" not in ottla.log.read_text().lower(), ottla.log_tail()
        files = digest(ottla.data)
        run(exporting([ottla.data], settings, back), says="Exported cluster")
        assert digest(ottla.data) == files, "the export has changed its source"
        node.settings["log.dirs"] = str(back)
        node.start()
        assert_same(state, order("state"))
        order("round")
        assert_same(members, groups_in(order("state")))
        node.stop()
    verify(ottla.data)
    first, at_once, last = dump(source), dump(work / "at-once"), dump(back)
    assert first.keys() == at_once.keys() == last.keys()
    for name, batches in first.items():
        # Batches below the start of a log are not copied.
        batches = batches[-len(at_once[name]):] if name == "trimmed-0" else batches
        assert at_once[name] == batches == last[name][:len(batches)], f"the batches of {name} differ"
    # A directory that Kafka has made of an export can be imported in its turn.
    run(importing([back], settings, work / "again"))
    verify(work / "again")


def from_kafka_4_4(work: Path, _: Report) -> None:
    round_trip(work, NEWEST, "classic,consumer,share,streams")


def from_kafka_3_9(work: Path, _: Report) -> None:
    round_trip(work, "3.9.1", "classic")


def size(file: Path) -> int:
    """0 for a file that is gone."""
    try:
        return file.stat().st_size
    except FileNotFoundError:
        return 0


def killed_at_work(work: Path, _: Report) -> None:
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
    assert "Kafka was deleting it" in said, said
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


class DynamicKafka(KafkaCluster):
    """One node on a directory that exists, with its voters in the log."""

    @property
    def voters(self) -> str:
        identity = (log_dirs(self.node(1))[0] / "meta.properties").read_text()
        return f"{super().voters}:{identity.split('directory.id=')[1].strip()}"


def three_brokers(work: Path, _: Report) -> None:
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
    run(importing(sources[:2], settings, work / "of-two"), says="partitions come from followers")
    for node, old in zip(cluster.nodes, kafka.nodes, strict=True):
        node.port, node.controller_port = old.port, old.controller_port
    first = cluster.node(1)
    said = run(importing(sources, settings, first.data), says="ottla balance --replication-factor 3")
    cluster_id = said.split("CLUSTER_ID=")[1].split(",")[0]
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
    dynamic = work / "dynamic.properties"
    dynamic.write_text("node.id=1\nprocess.roles=broker,controller\ncontroller.listener.names=CONTROLLER\n"
                       f"listeners=PLAINTEXT://{back.bootstrap},CONTROLLER://127.0.0.1:{back.controller_port}\n")
    run(exporting([node.data for node in cluster.nodes], dynamic, log_dirs(back)[0]))
    with single:
        assert read(single.bootstrap, "orders", 6) == after


def kill_when(command: list[str], target: Path, pattern: str, size_min: int = 0) -> None:
    """Kills a command as soon as its target has such a file. It may end before."""
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None and not any(size(file) >= size_min for file in target.glob(pattern)):
            os.sched_yield()
        process.kill()


def interrupted(work: Path, _: Report) -> None:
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
    run(ottla.target.command(ottla), 1, "holds an import that has not finished")
    shutil.rmtree(ottla.data)
    for pattern, size_min in (("unfinished-import", 0), ("records", 0), ("records/values/*", 10_000_000)):
        kill_when(command, ottla.data, pattern, size_min)
        run(ottla.target.command(ottla), 1, "holds an import that has not finished")
    run(exporting([ottla.data], settings_of(node), back), 1, "an import that did not finish")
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


CASES = [from_kafka_4_4, from_kafka_3_9, killed_at_work, three_brokers, interrupted, ten_times_the_data,
         ten_times_the_partitions]

if __name__ == "__main__":
    sys.exit(run_cases({case.__name__: case for case in CASES}, {}))
