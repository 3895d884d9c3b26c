"""Five brokers that a case starts as it needs them, and the operator's commands against them.

Brokers 1 to 3 are the voters. A secured fleet has TLS, SCRAM and ACLs, and nodes 6 to 8 as its controllers.
"""

import json
import os
import subprocess
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from pathlib import Path
from typing import Any

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from harness.cluster import Cluster, Node
from harness.gauges import metrics
from harness.report import Report, Unavailable
from harness.stores import NODE, Stores
from harness.waiting import LIMIT_S, until

COMMAND_LIMIT_S = 900
# Kafka's default for the lag: on a busy machine no replica leaves the ISR by itself. No leader returns by the timer.
SETTINGS = {"replica.lag.time.max.ms": "30000", "broker.session.timeout.ms": "9000",
            "transaction.state.log.num.partitions": "6", "leader.imbalance.check.interval.seconds": "3600"}
SCRAM = "SCRAM-SHA-256"
# `admin` is a super user, `operator` runs the commands, and `app` is the clients.
USERS = ("admin", "operator", "app")
RIGHTS = [
    ("operator", ResourceType.BROKER, "kafka-cluster", AclOperation.ALTER),
    ("operator", ResourceType.BROKER, "kafka-cluster", AclOperation.ALTER_CONFIGS),
    ("operator", ResourceType.TOPIC, "*", AclOperation.DESCRIBE),
    ("app", ResourceType.TOPIC, "*", AclOperation.READ),
    ("app", ResourceType.TOPIC, "*", AclOperation.WRITE),
    ("app", ResourceType.GROUP, "*", AclOperation.READ),
    ("app", ResourceType.TRANSACTIONAL_ID, "*", AclOperation.WRITE),
]


def expect(holds: object, seen: object) -> None:
    """Fails with what was seen."""
    if not holds:
        raise AssertionError(str(seen))


class Command:
    """A command that runs, with its output in a file."""

    def __init__(self, words: list[str], output: Path) -> None:
        self.output = output
        output.write_text(" ".join(words) + "\n")
        self.start = output.stat().st_size
        with output.open("ab") as out:
            self.process = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def runs(self) -> bool:
        """True while its process lives."""
        return self.process.poll() is None

    def finish(self, code: int = 0) -> str:
        """Waits for its end with this exit code. Returns what it has printed."""
        self.process.wait(COMMAND_LIMIT_S)
        said = self.output.read_bytes()[self.start:].decode()
        expect(self.process.returncode == code, f"exit code {self.process.returncode}, see {self.output}: {said}")
        return said


class Fleet:
    """The nodes of one case. Nothing runs before `start`."""

    def __init__(self, work: Path, report: Report, is_secured: bool) -> None:
        self.work, self.report = work, report
        self.cluster = Cluster(work, 3, SETTINGS, brokers=5 if is_secured else 2)
        self.node = self.cluster.node
        self.stores = Stores(work / "stores") if is_secured else None
        # Commands and loads, which end with the case.
        self.processes: list[subprocess.Popen[Any]] = []
        if self.stores:
            self._secure(self.stores)

    def configure(self, settings: Mapping[str, str]) -> None:
        """Gives every node these settings for its next start."""
        for node in self.cluster.nodes:
            node.settings.update(settings)

    def start(self, *numbers: int) -> None:
        """Starts these nodes together, the first time with the separate controllers, and waits until they serve."""
        nodes = [self.node(number) for number in numbers]
        is_founding = self.stores is not None and not self.cluster.voting[0].starts
        if is_founding:
            users = [word for user in USERS for word in ("--add-scram", f"{SCRAM}=[name={user},password={user}-pw]")]
            for controller in self.cluster.voting:
                self.cluster.format(controller, *users)
            nodes += self.cluster.voting
        with ThreadPoolExecutor(len(nodes)) as pool:
            list(pool.map(Node.start, nodes))
        if is_founding:
            acls = [AclBinding(kind, name, ResourcePatternType.LITERAL, f"User:{user}", "*", operation,
                               AclPermissionType.ALLOW) for user, kind, name, operation in RIGHTS]
            for created in self.admin.create_acls(acls).values():
                created.result(LIMIT_S)

    def give_small_disk(self, number: int, size: int) -> None:
        """The broker's data directory will be a tmpfs that only its process sees, and that ends with it."""
        if os.geteuid() != 0 or subprocess.run(["unshare", "--mount", "true"], check=False).returncode != 0:
            raise Unavailable("a small disk takes root and a mount namespace")
        node = self.node(number)
        node.data.mkdir()
        node.prefix = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs -o "size=$0" tmpfs "$1"; shift; exec "$@"',
                       str(size), str(node.data)]

    def resize_disk(self, number: int, size: int) -> None:
        """Changes the size of a small disk under its running broker."""
        node = self.node(number)
        subprocess.run(["nsenter", "--target", str(node.pid), "--mount", "mount", "-o", f"remount,size={size}",
                        node.data], check=True)

    @property
    def bootstrap(self) -> str:
        """The brokers that run."""
        return ",".join(node.bootstrap for node in self.cluster.nodes[:5] if node.alive())

    @cached_property
    def admin(self) -> AdminClient:
        """The test's own client, which may do everything."""
        return AdminClient({**self.librdkafka("admin"), "log_level": 0})

    def forget_admin(self) -> None:
        """Ends that client; its next use makes a new one."""
        self.__dict__.pop("admin", None)

    def librdkafka(self, user: str) -> dict[str, str]:
        """What librdkafka needs to connect as this user."""
        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": SCRAM, "sasl.username": user,
                 "sasl.password": f"{user}-pw", "ssl.ca.location": str(self.work / "stores" / "ca.pem")}
        return {"bootstrap.servers": self.bootstrap, **(login if self.stores else {})}

    def properties(self, user: str) -> Path:
        """A file with what the Java client and the commands need to log in as this user."""
        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": SCRAM, "sasl.jaas.config": jaas(user),
                 "ssl.truststore.type": "PEM", "ssl.truststore.location": self.work / "stores" / "ca.pem"}
        file = self.work / f"{user}.properties"
        if not file.exists():
            file.write_text("".join(f"{key}={value}\n" for key, value in login.items() if self.stores))
        return file

    def begin(self, line: str, user: str = "operator") -> Command:
        """Starts `ottla` with these words."""
        return self._begin([os.environ["OTTLA_BIN"], *line.split()], user)

    def ottla(self, line: str, code: int = 0, user: str = "operator") -> str:
        """Runs `ottla` with these words to its end. Returns what it has printed."""
        return self.begin(line, user).finish(code)

    def alter(self, *settings: str) -> None:
        """Changes settings of the whole cluster, each given as KEY=VALUE."""
        self.ottla(f"configs set --cluster {' '.join(settings)}", user="admin")

    def reassign(self, line: str, plan: Mapping[tuple[str, int], list[int]] | None = None) -> str:
        """Runs Kafka's own kafka-reassign-partitions, with a file of this plan. Returns what it has printed."""
        words = [f"{os.environ['OTTLA_KAFKA_SCRIPTS']}/tool", "kafka-reassign-partitions", *line.split()]
        if plan:
            partitions = [{"topic": topic, "partition": index, "replicas": to} for (topic, index), to in plan.items()]
            (self.work / "plan.json").write_text(json.dumps({"version": 1, "partitions": partitions}))
            words += ["--reassignment-json-file", str(self.work / "plan.json")]
        return self._begin(words, "admin").finish()

    def active_controller(self) -> int:
        """Waits until a node says that it is the active controller."""
        active = "kafka_controller_kafkacontroller_activecontrollercount"
        return until("an active controller", lambda: next(
            (node.number for node in self.cluster.nodes if node.alive() and metrics(node).get(active)), None))

    def registered(self) -> set[int]:
        """The brokers that the cluster knows, fenced or not."""
        return {node["id"] for node in self._status()["nodes"] if node["id"] <= 5}

    def voters(self) -> set[int]:
        """The voters of the quorum."""
        quorum = until("a quorum", lambda: self._status()["quorum"])
        return {member["node"] for member in quorum["members"] if member["is_voter"]}

    def figure(self, name: str, value: float, unit: str) -> None:
        """States a measured number of this case."""
        self.report.figure(f"{self.work.name}.{name}", round(value, 2), unit)

    def close(self) -> None:
        """Kills whatever runs, and fails if a node has panicked."""
        self.forget_admin()  # it would go on knocking at ports that are closed
        for process in self.processes:
            process.kill()
            process.wait()
        self.cluster.kill()
        for node in self.cluster.nodes:
            expect(not node.panics, f"node {node.number} has panicked")

    def _status(self) -> Any:
        command = self.begin("status --json", "admin")
        return json.loads(command.finish(command.process.wait(LIMIT_S)))  # the code says how well the cluster is

    def _begin(self, words: list[str], user: str) -> Command:
        words += ["--bootstrap-server", self.bootstrap, "--command-config", str(self.properties(user))]
        command = Command(words, self.work / f"command-{len(self.processes)}.log")
        self.processes.append(command.process)
        return command

    def _secure(self, stores: Stores) -> None:
        self.cluster.voting = self.cluster.nodes[5:]
        for node in self.cluster.nodes:
            node.settings["process.roles"] = "controller" if node in self.cluster.voting else "broker"
            node.client_listeners = f"SASL_SSL://{node.bootstrap}"
        self.configure({
            **stores.settings(),
            "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:SSL",
            "listener.name.controller.ssl.client.auth": "required",
            "inter.broker.listener.name": "SASL_SSL",
            "sasl.enabled.mechanisms": SCRAM,
            "sasl.mechanism.inter.broker.protocol": SCRAM,
            f"listener.name.sasl_ssl.{SCRAM.lower()}.sasl.jaas.config": jaas("admin"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:admin;User:{NODE}",
        })


def jaas(user: str) -> str:
    """The value of `sasl.jaas.config` for a user."""
    return f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{user}-pw";'
