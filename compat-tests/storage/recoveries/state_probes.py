"""For each row of the manual's table of state, a way to create that state and a way to find it again."""

import itertools
import json
import re
from collections.abc import Callable
from dataclasses import dataclass

from recovery_nodes import DAY_MS, TIERED, SingleNode, call, create, online, setting, shown, values, write

from harness.cli import combined_output
from harness.raw_client import RawClient
from harness.waiting import until

RETENTION_MS = str(400 * DAY_MS)
RECORDS = ["value-0", "value-1", "value-2"]
SERIALS = itertools.count()


@dataclass(frozen=True)
class Probe:
    put: Callable[[SingleNode], object]
    has: Callable[[SingleNode], bool]


def has_tier(node: SingleNode) -> bool:
    return "ottla.tier.url" in node.settings


def topic(node: SingleNode, name: str, **settings: str) -> None:
    """A topic with three records, which is tiered if the node has a tier."""
    own = {key.replace("_", "."): value for key, value in settings.items()}
    create(node, name, {**(TIERED if has_tier(node) else {}), **own}, "--if-not-exists")
    write(node, name)


def put_topics(node: SingleNode) -> None:
    topic(node, "main", max_message_bytes="123456")
    for name, settings in (("local", {}), ("compacted", {"cleanup.policy": "compact"})):
        create(node, name, settings)
        write(node, name)


def put_retention(node: SingleNode) -> None:
    """The default is in the configuration only while the node runs this time."""
    assert node.stop() == 0
    node.settings["log.retention.ms"] = RETENTION_MS
    node.start()
    del node.settings["log.retention.ms"]


def put_role(node: SingleNode) -> None:
    online(node, "acls", "add", "--principal", "Role:interns", "--deny", "--operation", "read", "--topic", "main")
    online(node, "roles", "assign", "interns", "carol")


def has_role(node: SingleNode) -> bool:
    return node.target.kind == "ottla" and "interns" in shown(node, "users", "describe", "carol")


def as_admin(node: SingleNode, api: str, **fields: object) -> object:
    with RawClient(node.address("SASL")) as client:
        return client.authenticate("admin", "pw").call(api, 1, **fields)


def has_schema(node: SingleNode) -> bool:
    if node.target.kind == "kafka":
        return "payment" in "".join(values(node, "_schemas"))
    return "payment" in str(node.registry.get("/subjects/main-value/versions/1").json)


def put_transactional_id(node: SingleNode) -> None:
    def init() -> bool:
        call(node, "FindCoordinator", 1, key="the-producer", key_type=1)
        return not call(node, "InitProducerId", 1, transactional_id="the-producer", transaction_timeout_ms=60_000)[
            "error_code"]

    until("a transactional ID", init)


def has_transactional_id(node: SingleNode) -> bool:
    listing = until("the coordinator", lambda: call(node, "ListTransactions", 0, state_filters=[],
                                                    producer_id_filters=[]), lambda it: not it["error_code"])
    return any("the-producer" in it["transactional_id"] for it in listing["transaction_states"])


def put_erasure(node: SingleNode) -> None:
    topic(node, "erased")
    erase(node, "erased")


def erase(node: SingleNode, name: str) -> int:
    receipt = node.work / "receipt.json"
    online(node, "erase", "--topic", name, "--key", "nobody", "--yes", "--receipt", receipt)
    return int(json.loads(receipt.read_text())["order"]["id"])


def has_offset(node: SingleNode) -> bool:
    def fetch() -> list[int]:
        call(node, "FindCoordinator", 0, key="readers")
        found = call(node, "OffsetFetch", 2, group_id="readers", topics=[{"name": "main", "partition_indexes": [0]}])
        return [] if found["error_code"] else [found["topics"][0]["partitions"][0]["committed_offset"]]

    return until("the coordinator", fetch) == [2]


def put_share_progress(node: SingleNode) -> None:
    topics = [{"topic_name": "main", "partitions": [{"partition_index": 0, "start_offset": 2}]}]

    def alter() -> bool:
        call(node, "AlterShareGroupOffsets", 0, group_id="workers", topics=topics)
        return has_share_progress(node)

    until("the share group has an offset", alter)


def has_share_progress(node: SingleNode) -> bool:
    def describe() -> list[int]:
        call(node, "FindCoordinator", 0, key="workers")
        wanted = [{"group_id": "workers", "topics": [{"topic_name": "main", "partitions": [0]}]}]
        (group,) = call(node, "DescribeShareGroupOffsets", 0, groups=wanted)["groups"]
        return [it["start_offset"] for topic in group["topics"] for it in topic["partitions"]
                if it["error_code"] not in (14, 15, 16)]

    return until("the coordinator", describe) == [2]


def put_delayed(node: SingleNode) -> None:
    create(node, "later", {"ottla.delay.target": "local"})
    online(node, "produce", "later", "--delay", "1h", given="reminder\n")


def put_mirror(node: SingleNode) -> None:
    source = SingleNode(node.work / "source", tier=False)
    with source:
        (node.work / "mirror.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")
        online(node, "cluster-mirrors", "--create", "--mirror", "elsewhere", "--mirror-config",
               node.work / "mirror.properties")


def note_cluster(node: SingleNode) -> None:
    (node.work.parent / "cluster").write_text(cluster_of(node))


def cluster_of(node: SingleNode) -> str:
    features = combined_output("kafka-features", "--bootstrap-server", node.bootstrap, "describe")
    levels = re.findall(r"metadata.version.*FinalizedVersionLevel: (\S+)", features)
    assert levels
    return f"{online(node, 'cluster-id')} {levels}"


def next_schema_id(node: SingleNode) -> int:
    if node.target.kind == "kafka":
        # A registry continues after the highest ID in its topic.
        return 1 + max(int(json.loads(line).get("id", 0)) for line in values(node, "_schemas"))
    return node.register("counter", f"field{next(SERIALS)}")


def next_producer_id(node: SingleNode) -> int:
    response = until("a producer ID", lambda: call(node, "InitProducerId", 1, transactional_id=None,
                                                   transaction_timeout_ms=60_000), lambda it: not it["error_code"])
    return int(response["producer_id"])


def config(entity: str, key: str, value: str) -> Probe:
    return Probe(lambda node: online(node, "configs", "set", *entity.split(), f"{key}={value}"),
                 lambda node: value in shown(node, "configs", *entity.split(), "--changed", "--json"))


# In the order in which the state is created.
PROBES = {
    "cluster ID and feature levels": Probe(
        note_cluster, lambda node: cluster_of(node) == (node.work.parent / "cluster").read_text()),
    "default retention of tiered topics": Probe(
        put_retention, lambda node: setting(node, "main", "retention.ms") == RETENTION_MS),
    "topics and their settings": Probe(put_topics, lambda node: setting(node, "main", "max.message.bytes") == "123456"),
    "records": Probe(lambda _: None, lambda node: values(node, "main") == RECORDS),
    "dynamic broker settings": config("--cluster", "max.connections", "54321"),
    "topic policies": Probe(
        lambda node: online(node, "policies", "create", "small", "--topics", "small.*", "--partitions", "..8"),
        lambda node: "small" in shown(node, "policies", "list")),
    "consumer group offsets": Probe(
        lambda node: online(node, "groups", "seek", "readers", "--topic", "main", "--to", "2", "--yes"), has_offset),
    "group settings": config("--group readers", "consumer.session.timeout.ms", "54321"),
    "SCRAM users": Probe(lambda node: online(node, "users", "set", "carol", "--password", "secret"),
                         lambda node: node.can_log_in("carol", "secret")),
    "ACLs": Probe(
        lambda node: online(node, "acls", "add", "--principal", "User:dave", "--operation", "read", "--topic", "main"),
        lambda node: "User:dave" in online(node, "acls", "list")),
    "roles": Probe(put_role, has_role),
    "delegation tokens": Probe(
        lambda node: as_admin(node, "CreateDelegationToken", renewers=[], max_lifetime_ms=-1),
        lambda node: "token_id" in str(as_admin(node, "DescribeDelegationToken", owners=None))),
    "quotas": config("--user dave", "producer_byte_rate", "7654321"),
    "schemas": Probe(lambda node: node.register("main-value", "payment"), has_schema),
    "transactional IDs": Probe(put_transactional_id, has_transactional_id),
    "erasure jobs": Probe(put_erasure, lambda node: "erased" in shown(node, "erase", "--list")),
    "encryption keys": Probe(
        lambda node: topic(node, "secret", ottla_encrypt="true"),
        lambda node: setting(node, "secret", "ottla.encrypt") == "true" and values(node, "secret") == RECORDS),
    "share group progress": Probe(put_share_progress, has_share_progress),
    "pending delayed deliveries": Probe(
        put_delayed,
        lambda node: setting(node, "later", "ottla.delay.target") == "local" and values(node, "later") == ["reminder"]),
    "mirror definitions": Probe(put_mirror, lambda node: "elsewhere" in shown(node, "cluster-mirrors", "--list")),
}

# For the cells that say "except": true if the cluster has that part, and true if it has the rest.
EXCEPTIONS: dict[str, Callable[[SingleNode], tuple[bool, bool]]] = {
    "untiered topics": lambda node: (setting(node, "local", "retention.ms") is not None, True),
    "records of untiered topics": lambda node: (bool(values(node, "local") or values(node, "compacted")), True),
    "records of topics that are neither tiered nor compacted":
        lambda node: (bool(values(node, "local")), values(node, "compacted") == RECORDS),
}

# Each takes the next value of a counter.
COUNTERS: dict[str, Callable[[SingleNode], int]] = {
    "schema IDs": next_schema_id,
    "producer IDs": next_producer_id,
    "job IDs": lambda node: erase(node, "erased"),
}
