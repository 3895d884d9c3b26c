"""Every version that Kafka 4 has dropped: the same requests go to Ottla and to Kafka 3.9, and the answers are compared.

Each goes out once from a super user and once from a user without rights. Ottla's broker is no controller, so it
forwards what a controller decides.
"""

from pathlib import Path
from typing import Any

from harness.broker import free_ports
from harness.cluster import Cluster
from harness.old_kafka import KafkaCluster
from harness.raw_client import RawClient, schemas
from harness.waiting import until

SETTING = "ottla.old.request.versions.enable"
SECURED = {
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config":
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=p user_nobody=p;",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "delegation.token.secret.key": "a key for this test",
    "offsets.topic.replication.factor": "1",
    "min.insync.replicas": "1",
}
# These differ between any two brokers. Only whether they have a value is compared.
OWN = {"log_dir", "token_id", "hmac", "issue_timestamp_ms", "expiry_timestamp_ms", "max_timestamp_ms",
       "issue_timestamp", "expiry_timestamp", "max_timestamp", "partition_size"}
FETCH = 1
TOPIC, ANY, READ, ALLOW, PREFIXED = 2, 1, 3, 3, 4


def comparable(value: Any, name: str = "") -> Any:
    """An answer without what is a broker's own: the order of lists, the words of errors, and the fields `OWN`."""
    if isinstance(value, dict):
        return {key: comparable(field, key) for key, field in value.items() if key != "error_message"}
    if isinstance(value, list):
        return sorted((comparable(element) for element in value), key=repr)
    return value not in (None, "", b"", 0, -1) if name in OWN else value


class Conversation:
    """The answers of one broker to the requests of this file."""

    def __init__(self, address: str) -> None:
        self.admin, self.nobody = (RawClient(address).authenticate(user, "p") for user in ("admin", "nobody"))
        self.answers: list[tuple[str, int, str, Any]] = []
        self.admin.create_topic("orders")
        until("the topic", lambda: self.admin.end_offset("orders") == 0)
        until("the coordinator", lambda: not self.admin.committed("g", "orders")["error_code"])
        for part in (self.partitions, self.offsets, self.topics, self.acls, self.disks, self.tokens):
            part()

    def ask(self, api: str, version: int, /, **fields: Any) -> Any:
        """Keeps the answers to both users. Returns that to the super user."""
        for user, client in (("nobody", self.nobody), ("admin", self.admin)):
            answer = client.call(api, version, **fields)
            self.answers.append((api, version, user, comparable(answer)))
        return answer

    def partitions(self) -> None:
        """A marker takes offset 0, so that start and end differ."""
        topics = [{"name": "orders", "partition_indexes": [0, 9]}]
        self.ask("WriteTxnMarkers", 0, markers=[{"producer_id": 5, "producer_epoch": 0, "transaction_result": False,
                                                 "topics": topics, "coordinator_epoch": 0}])
        for timestamp in (-2, -1, 2 ** 62):
            partitions = [{"partition_index": index, "timestamp": timestamp, "max_num_offsets": 1} for index in (0, 9)]
            self.ask("ListOffsets", 0, replica_id=-1, topics=[{"name": "orders", "partitions": partitions}])
        for version in (0, 1):
            partitions = [{"partition": index, "leader_epoch": 0} for index in (0, 9)]
            self.ask("OffsetForLeaderEpoch", version, topics=[{"topic": "orders", "partitions": partitions}])

    def offsets(self) -> None:
        """Only the commit in version 1 from outside the group is stored."""
        for version, generation, member, offset in ((1, -1, "", 1), (1, 4, "stranger", 2), (0, -1, "", 3)):
            partitions = [{"partition_index": index, "committed_offset": offset, "commit_timestamp": -1,
                           "committed_metadata": "note"} for index in (0, 9)]
            self.ask("OffsetCommit", version, group_id="g", generation_id_or_member_epoch=generation, member_id=member,
                     topics=[{"name": "orders", "partitions": partitions}])
        for version in (0, 2):
            self.ask("OffsetFetch", version, group_id="g", topics=[{"name": "orders", "partition_indexes": [0]}])

    def topics(self) -> None:
        """Topics are created, only validated, described and deleted."""
        for version, name, only in ((0, "first", False), (1, "second", False), (1, "never", True)):
            wanted = [{"name": topic, "num_partitions": 1, "replication_factor": 1, "assignments": [],
                       "configs": [{"name": "retention.ms", "value": "5000"}]} for topic in (name, "orders")]
            self.ask("CreateTopics", version, topics=wanted, timeout_ms=30_000, validate_only=only)
        until("the topic", lambda: self.admin.end_offset("first") == 0)
        self.ask("DescribeConfigs", 0, resources=[
            {"resource_type": TOPIC, "resource_name": name, "configuration_keys": ["retention.ms", "cleanup.policy"]}
            for name in ("first", "never")])
        self.ask("DeleteTopics", 0, topic_names=["first", "second", "never"], timeout_ms=30_000)

    def acls(self) -> None:
        """Version 0 makes, sees and deletes literal ACLs only."""
        rule = {"resource_type": TOPIC, "principal": "User:x", "host": "*", "operation": READ, "permission_type": ALLOW}
        every = {"resource_type_filter": ANY, "resource_name_filter": None, "pattern_type_filter": ANY,
                 "principal_filter": None, "host_filter": None, "operation": ANY, "permission_type": ANY}

        def wait_for(count: int) -> None:
            until("the ACLs", lambda: len(self.admin.call("DescribeAcls", 1, **every)["resources"]) == count)

        self.ask("CreateAcls", 1, creations=[{**rule, "resource_name": "pre", "resource_pattern_type": PREFIXED}])
        self.ask("CreateAcls", 0, creations=[{**rule, "resource_name": "orders"}])
        wait_for(2)
        self.ask("DescribeAcls", 1, **every)
        self.ask("DescribeAcls", 0, **every)
        self.ask("DeleteAcls", 0, filters=[every])
        wait_for(1)
        self.ask("DescribeAcls", 1, **every)

    def disks(self) -> None:
        """A replica is sent to where it is, and to a directory that there is not."""
        here = self.ask("DescribeLogDirs", 0, topics=[{"topic": "orders", "partitions": [0]}])["results"][0]["log_dir"]
        for path in (here, f"{here}-not"):
            self.ask("AlterReplicaLogDirs", 0, dirs=[{"path": path, "topics": [{"name": "orders", "partitions": [0]}]}])

    def tokens(self) -> None:
        """The life of a token."""
        hmac = self.ask("CreateDelegationToken", 0, renewers=[], max_lifetime_ms=-1)["hmac"]
        until("the tokens", lambda: len(self.admin.call("DescribeDelegationToken", 1, owners=None)["tokens"]) == 2)
        self.ask("DescribeDelegationToken", 0, owners=None)
        self.ask("RenewDelegationToken", 0, hmac=hmac, renew_period_ms=60_000)
        self.ask("ExpireDelegationToken", 0, hmac=hmac, expiry_time_period_ms=-1)

    def ranges(self) -> dict[int, range]:
        """The versions that ApiVersions names, by key."""
        apis = self.admin.call("ApiVersions", 0)["api_keys"]
        return {api["api_key"]: range(api["min_version"], api["max_version"] + 1) for api in apis}


def test_versions(work: Path) -> None:
    """Ottla names every version that Kafka 3.9 names, but the oldest of Fetch, and answers as that does."""
    with KafkaCluster(work / "kafka", "3.9.1", settings=SECURED, secured="SASL_PLAINTEXT") as kafka:
        theirs = Conversation(kafka.secured_bootstrap)
        their_ranges = theirs.ranges()
    cluster = Cluster(work / "ottla", size=1, settings=SECURED, brokers=1)
    controller, broker = cluster.nodes
    (port,) = free_ports(1)
    controller.settings["process.roles"] = "controller"
    broker.settings[SETTING] = "true"
    broker.client_listeners = f"PLAINTEXT://{broker.bootstrap},SASL_PLAINTEXT://{broker.host}:{port}"
    with cluster:
        ours = Conversation(f"{broker.host}:{port}")
        our_ranges = ours.ranges()
    missing = {(key, version) for key, known in their_ranges.items() for version in known
               if version not in our_ranges.get(key, ())}
    assert missing == {(FETCH, version) for version in range(4)}, missing
    dropped = {(api, version) for api, _, version in schemas("dropped.txt")}
    assert dropped <= {(api, version) for api, version, *_ in ours.answers}
    differing = [f"Ottla {our}\nKafka {their}" for our, their in zip(ours.answers, theirs.answers, strict=True)
                 if our != their]
    assert not differing, "\n" + "\n".join(differing)
