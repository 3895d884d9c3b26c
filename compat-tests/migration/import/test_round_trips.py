"""Clients with groups of every type keep running while Kafka becomes Ottla, and Ottla becomes Kafka."""

import os
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from moves import (NEWEST, DynamicKafka, digest, dump, exporting, identity, importing, quorum_settings, run,
                   settings_of, successor, verify, zookeeper_of)

from harness import toolchain
from harness.cluster import Node
from harness.old_kafka import KafkaCluster, log_dirs

HERE = Path(__file__).resolve().parent
EVERY_TYPE = "classic,consumer,share,streams"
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
               str(work / "streams"), groups, "zookeeper" if kafka.zookeeper else "kraft"]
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


def on_export(node: Node, directory: Path) -> Node:
    """A Kafka node that will start on an export."""
    node.settings["log.dirs"], node.env["KAFKA_CLUSTER_ID"] = str(directory), identity(directory, "cluster.id")
    return node


def round_trip(work: Path, kafka: KafkaCluster, groups: str, last: Node) -> None:
    """The same clients work with `kafka`, with Ottla, and with the Kafka node `last`."""
    node, back = kafka.node(1), work / "back"
    ottla, (source,), settings = successor(node), log_dirs(node), settings_of(node)
    sources = [source, zookeeper_of(kafka).data] if kafka.zookeeper else [source]
    last_settings = settings if last is node else quorum_settings(last, work, is_static=True)
    with kafka, applications(kafka, work, groups) as order:
        order("round")
        state = order("state")
        members = groups_in(state)
        assert {line.split()[2].lower() for line in members} == set(groups.split(",")), members
        run(importing(sources, settings, ottla.data), 1, "is in use by a running Kafka")
        node.stop()
        if kafka.zookeeper:
            zookeeper_of(kafka).stop()
        files = digest(*sources)
        assert any(re.fullmatch(r"0*[1-9]\d*-\d+\.checkpoint|snapshot\.[^0].*", file.name) for file in files)
        run([os.environ["OTTLA_BIN"], "--config", str(settings)], 1, f"ottla import {source} --data-dir")
        run(importing(sources, settings, ottla.data), says="Imported cluster")
        assert digest(*sources) == files, "the import has changed its source"
        run(exporting([ottla.data], last_settings, work / "at-once"))
        with ottla:
            assert_same(state, order("state"))
            order("round")
            state = order("state")
            run(exporting([ottla.data], last_settings, back), 1, "is in use by a running broker")
        assert "unclean" not in ottla.log.read_text().lower(), ottla.log_tail()
        files = digest(ottla.data)
        run(exporting([ottla.data], last_settings, back), says="Exported cluster")
        assert digest(ottla.data) == files, "the export has changed its source"
        with on_export(last, back):
            assert_same(state, order("state"))
            order("round")
            assert_same(members, groups_in(order("state")))
    verify(ottla.data)
    first, at_once, in_the_end = dump(source), dump(work / "at-once"), dump(back)
    assert first.keys() == at_once.keys() == in_the_end.keys()
    for name, batches in first.items():
        # Batches below the start of a log are not copied.
        batches = batches[-len(at_once[name]):] if name == "trimmed-0" else batches
        assert at_once[name] == batches == in_the_end[name][:len(batches)], f"the batches of {name} differ"
    # A directory that Kafka has made of an export can be imported in its turn.
    run(importing([back], last_settings, work / "again"))
    verify(work / "again")


def secured(work: Path, version: str) -> KafkaCluster:
    return KafkaCluster(work, version, settings=SECURED, secured="SASL_PLAINTEXT")


def test_from_kafka_4_4(work: Path) -> None:
    kafka = DynamicKafka(work, NEWEST, settings=SECURED, secured="SASL_PLAINTEXT")
    round_trip(work, kafka, EVERY_TYPE, kafka.node(1))


def test_from_kafka_3_9(work: Path) -> None:
    kafka = secured(work, "3.9.1")
    round_trip(work, kafka, "classic", kafka.node(1))


def test_from_zookeeper(work: Path) -> None:
    """Kafka 2.8 below a chroot; the way back leads to Kafka 3.9 with KRaft."""
    kafka, last = secured(work, "2.8.2"), secured(work / "kraft", "3.9.1").node(1)
    node, zookeeper = kafka.node(1), zookeeper_of(kafka)
    last.port = node.port
    last.settings["advertised.listeners"] = node.settings["listeners"]
    last.settings["listeners"] = f"{node.settings['listeners']},CONTROLLER://{last.host}:{last.controller_port}"
    node.settings.update({"zookeeper.connect": f"{zookeeper.bootstrap}/kafka",
                          "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"})
    zookeeper.env["JAVA_TOOL_OPTIONS"] = "-Dzookeeper.snapCount=80"
    round_trip(work, kafka, "classic", last)


def test_founded_by_ottla(work: Path) -> None:
    """A cluster that has never been Kafka's."""
    kafka = secured(work, NEWEST)
    node, ottla = kafka.node(1), successor(kafka.node(1))
    # Kafka's start writes the server.properties.
    with kafka:
        pass
    with ottla, applications(kafka, work, EVERY_TYPE) as order:
        order("round")
        state = order("state")
        ottla.stop()
        run(exporting([ottla.data], settings_of(node), work / "back"))
        with on_export(node, work / "back"):
            assert_same(state, order("state"))
            order("round")
            assert_same(groups_in(state), groups_in(order("state")))
