"""Admin requests sent to one chosen node. A client library would pick the node itself, or lacks the request."""

import uuid
from typing import Any

from harness.cluster import CLUSTER_ID
from harness.raw_client import RawClient

TIMEOUT_MS = 60_000
TOPIC, BROKER = 2, 4
UPGRADE, UNSAFE_DOWNGRADE = 1, 3


class Rejected(Exception):
    """A request or command failed; carries the error message."""


def create_topic(address: str, topic: str, replicas: int | list[int], settings: dict[str, str], count: int) -> None:
    """Creates `count` partitions. `replicas` is a replication factor, or the brokers of every partition."""
    wanted: dict[str, Any] = {"name": topic, "num_partitions": count, "replication_factor": replicas, "assignments": [],
                              "configs": [{"name": name, "value": value} for name, value in settings.items()]}
    if isinstance(replicas, list):
        wanted.update(num_partitions=-1, replication_factor=-1,
                      assignments=[{"partition_index": index, "broker_ids": replicas} for index in range(count)])
    _change(address, "CreateTopics", 2, "topics", topics=[wanted])


def create_partitions(address: str, topic: str, total: int, replicas: list[int] | None = None) -> None:
    """Raises the partition count. `replicas` assigns a single new partition."""
    wanted = {"name": topic, "count": total, "assignments": [{"broker_ids": replicas}] if replicas else None}
    _change(address, "CreatePartitions", 1, "results", topics=[wanted])


def alter_topic(address: str, topic: str, settings: dict[str, str]) -> None:
    _alter(address, TOPIC, topic, settings)


def alter_cluster(address: str, settings: dict[str, str]) -> None:
    """Sets defaults of all brokers."""
    _alter(address, BROKER, "", settings)


def own_settings(address: str, topic: str) -> dict[str, str]:
    """The settings that are stored with the topic, without inherited ones."""
    resource = {"resource_type": TOPIC, "resource_name": topic, "configuration_keys": None}
    (result,) = RawClient(address).call("DescribeConfigs", 1, resources=[resource], include_synonyms=False)["results"]
    return {config["name"]: config["value"] for config in result["configs"] if config["config_source"] == 1}


def partitions(address: str) -> dict[str, list[dict[str, Any]]]:
    """The partitions of every topic, as in a Metadata response."""
    response = RawClient(address).call("Metadata", 5, topics=None, allow_auto_topic_creation=False)
    return {topic["name"]: topic["partitions"] for topic in response["topics"]}


def reassign(address: str, topic: str, replicas: list[int], partition: int = 0) -> None:
    """Starts a reassignment of one partition."""
    response = RawClient(address).reassign(topic, {partition: replicas}, TIMEOUT_MS)
    _check(response)
    _check(response["responses"][0]["partitions"][0])


def update_feature(address: str, feature: str, level: int, kind: int) -> None:
    """Sends what `kafka-features upgrade` and `downgrade` send."""
    updates = [{"feature": feature, "max_version_level": level, "upgrade_type": kind}]
    client = RawClient(address)
    _check(client.call("UpdateFeatures", 2, timeout_ms=TIMEOUT_MS, feature_updates=updates, validate_only=False))


def register_old_broker(controller: str, number: int, port: int) -> None:
    """Registers a broker that declares Kafka's features but not `ottla.version`, as version 0.1 does."""
    names = ("metadata", "kraft", "group", "transaction", "share", "streams", "eligible.leader.replicas")
    features = [{"name": f"{name}.version", "min_supported_version": 0, "max_supported_version": 99} for name in names]
    listener = {"name": "PLAINTEXT", "host": "127.0.0.1", "port": port, "security_protocol": 0}
    _check(RawClient(controller).call(
        "BrokerRegistration", 2, broker_id=number, cluster_id=CLUSTER_ID, incarnation_id=uuid.uuid4().bytes,
        listeners=[listener], features=features, rack=None, is_migrating_zk_broker=False,
        log_dirs=[uuid.uuid4().bytes]))


def _alter(address: str, kind: int, resource: str, settings: dict[str, str]) -> None:
    configs = [{"name": name, "config_operation": 0, "value": value} for name, value in settings.items()]
    resources = [{"resource_type": kind, "resource_name": resource, "configs": configs}]
    _change(address, "IncrementalAlterConfigs", 0, "responses", resources=resources)


def _change(address: str, api: str, version: int, results: str, **fields: Any) -> None:
    (result,) = RawClient(address).call(api, version, timeout_ms=TIMEOUT_MS, validate_only=False, **fields)[results]
    _check(result)


def _check(result: dict[str, Any]) -> None:
    if result["error_code"]:
        raise Rejected(f"error {result['error_code']}: {result.get('error_message')}")
