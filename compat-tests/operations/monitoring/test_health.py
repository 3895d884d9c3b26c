"""The pages of health tell the truth about nodes that are behind, gone or without a vote."""

import contextlib
import re
import shutil
import signal
import socket
import threading
from pathlib import Path
from types import SimpleNamespace

from harness import load
from harness.broker import Broker, Target
from harness.cluster import Cluster, Node
from harness.waiting import until
from nodes import (
    await_condition,
    await_healthy,
    await_page,
    controller,
    directory,
    expect,
    expect_page,
    format_dynamic,
    logged,
    metric,
    page,
)


def test_single_node(work: Path) -> None:
    """A node that is the whole cluster has nothing to wait for, and exports every series."""
    with Broker(Target.from_env(), work) as node:
        load.create_topic(node.bootstrap, "orders", 2)
        await_page(node, "/health/caught-up", 200)
        await_page(node, "/health/may-stop", 200, "the only node")
        expect("ready, and nothing else", page(node, "/health/ready") == (200, "ready\n"), page(node, "/health/ready"))
        for series, value in (("kafka_brokers", 1), ('kafka_topic_partitions{topic="orders"}', 2),
                              ('kafka_topic_partition_current_offset{topic="orders",partition="1"}', 0),
                              ("kafka_controller_kafkacontroller_offlinepartitionscount", 0)):
            expect(series, metric(node, series) == value, metric(node, series))
        of_tier = re.findall(r"ottla_tier_.*|brokertopicmetrics_remote.*", page(node, "/metrics")[1])
        expect("no series of a tier", not of_tier, of_tier)


def test_catching_up(work: Path, is_full: bool) -> None:
    """A node returns far behind. A quota holds it there until all that it and the others say has been seen."""
    behind_bytes = 500_000_000 if is_full else 30_000_000
    with Cluster(work) as cluster:
        one, two, three = cluster.nodes
        load.create_topic(cluster.bootstrap, "orders", 3, {"follower.replication.throttled.replicas": "*"}, replicas=3)
        load.alter_broker(cluster.bootstrap, 3, {"follower.replication.throttled.rate": "1000"})
        await_healthy(cluster.nodes)
        three.stop()
        for node in (one, two):
            expect_page(node, "/health/may-stop", 503)
        load.fill(f"{one.bootstrap},{two.bootstrap}", "orders", 3, behind_bytes, 10_000)
        three.start()
        expect_page(three, "/health/ready", 200, "this node is catching up")
        expect_page(three, "/health/caught-up", 503)
        await_condition(three, "catching_up", 200, "3 replicas not in sync")
        behind = re.search(r"at least (\d+) records behind", page(three, "/health/ready")[1])
        expect("how far", behind and 0 < int(behind[1]) <= behind_bytes // 10_000, behind)
        expect("the metric says it, too", metric(three, "ottla_catch_up_lag_records"), "no lag")
        progress = logged(three, "copying data", "records_left=")
        expect("it logs its progress", len(progress) > 1, three.log_tail())
        for node in (one, two):
            await_page(node, "/health/may-stop", 503, "orders-0 would have 1 in-sync replica, min.insync.replicas is 2")
        await_page(three, "/health/may-stop", 200)
        expect_page(three, "/health/caught-up", 503, "not in the ISR")
        load.alter_broker(cluster.bootstrap, 3, {"follower.replication.throttled.rate": str(2**40)})
        await_healthy(cluster.nodes)
        until("the end is logged", lambda: logged(three, "finished copying") and logged(three, "condition cleared"))
        expect("one warning", len(logged(three, "WARN", "catching up")) == 1, logged(three, "WARN"))


def test_lost_quorum(work: Path) -> None:
    """Two of three nodes are gone. The third says so, whether it was the active controller or not."""
    with Cluster(work) as cluster:
        for was_active in (True, False):
            await_healthy(cluster.nodes)
            active = controller(cluster)
            last = active if was_active else next(node for node in cluster.nodes if node is not active)
            others = [node for node in cluster.nodes if node is not last]
            # They hang in one round and are killed in the other.
            for node in others:
                node.signal(signal.SIGSTOP if was_active else signal.SIGKILL)
            expect_page(last, "/health/may-stop", 503)
            await_condition(last, "no_controller", 200, "the quorum is lost", f":{others[0].controller_port}")
            expect_page(last, "/health/caught-up", 200)
            expect_page(last, "/health/may-stop", 503)
            for node in others if was_active else []:
                node.signal(signal.SIGCONT)


def test_replaced_disk(work: Path) -> None:
    """In a dynamic quorum a node with a new disk only observes, and its old voter is dead."""
    cluster = Cluster(work)
    format_dynamic(cluster)
    with cluster:
        one, two, three = cluster.nodes
        load.create_topic(cluster.bootstrap, "orders", 3, replicas=3)
        await_healthy(cluster.nodes)
        three.kill()
        shutil.rmtree(three.data)
        cluster.format(three, "--no-initial-controllers")
        three.start()
        old = f"voter 3 with directory {directory(three)}"
        await_condition(three, "only_observer", 200, "only an observer", old)
        await_page(three, "/health/caught-up", 503, "not a voter")
        for node in (one, two):
            await_condition(node, "voter_silent", 200, old)
            await_page(node, "/health/may-stop", 503, "the quorum would be lost")
        await_page(three, "/health/may-stop", 200)
        three.stop()
        three.settings["controller.quorum.auto.join.enable"] = "true"
        three.start()
        await_healthy(cluster.nodes)


def test_separate_roles(work: Path) -> None:
    """Three controllers and two brokers: each is needed for its own part only."""
    one_copy = {"min.insync.replicas": "1", "default.replication.factor": "2"}
    cluster = Cluster(work, brokers=2, settings=one_copy)
    for node in cluster.voting:
        node.settings["process.roles"] = "controller"
    with cluster:
        four, five = cluster.nodes[3:]
        load.create_topic(four.bootstrap, "orders", 2, replicas=2)
        load.create_topic(four.bootstrap, "lone", 2, replicas=1)
        await_healthy(cluster.nodes)
        await_page(four, "/health/may-stop", 200, "1 partition would have too few replicas")
        active = controller(cluster)
        gone, other = (node for node in cluster.voting if node is not active)
        gone.kill()
        for node in (active, other):
            expect_page(node, "/health/may-stop", 503)  # at once: no timeout has passed yet
        await_page(four, "/health/ready", 200, f"a voter is not responding: voter {gone.number}")
        await_page(four, "/health/may-stop", 200)
        gone.start()
        five.stop()
        await_page(four, "/health/may-stop", 503, "orders-0 would have 0 in-sync replicas")
        for node in cluster.voting:
            await_page(node, "/health/may-stop", 200)


class NarrowLink:
    """A proxy in front of a node's controller. While it is narrow, it passes heartbeats and nothing larger."""

    def __init__(self, node: Node) -> None:
        self.node, self.is_narrow = node, False
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        while True:
            near = self.listener.accept()[0]
            try:
                far = socket.create_connection(("127.0.0.1", self.node.controller_port))
            except OSError:
                near.close()
                continue
            for ends in ((near, far), (far, near)):
                threading.Thread(target=self._pass, args=ends, daemon=True).start()

    def _pass(self, source: socket.socket, sink: socket.socket) -> None:
        with source, contextlib.suppress(OSError):
            while (data := source.recv(65536)) and not (self.is_narrow and len(data) > 1000):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_RDWR)


def test_lagging_voter(work: Path) -> None:
    """A voter answers the leader, but a large entry does not reach it."""
    cluster = Cluster(work, settings={"min.insync.replicas": "1"})
    one, two, three = cluster.nodes
    three.settings["process.roles"] = "controller"
    link = NarrowLink(three)
    voters = cluster.voters.replace(f":{three.controller_port}", f":{link.port}")
    one.cluster = two.cluster = SimpleNamespace(voters=voters, dynamic=False)
    with cluster:
        if controller(cluster) is three:
            three.stop()
            controller(cluster)
            three.start()
        await_healthy(cluster.nodes)
        link.is_narrow = True
        load.create_topic(one.bootstrap, "wide", 50, replicas=2)
        for node in (one, two):
            await_condition(node, "voter_lags", 200, "voter 3 is", "behind")
            await_page(node, "/health/may-stop", 503, "the quorum would be lost")
        link.is_narrow = False
        await_healthy(cluster.nodes)


def test_rolling_restart(work: Path) -> None:
    """A supervisor restarts each node under load, by the two pages. The log has no error and no warning of health."""
    with Cluster(work, settings={"broker.session.timeout.ms": "9000"}) as cluster:
        load.create_topic(cluster.bootstrap, "orders", 6, replicas=3)
        ledger = load.Ledger(cluster.bootstrap, "orders", 6, 1000, {"enable.idempotence": True}, pause_s=0.001)
        ledger.start()
        for node in cluster.nodes:
            ledger.await_every_partition()
            await_page(node, "/health/may-stop", 200)
            expect("a clean stop", node.stop() == 0, node.log_tail())
            node.start()
            await_page(node, "/health/caught-up", 200)
        ledger.await_every_partition()
        refused = 'kafka_network_requestmetrics_errors_total{request="Produce",error="NOT_ENOUGH_REPLICAS"}'
        expect("no write lacked replicas", not any(metric(node, refused) for node in cluster.nodes), refused)
        ledger.finish()
        # Without a controlled shutdown a node follows its leaders to the last moment.
        ledger = load.Ledger(cluster.bootstrap, "orders", 6, 1000, {}, pause_s=0.001)
        cluster.node(3).stop()
        cluster.node(3).settings["controlled.shutdown.enable"] = "false"
        ledger.start()
        for _ in range(3):
            cluster.node(3).start()
            await_page(cluster.node(3), "/health/caught-up", 200)
            cluster.node(3).stop()
        ledger.stop()
        cluster.stop()
        for node in cluster.nodes:
            noise = [line for words in (["ERROR"], ["WARN", "condition="], ["Storage"], ["WARN", "failure="])
                     for line in logged(node, *words)]
            expect(f"the log of node {node.number}", not noise, noise)
