"""An administrative change writes one line in the whole cluster, with its principal and address and without secrets."""

import json
import os
import re
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, Producer, TopicPartition, admin
from harness.cluster import Cluster
from harness.stores import must
from harness.waiting import LIMIT_S, until
from nodes import await_healthy, controller, directory, expect, format_dynamic, logged
from test_refusals import AUTHORIZER, PLAIN

MARK = "administrative change: "
SECRET = "very-secret"
LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
SETTINGS = {
    **AUTHORIZER, "super.users": "User:alice;User:node;User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT", "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.plaintext.plain.sasl.jaas.config":
        f'{PLAIN} username="node" password="node" user_node="node" user_alice="alice";',
    "delegation.token.secret.key": "key", "auto.leader.rebalance.enable": "false",
    "share.coordinator.state.topic.num.partitions": "3",
}


class Audit:
    """The lines of all nodes."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.count = cluster, 0

    def lines(self) -> list[str]:
        """Every line about a change."""
        return [line for node in self.cluster.nodes for line in logged(node, MARK)]

    def has(self, change: str) -> None:
        """Waits for the one line of a change."""
        found = until(f"a line says {change}", lambda: [line for line in self.lines() if MARK + change in line])
        expect("one line, with who and where from",
               len(found) == 1 and found[0].endswith('principal="User:alice" client=127.0.0.1'), found)
        self.count += 1

    def has_no_more(self) -> None:
        """Stops the nodes, and fails if they have logged any other change, or a secret."""
        self.cluster.stop()
        expect("no other line", len(self.lines()) == self.count, [line.split(MARK)[1][:40] for line in self.lines()])
        expect("no secret", not any(logged(node, SECRET) for node in self.cluster.nodes), SECRET)


def done(futures: dict[Any, Future[Any]]) -> None:
    """Waits for the answers to a request."""
    for future in futures.values():
        future.result(LIMIT_S)


def setting(kind: admin.ResourceType, name: str, key: str, value: str) -> list[admin.ConfigResource]:
    """A change of one setting."""
    entry = admin.ConfigEntry(key, value, incremental_operation=admin.AlterConfigOpType.SET)
    return [admin.ConfigResource(kind, name, incremental_configs=[entry])]


def test_admin_clients(work: Path) -> None:
    """What librdkafka can change."""
    with Cluster(work, settings=SETTINGS) as cluster:
        login = {"bootstrap.servers": cluster.bootstrap, **LOGIN, "sasl.username": "alice", "sasl.password": "alice"}
        client, audit = admin.AdminClient(login), Audit(cluster)
        for validate_only in (True, False):
            done(client.create_topics([admin.NewTopic("orders", 1, 3)], validate_only=validate_only))
        audit.has("topic orders created: id ")
        expect("it exists", client.create_topics([admin.NewTopic("orders", 1, 3)])["orders"].exception(LIMIT_S), "")
        for validate_only in (True, False):
            done(client.create_partitions([admin.NewPartitions("orders", 2)], validate_only=validate_only))
            change = setting(admin.ResourceType.TOPIC, "orders", "retention.ms", "7000000")
            done(client.incremental_alter_configs(change, validate_only=validate_only))
        audit.has("topic orders expanded to 2 partitions")
        audit.has('settings changed for topic orders: retention.ms="7000000"')
        producer = Producer(login)
        for node in cluster.nodes:
            # Each broker is asked, so that two of them forward the change.
            change = setting(admin.ResourceType.BROKER, str(node.number), "plugin.key", SECRET)
            done(client.incremental_alter_configs(change))
            audit.has(f'settings changed for broker "{node.number}": plugin.key=[hidden]')
            asking = {**login, "bootstrap.servers": node.bootstrap, "allow.auto.create.topics": True}
            admin.AdminClient(asking).list_topics(f"asked-{node.number}", timeout=LIMIT_S)
            audit.has(f"topic asked-{node.number} created automatically")
        acl = ("orders", admin.ResourcePatternType.LITERAL, "User:bob\nERROR forged", "*", admin.AclOperation.READ,
               admin.AclPermissionType.ALLOW)
        done(client.create_acls([admin.AclBinding(admin.ResourceType.TOPIC, *acl)]))
        done(client.delete_acls([admin.AclBindingFilter(admin.ResourceType.TOPIC, *acl)]))
        for verb in ("created", "deleted"):
            audit.has(f"ACL {verb}: StandardAcl[resourceType=TOPIC, resourceName=orders")
        scram = admin.ScramMechanism.SCRAM_SHA_512
        user = admin.UserScramCredentialUpsertion("bob", admin.ScramCredentialInfo(scram, 4096), SECRET.encode())
        for alteration, verb in ((user, "set"), (admin.UserScramCredentialDeletion("bob", scram), "deleted")):
            done(client.alter_user_scram_credentials([alteration]))
            audit.has(f'SCRAM-SHA-512 credentials for user "bob" {verb}')
        for _ in range(5):
            producer.produce("orders", b"record", partition=0)
        producer.flush(LIMIT_S)
        offsets(login, client, audit)
        for _ in range(2):  # the second time there is nothing to delete
            done(client.delete_records([TopicPartition("orders", 0, 3)]))
        audit.has("records deleted from orders-0 before offset 3")
        del producer
        # The client does not wait for the change.
        client.delete_topics(["orders"], operation_timeout=0)["orders"].exception(LIMIT_S)
        audit.has("topic orders deleted: id ")
        del client
        audit.has_no_more()


def offsets(login: dict[str, str], client: admin.AdminClient, audit: Audit) -> None:
    """Commits of a member are not logged, those of a consumer without membership once, a reset always."""
    member = Consumer({**login, "group.id": "billing", "auto.offset.reset": "earliest"})
    member.subscribe(["orders"])
    member.commit(member.poll(LIMIT_S), asynchronous=False)
    member.close()
    alone = Consumer({**login, "group.id": "alone"})
    for offset in (1, 2, 3):
        alone.commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)
    alone.close()
    audit.has('group "alone" offsets set by a non-member: orders-0=1')
    for offset in (4, 2):
        done(client.describe_consumer_groups(["billing"]))
        reset = ConsumerGroupTopicPartitions("billing", [TopicPartition("orders", 0, offset)])
        done(client.alter_consumer_group_offsets([reset]))
        audit.has(f'group "billing" offsets set by a non-member: orders-0={offset}')
    done(client.delete_consumer_groups(["billing"]))
    audit.has('group "billing" deleted')


def test_admin_tools(work: Path) -> None:
    """What only Kafka's own tools can change. They talk to a broker that is not the active controller."""
    cluster = Cluster(work, settings=SETTINGS)
    format_dynamic(cluster)
    with cluster:
        await_healthy(cluster.nodes)
        audit, properties = Audit(cluster), work / "client.properties"
        login = {**LOGIN, "sasl.jaas.config": f'{PLAIN} username="alice" password="alice";'}
        properties.write_text("".join(f"{key}={value}\n" for key, value in login.items()))
        other = next(node for node in cluster.nodes if node is not controller(cluster))

        def tool(name: str, arguments: str) -> str:
            first, *rest = name.split()
            option = "--config" if first == "kafka-cluster" else "--command-config"
            return str(must(Path(os.environ["OTTLA_KAFKA_SCRIPTS"]) / "tool", first, *rest, "--bootstrap-server",
                            other.bootstrap, option, properties, *arguments.split()))

        def changes(name: str, arguments: str, change: str) -> str:
            said = tool(name, arguments)
            audit.has(change)
            return said

        changes("kafka-topics", "--create --topic orders --replica-assignment 1:2:3", "topic orders created")
        changes("kafka-configs", "--alter --user bob --add-config producer_byte_rate=1000", "quotas changed for ")
        changes("kafka-configs", "--alter --broker-logger 1 --add-config kafka.log=WARN", "log levels changed")
        plan = work / "plan.json"
        moved = {"topic": "orders", "partition": 0, "replicas": [3, 2, 1]}
        plan.write_text(json.dumps({"version": 1, "partitions": [moved]}))
        changes("kafka-reassign-partitions", f"--execute --reassignment-json-file {plan}",
                "orders-0 reassigned to brokers 3, 2, 1")
        changes("kafka-leader-election", "--election-type preferred --all-topic-partitions",
                "preferred election in topic orders: partitions 0")
        token = changes("kafka-delegation-tokens", "--create --max-life-time-period -1", "delegation token ")
        name, hmac = re.findall(r"^(\S{22}) +(\S{40,}) ", token, re.MULTILINE)[0]
        for options, verb in (("--renew --renew-time-period", "renewed"), ("--expire --expiry-time-period", "expired")):
            changes("kafka-delegation-tokens", f"{options} -1 --hmac {hmac}", f"delegation token {name} {verb}")
        expect("no HMAC", not any(logged(node, hmac) for node in cluster.nodes), hmac)
        for kind, group in (("consumer", "group \"g1\""), ("share", "share group \"g2\"")):
            which = f"--group {group[-3:-1]} --topic orders"
            changes(f"kafka-{kind}-groups", f"--reset-offsets --to-earliest --execute {which}",
                    f"{group} offsets set")
            changes(f"kafka-{kind}-groups", f"--delete-offsets {which}", f"{group} offsets deleted: orders")
        tool("kafka-features", "downgrade --feature group.version=0 --dry-run")
        changes("kafka-features", "downgrade --feature group.version=0", "features updated: group.version=0")
        third = next(node for node in cluster.nodes if node not in (other, controller(cluster)))
        voter = f"voter {third.number} with directory {directory(third)}"
        changes("kafka-metadata-quorum", f"remove-controller --controller-id {third.number} --controller-directory-id "
                f"{directory(third)}", f"{voter} removed")
        with open(properties, "a") as file:
            for key in ("node.id", "process.roles", "listeners", "controller.listener.names",
                        "listener.security.protocol.map"):
                file.write(f"{key}={third.settings[key]}\n")
            file.write(f"log.dirs={third.data}\n")
        changes("kafka-metadata-quorum", "add-controller", f"{voter} added")
        third.stop()
        changes("kafka-cluster unregister", f"--id {third.number}", f"broker {third.number} unregistered")
        audit.has_no_more()
