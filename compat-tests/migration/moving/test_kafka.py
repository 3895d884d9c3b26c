"""Applications move from real Kafka 2.8, 3.9 and 4.4 to Ottla, by the steps of docs/migrate/moving-from-kafka.md."""

import json
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from runbook import PAGE, Operator, password, printed
from shop import Shop, opened

from harness.cluster import CLUSTER_ID, Cluster
from harness.old_kafka import KafkaCluster
from harness.report import Report
from harness.stores import NODE, Stores
from harness.waiting import until

# A default of the source's brokers, which the copies must get as a setting of their own.
FOR_EVER = {"log.retention.hours": "-1"}
ONE_NODE = dict.fromkeys(("offsets.topic.replication.factor", "transaction.state.log.replication.factor",
                          "transaction.state.log.min.isr", "default.replication.factor", "min.insync.replicas"), "1")
# Four JVMs beside them may hold the processors for seconds.
PATIENT = {"broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "10000"}
SCRAM = "SCRAM-SHA-256"
AS_ADMIN = "--profile ./ottla.properties"
STRAGGLER = "echo late | ottla produce orders --profile ./shop-kafka.properties"


class Move:
    """Two running clusters, the operator's files for them, and the clients."""

    def __init__(self, operator: Operator, shop: Shop, report: Report, is_secured: bool) -> None:
        self.operator, self.shop, self.report, self.is_secured = operator, shop, report, is_secured
        self.folder = operator.folder

    def copy(self) -> None:
        """Steps 1 to 4, while the clients work with Kafka."""
        self.shop.order("prepare", "kafka.properties")
        self.shop.order("start", "shop-kafka.properties", self.folder / "state")
        self.shop.order("work")
        if self.is_secured:
            self.operator.follow("1. Let the mirror read Kafka")
            self.shop.order("work")
            self.operator.follow("2. Create the users")
        self.operator.follow("3. Check")
        self.operator.follow("4. Copy")
        until("a small lag", self._is_lag_small)
        self.shop.order("work")

    def cut_over(self, state: str) -> None:
        """Steps 5 to 8. `state` names the state directory of Streams from then on."""
        self.shop.order("stop")
        before = self.shop.order("describe", "kafka.properties")
        if self.is_secured:
            self.operator.follow("6. Fence Kafka")
        began = time.monotonic()
        assert "STOPPED with all records" in self.operator.follow("7. Cut over")
        self._figure("stop_command", time.monotonic() - began)
        assert_same(before, self.shop.order("describe", "ottla.properties"))
        kinds = {"topic", "setting", "quota", "offset", *(["acl"] if self.is_secured else [])}
        assert {line.split()[0] for line in before} == kinds and "setting totals retention.ms=-1" in before, before
        for line in self.shop.order("start", "shop-ottla.properties", self.folder / state):
            client, pause_ms = line.split()
            self._figure(f"pause_of_{client}", int(pause_ms) / 1000)
        self.shop.order("work")
        self.operator.follow("8. Start the clients, and compare")

    def audit(self, login: str) -> None:
        """Every record is where it was acknowledged, and the group and Streams have processed it once."""
        (records,) = self.shop.order("audit", login)
        self.report.figure(f"{self.folder.name}_records", records, "records")

    def write_late(self) -> None:
        """A producer that was forgotten meets the fence. Without the fence, its record raises the alarm."""
        if self.is_secured:
            code, said = self.operator.attempt(STRAGGLER)
            assert code == 1 and "AUTHORIZATION_FAILED" in said, said
            self.operator.follow("Roll back to the original cluster")
        until("a late record", lambda: self.operator.attempt(STRAGGLER)[0] == 0)
        describe = printed("8. Start the clients, and compare").splitlines()[-1]
        until("the alarm", lambda: "reached the source after the cutover" in self.operator.attempt(describe)[1])
        assert self.operator.attempt(describe)[0] == 1

    def _is_lag_small(self) -> bool:
        (mirror,) = json.loads(self.operator.must(f"ottla cluster-mirrors --describe --json {AS_ADMIN}"))["mirrors"]
        lags = [(one["progress"] or {}).get("lag") for topic in mirror["topics"] for one in topic["partitions"]]
        return all(lag is not None and lag < 50 for lag in lags)

    def _figure(self, name: str, seconds: float) -> None:
        self.report.figure(f"{self.folder.name}_{name}", round(seconds, 1), "s")


def assert_same(before: list[str], after: list[str]) -> None:
    assert before == after, f"only before: {set(before) - set(after)}; only after: {set(after) - set(before)}"


@contextmanager
def moved(report: Report, kafka: KafkaCluster, ottla: Cluster, state: str) -> Iterator[Move]:
    """Starts both clusters and goes through the runbook. The block begins when the clients work with Ottla."""
    operator, is_secured = Operator(kafka.node(1).work.parent), bool(kafka.secured_ports)
    source = kafka.secured_bootstrap or kafka.bootstrap
    logins = {"kafka": (source, "admin"), "mirror": (source, "mirror"), "shop-kafka": (source, "shop"),
              "ottla": (ottla.bootstrap, "admin"), "shop-ottla": (ottla.bootstrap, "shop")}
    for name, (bootstrap, user) in logins.items():
        operator.write_login(name, bootstrap, user if is_secured else None)
    with kafka:
        for user in ("admin", "shop") if is_secured else ():
            operator.must(f"ottla users create {user} --password-file {user}.password "
                          f"--bootstrap-server {kafka.bootstrap}")
        with ottla, opened(operator.folder) as shop:
            move = Move(operator, shop, report, is_secured)
            move.copy()
            move.cut_over(state)
            yield move
    assert not any(node.panics for node in ottla.nodes), "a node of Ottla has panicked"


def test_from_kafka_2_8(work: Path, report: Report) -> None:
    """With ZooKeeper. Streams loses its state directory, and restores its store from the copy of the changelog."""
    kafka, ottla = KafkaCluster(work / "kafka", "2.8.2", settings=FOR_EVER), Cluster(work / "ottla", 1, ONE_NODE)
    with moved(report, kafka, ottla, state="new-state") as move:
        move.write_late()
        move.operator.follow("9. Delete the mirror")
        move.audit("shop-ottla.properties")


def test_from_kafka_3_9_secured(work: Path, report: Report) -> None:
    """Three brokers to three nodes, all with TLS, SCRAM and ACLs. The mirror has only the rights of the page."""
    stores = Stores(work / "stores")
    shutil.copy(stores.folder / "ca.pem", work)
    secured = {
        **stores.settings(),
        "sasl.enabled.mechanisms": SCRAM,
        f"listener.name.sasl_ssl.{SCRAM.lower()}.sasl.jaas.config":
            "org.apache.kafka.common.security.scram.ScramLoginModule required "
            f'username="admin" password="{password("admin")}";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    }
    kafka = KafkaCluster(work / "kafka", "3.9.1", 3, secured="SASL_SSL",
                         settings={**secured, **FOR_EVER, "super.users": "User:admin;User:ANONYMOUS"})
    ottla = Cluster(work / "ottla", 3, {
        **secured,
        **PATIENT,
        "super.users": f"User:admin;User:{NODE}",
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:SSL",
        "listener.name.controller.ssl.client.auth": "required",
        "inter.broker.listener.name": "SASL_SSL",
        "sasl.mechanism.inter.broker.protocol": SCRAM,
    })
    for node in ottla.nodes:
        node.client_listeners = f"SASL_SSL://{node.bootstrap}"
        ottla.format(node, "--add-scram", f"{SCRAM}=[name=admin,password={password('admin')}]")
    with moved(report, kafka, ottla, state="state") as move:
        move.write_late()
        move.operator.follow("9. Delete the mirror")
        move.audit("shop-ottla.properties")


def test_from_kafka_4_4_and_back(work: Path, report: Report) -> None:
    """The clients move twice: by the mirror to Ottla, and by an export to Kafka again."""
    kafka, ottla = KafkaCluster(work / "kafka", "4.4.0", settings=FOR_EVER), Cluster(work / "ottla", 1, ONE_NODE)
    node, back = kafka.node(1), work / "back"
    with moved(report, kafka, ottla, state="state") as move:
        move.shop.order("stop")
        before = move.shop.order("describe", "ottla.properties")
        node.kill()
        ottla.stop()
        move.operator.follow("Migrating back to Kafka", {
            "/var/lib/ottla": ottla.node(1).data,
            "server.properties": node.data / "server.properties",
            "/var/lib/kafka-again": back,
        })
        node.settings["log.dirs"] = str(back)
        node.env["KAFKA_CLUSTER_ID"] = CLUSTER_ID
        node.start()
        assert_same(before, move.shop.order("describe", "kafka.properties"))
        move.shop.order("start", "shop-kafka.properties", work / "state")
        move.shop.order("work")
        move.audit("shop-kafka.properties")


def test_import_as_tested() -> None:
    """The commands of the import are those that the suite `import` runs."""
    tested = PAGE.with_name("import-export.md").read_text().splitlines()
    untested = [line for line in printed("Import the directories").splitlines() if line not in tested]
    assert not untested, untested
