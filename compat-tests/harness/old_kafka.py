"""Real Kafka clusters to move away from: 2.8.2 with ZooKeeper, 3.9.1 and 4.4.0 with KRaft, and their own tools.

    with KafkaCluster(work, "2.8.2", size=3, settings={"log.retention.hours": "-1"}) as kafka:
        kafka.tool("kafka-topics", "--bootstrap-server", kafka.bootstrap, "--create", "--topic", "orders")
        kafka.node(2).kill()
        kafka.node(2).start()

The scripts of compat-tests/kafka fetch and run them. Nodes are those of `harness.cluster`, with its invariants.
"""

import os
import re
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from harness.broker import Broker, Target, free_ports
from harness.cluster import Cluster, ClusterTarget, Node
from harness.toolchain import need

VERSIONS = ("2.8.2", "3.9.1", "4.4.0")
SCRIPTS = Path(__file__).resolve().parent.parent / "kafka"
TOOL_LIMIT_S = 180
# Kafka's default of 128 MB does not fit into a small heap.
SMALL = {"log.cleaner.dedupe.buffer.size": "8388608", "transaction.state.log.num.partitions": "6"}


def install(version: str) -> str:
    """Fetches a release into the cache, once. Returns the class path of its broker, clients and tools."""
    need("java", "mvn")
    done = subprocess.run([SCRIPTS / "install"], env={**os.environ, **_choice(version)}, stdout=subprocess.PIPE,
                          text=True, check=True)
    return f"{done.stdout.strip()}/libs/*"


def tool(version: str, name: str, *arguments: object, stdin: str = "") -> str:
    """Runs a tool of a release, named as its script (`kafka-dump-log`) or its class. Returns what it printed."""
    done = subprocess.run([str(SCRIPTS / "tool"), name, *map(str, arguments)], env={**os.environ, **_choice(version)},
                          input=stdin, capture_output=True, text=True, timeout=TOOL_LIMIT_S, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{name} of Kafka {version} ended with {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def log_dirs(node: Broker) -> list[Path]:
    """The log directories of a node."""
    return [Path(folder) for folder in node.settings.get("log.dirs", str(node.data / "log")).split(",")]


class KafkaCluster(Cluster):
    """Brokers 1 to `size` of one release. `settings` are lines of server.properties, as is each `node.settings`.

    Every node has a listener without security, which brokers and tools use. `secured` (SSL, SASL_PLAINTEXT or
    SASL_SSL) adds a second one of that name, at `secured_bootstrap`; its stores and logins belong in `settings`.
    """

    def __init__(self, work: Path, version: str, size: int = 1, settings: Mapping[str, str] | None = None,
                 secured: str | None = None) -> None:
        self.version = version
        self.class_path = install(version)
        copies, in_sync = str(min(size, 3)), str(min(size, 2))
        sized = {"offsets.topic.replication.factor": copies, "transaction.state.log.replication.factor": copies,
                 "default.replication.factor": copies, "min.insync.replicas": in_sync if size > 2 else "1",
                 # A JVM on a busy machine stands still for longer than the cluster's short timeouts allow.
                 "broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "10000"}
        super().__init__(work, size, {**SMALL, **sized, **(settings or {})}, Target("kafka", str(SCRIPTS)))
        self.zookeeper = _ZooKeeper(work, self.class_path) if version.startswith("2.") else None
        self.secured_ports = dict(zip(self.nodes, free_ports(size), strict=True)) if secured else {}
        for node in self.nodes:
            # These brokers end before the JVM's second compiler would pay off.
            node.env.update(_choice(version), JAVA_TOOL_OPTIONS="-XX:TieredStopAtLevel=1")
            node.target = _NodeTarget(node.target)
            if self.zookeeper:
                node.ready = re.compile(r"\[KafkaServer id=\d+\] started")
            if secured:
                self._add_listener(node, secured)

    @property
    def secured_bootstrap(self) -> str:
        """The secured listener of every node."""
        return ",".join(f"{node.host}:{port}" for node, port in self.secured_ports.items())

    def tool(self, name: str, *arguments: object, stdin: str = "") -> str:
        """Runs a tool of this release."""
        return tool(self.version, name, *arguments, stdin=stdin)

    def start(self) -> None:
        """Starts what does not run. With ZooKeeper, a broker that was killed can start only when its session ended."""
        if self.zookeeper and not self.zookeeper.process:
            self.zookeeper.start()
        self.start_missing()

    def kill(self) -> None:
        """SIGKILL for whatever runs, ZooKeeper too; `stop` leaves that running."""
        super().kill()
        if self.zookeeper:
            self.zookeeper.kill()

    def _add_listener(self, node: Node, protocol: str) -> None:
        clients = f"PLAINTEXT://{node.bootstrap},{protocol}://{node.host}:{self.secured_ports[node]}"
        controller = "" if self.zookeeper else f",CONTROLLER://{node.controller_host}:{node.controller_port}"
        node.settings.update({
            "listeners": clients + controller,
            "advertised.listeners": clients,
            "listener.security.protocol.map": f"PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{protocol}:{protocol}",
        })


def _choice(version: str) -> dict[str, str]:
    """The variables by which the scripts choose a release."""
    return {"KAFKA_VERSION": version} if version == VERSIONS[-1] else {"KAFKA_VERSION": version, "OTTLA_KAFKA_HOME": ""}


class _NodeTarget(ClusterTarget):
    """Starts a node with a small heap, and with ZooKeeper if its cluster has one."""

    def command(self, broker: Any) -> list[str]:
        zookeeper = broker.cluster.zookeeper
        options = ["--zookeeper", zookeeper.bootstrap] if zookeeper else []
        return [*super().command(broker), "--heap", "320m", *options]


class _ZooKeeperTarget(Target):
    """Starts ZooKeeper from Kafka's class path, which is `program`."""

    def command(self, broker: Any) -> list[str]:
        settings = broker.work / "zookeeper.properties"
        settings.write_text(f"dataDir={broker.data}\nclientPort={broker.port}\nclientPortAddress={broker.host}\n"
                            "admin.enableServer=false\n")
        return ["java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dcompat.log.level=INFO",
                f"-Dlog4j.configuration=file:{SCRIPTS / 'old' / 'log4j.properties'}", "-cp", self.program,
                "org.apache.zookeeper.server.ZooKeeperServerMain", str(settings)]


class _ZooKeeper(Broker):
    """One ZooKeeper server."""

    def __init__(self, work: Path, class_path: str) -> None:
        super().__init__(_ZooKeeperTarget("kafka", class_path), work, name="zookeeper")
        self.ready = re.compile("binding to port")
