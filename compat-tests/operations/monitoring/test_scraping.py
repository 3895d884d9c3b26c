"""Prometheus scrapes three nodes: the dashboard has data, sums are the truth, and alerts are silent until a fault."""

import socket
import ssl
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import load, tiered
from harness.cluster import Cluster
from harness.stores import Stores, must, run
from harness.waiting import LIMIT_S, until
from loads import back_up
from nodes import await_healthy, controller, expect, page
from test_refusals import with_certificates
from server import Prometheus, program

PARTITIONS, RECORDS, COMMITTED = 6, 100, 40
ORDERS = '{topic="orders"}'
# What holds whichever nodes run.
TRUTH = {
    f"sum(kafka_topic_partitions{ORDERS})": PARTITIONS,
    f"count(kafka_topic_partition_leader{ORDERS})": PARTITIONS,
    f"sum(kafka_topic_partition_replicas{ORDERS})": 3 * PARTITIONS,
    f"sum(kafka_cluster_partition_replicascount{ORDERS})": 3 * PARTITIONS,
    f"sum(kafka_topic_partition_current_offset{ORDERS})": PARTITIONS * RECORDS,
    f"count(kafka_topic_partition_oldest_offset{ORDERS})": PARTITIONS,
    f"sum(kafka_consumergroup_current_offset{ORDERS})": PARTITIONS * COMMITTED,
    f"sum(kafka_consumergroup_current_offset_sum{ORDERS})": PARTITIONS * COMMITTED,
    f"sum(kafka_consumergroup_lag{ORDERS})": PARTITIONS * (RECORDS - COMMITTED),
    f"sum(kafka_consumergroup_lag_sum{ORDERS})": PARTITIONS * (RECORDS - COMMITTED),
    "sum(kafka_controller_kafkacontroller_activecontrollercount)": 1,
    # With `busy` and the offsets of groups.
    "sum(kafka_controller_kafkacontroller_globaltopiccount)": 3,
    "sum(kafka_controller_kafkacontroller_globalpartitioncount)": PARTITIONS + 3 + 6,
    "sum(kafka_server_replicamanager_leadercount)": PARTITIONS + 3 + 6,
    "sum(kafka_server_raftmetrics_number_of_voters)": 3,
    'count(kafka_server_raftmetrics_current_state{current_state="leader"})': 1,
}


def test_prometheus(work: Path) -> None:
    """One cluster with certificates, first healthy and then without its active controller."""
    program("prometheus")
    stores = Stores(work / "stores")
    stores.issue(days=25)  # it ends before its authority, which is part of its chain
    # Leaders must stay where they are, also on a busy machine.
    steady = {"broker.session.timeout.ms": "9000", "replica.lag.time.max.ms": "30000"}
    cluster = Cluster(work, settings={**with_certificates(stores), **steady, **tiered.tier_settings(work)})
    with Prometheus(work, {"ottla": cluster.nodes}) as server, cluster:
        ledger = use(cluster)
        await_healthy(cluster.nodes)
        server.await_scrapes()
        sums(server, 3)
        server.await_value(f"sum(kafka_server_brokertopicmetrics_messagesin_total{ORDERS})", PARTITIONS * RECORDS)
        errors(server, cluster)
        expect("a backup", back_up(cluster.node(1), work / "backup")[0] == 0, "it failed")
        dashboard(server)
        ledger.stop()
        certificates(server, stores)
        until("no alert is pending or firing", lambda: summaries(server), lambda active: not active)
        rules = server.get("rules")["groups"][0]["rules"]
        expect("every rule was evaluated", all(rule["health"] == "ok" for rule in rules), rules)
        # Its other remarks are about Kafka's names.
        said = run(program("promtool"), "check", "metrics", text=page(controller(cluster), "/metrics")[1])[1]
        expect("promtool reads the page", "error while linting" not in said, said)
        dead = controller(cluster)
        dead.kill()
        sums(server, 2)
        pending = {f"Node 127.0.0.1:{dead.second_port} is not responding", f"Voter {dead.number} is not responding",
                   f"Broker {dead.number} is fenced", f"Replicas on broker {dead.number} are out of sync"}
        until("the alerts of a dead node name it", lambda: summaries(server), lambda active: active == pending)


def summaries(server: Prometheus) -> set[str]:
    """The pending and firing alerts, except those that the machine's disk and the single backup cause."""
    return {one["annotations"]["summary"] for one in server.get("alerts")["alerts"]
            if not one["labels"]["alertname"].startswith(("OttlaDiskFillsUp", "OttlaBackupMissing"))}


def use(cluster: Cluster) -> load.Ledger:
    """Writes a known number of records and commits some; returns a producer that goes on in another topic."""
    load.create_topic(cluster.bootstrap, "orders", PARTITIONS, replicas=3)
    load.create_topic(cluster.bootstrap, "busy", 3, {"max.message.bytes": "100000", **tiered.TIERED}, replicas=3)
    await_healthy(cluster.nodes)
    load.fill(cluster.bootstrap, "orders", PARTITIONS, PARTITIONS * RECORDS * 100, 100)
    offsets = [TopicPartition("orders", index, COMMITTED) for index in range(PARTITIONS)]
    load.commit_offsets(load.admin(cluster.bootstrap), "billing", offsets)
    ledger = load.Ledger(cluster.bootstrap, "busy", 3, 100, {"batch.size": 10000}, pause_s=0.05)
    ledger.start()
    return ledger


def sums(server: Prometheus, brokers: int) -> None:
    """Sums over all nodes are the truth while so many brokers run."""
    for query, value in {
        "sum(kafka_brokers)": brokers, "sum(kafka_broker_info)": brokers,
        "sum(kafka_controller_kafkacontroller_fencedbrokercount)": 3 - brokers,
        f"sum(kafka_topic_partition_in_sync_replica{ORDERS})": brokers * PARTITIONS,
        f"sum(kafka_cluster_partition_insyncreplicascount{ORDERS})": brokers * PARTITIONS,
        f"sum(kafka_topic_partition_under_replicated_partition{ORDERS})": (3 - brokers) * PARTITIONS,
        f"sum(kafka_topic_partition_leader_is_preferred{ORDERS})": brokers * PARTITIONS // 3,
        "sum(ottla_may_stop)": 3 if brokers == 3 else 0, **TRUTH,
    }.items():
        server.await_value(query, value)


def errors(server: Prometheus, cluster: Cluster) -> None:
    """Errors of partitions, and of a forwarded request, are counted once; so is a failed handshake."""
    counted = 'sum(kafka_network_requestmetrics_errors_total{{request="{}",error="{}"}})'.format
    for acks in ("all", "0"):
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "acks": acks, "log_level": 0})
        producer.produce("busy", bytes(200_000), partition=0)
        producer.flush(LIMIT_S)
    server.await_value(counted("Produce", "MESSAGE_TOO_LARGE"), 2)
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "far", "auto.offset.reset": "error",
                         "enable.auto.commit": False})
    consumer.assign([TopicPartition("orders", 0, 10 * RECORDS)])
    expect("the offset is refused", consumer.poll(LIMIT_S).error(), "a record")
    consumer.close()
    server.await_value(counted("Fetch", "OFFSET_OUT_OF_RANGE"), 1)
    for node in cluster.nodes:
        run(cluster.target.program, "topics", "--bootstrap-server", node.bootstrap, "--create", "--topic", "orders")
    server.await_value(counted("CreateTopics", "TOPIC_ALREADY_EXISTS"), 3)
    failed = "sum(kafka_server_socket_server_metrics_failed_authentication_total)"
    (before,) = server.values(failed)
    with socket.create_connection(("127.0.0.1", cluster.node(1).controller_port)) as plain:
        plain.sendall(b"no TLS")
        server.await_value(f"{failed} > bool {before}", 1)
    server.await_value('sum(ottla_request_duration_seconds_count{request="CreateTopics"}) > bool 4', 1)
    server.await_value('count(ottla_disk_sync_duration_seconds_bucket{le="+Inf"} > 0)', 3)


def dashboard(server: Prometheus) -> None:
    """Every query of the dashboard returns a number. The test of incidents has a queue for the other panels."""
    expect("the choice of clusters", server.get("label/job/values", **{"match[]": "ottla_build_info"}) == ["ottla"], "")
    server.check_panels("ottla", lambda section: not section.startswith("Queues"))


def certificates(server: Prometheus, stores: Stores) -> None:
    """The time of expiry is that of the certificate, also after a renewal."""
    def end(name: str) -> int:
        said = must("openssl", "x509", "-noout", "-enddate", "-in", stores.folder / name)
        return ssl.cert_time_to_seconds(said.strip().removeprefix("notAfter="))

    nodes_with = 'count(ottla_certificate_expiry_timestamp_seconds{{listener="CONTROLLER",store="{}"}} == {})'.format
    server.await_value(nodes_with("key", end("new.pem")), 3)
    server.await_value(nodes_with("trust", end("ca.pem")), 3)
    stores.issue(days=20)
    server.await_value(nodes_with("key", end("new.pem")), 3)
