"""Admin requests sent to one chosen node. A client library would pick the node itself, or lacks the request."""

import socket
import struct
import uuid
from typing import Any

from harness.cluster import CLUSTER_ID
from harness.speaker import Speaker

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
    (result,) = Speaker(address).call("DescribeConfigs", 1, resources=[resource], include_synonyms=False)["results"]
    return {config["name"]: config["value"] for config in result["configs"] if config["config_source"] == 1}


def partitions(address: str) -> dict[str, list[dict[str, Any]]]:
    """The partitions of every topic, as in a Metadata response."""
    response = Speaker(address).call("Metadata", 5, topics=None, allow_auto_topic_creation=False)
    return {topic["name"]: topic["partitions"] for topic in response["topics"]}


def reassign(address: str, topic: str, replicas: list[int], partition: int = 0) -> None:
    """Starts a reassignment of one partition."""
    assignment = struct.pack(f">BiB{len(replicas)}i3x", 2, partition, len(replicas) + 1, *replicas)
    response = _call(address, 45, 0, struct.pack(">iB", TIMEOUT_MS, 2) + _text(topic) + assignment)
    # The partition's own error follows the topic name, the partition count and the partition index.
    _check(response.split(_text(topic), 1)[1][5:])


def update_feature(address: str, feature: str, level: int, kind: int) -> None:
    """Sends what `kafka-features upgrade` and `downgrade` send."""
    _call(address, 57, 2, struct.pack(">iB", TIMEOUT_MS, 2) + _text(feature) + struct.pack(">hb3x", level, kind))


def register_old_broker(controller: str, number: int, port: int) -> None:
    """Registers a broker that declares Kafka's features but not `ottla.version`, as version 0.1 does."""
    names = ("metadata", "kraft", "group", "transaction", "share", "streams", "eligible.leader.replicas")
    features = b"".join(_text(f"{name}.version") + struct.pack(">hhx", 0, 99) for name in names)
    listener = _text("PLAINTEXT") + _text("127.0.0.1") + struct.pack(">Hhx", port, 0)
    identity = struct.pack(">i", number) + _text(CLUSTER_ID) + uuid.uuid4().bytes
    # No rack, no migration from ZooKeeper, one log directory.
    rest = b"\0\0\2" + uuid.uuid4().bytes + b"\0"
    _call(controller, 62, 2, identity + b"\2" + listener + bytes([len(names) + 1]) + features + rest)


def _alter(address: str, kind: int, resource: str, settings: dict[str, str]) -> None:
    configs = [{"name": name, "config_operation": 0, "value": value} for name, value in settings.items()]
    resources = [{"resource_type": kind, "resource_name": resource, "configs": configs}]
    _change(address, "IncrementalAlterConfigs", 0, "responses", resources=resources)


def _change(address: str, api: str, version: int, results: str, **fields: Any) -> None:
    (result,) = Speaker(address).call(api, version, timeout_ms=TIMEOUT_MS, validate_only=False, **fields)[results]
    if result["error_code"]:
        raise Rejected(f"error {result['error_code']}: {result['error_message']}")


def _call(address: str, key: int, version: int, body: bytes) -> bytes:
    """Sends a request of a flexible version. Returns the response from its top-level error code on."""
    host, port = address.split(":")
    request = struct.pack(">hhihx", key, version, 1, 0) + body
    with socket.create_connection((host, int(port)), TIMEOUT_MS / 1000) as link, link.makefile("rb") as stream:
        link.sendall(struct.pack(">i", len(request)) + request)
        response = stream.read(struct.unpack(">i", stream.read(4))[0])[9:]
    _check(response)
    return response


def _check(error: bytes) -> None:
    if code := struct.unpack_from(">h", error)[0]:
        raise Rejected(f"error {code}: {error[2:].decode('ascii', errors='ignore')}")


def _text(text: str) -> bytes:
    return bytes([len(text) + 1]) + text.encode()
