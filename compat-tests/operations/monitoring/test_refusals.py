"""Nodes that do not accept each other, and clusters in which no user can log in, say why."""

from pathlib import Path

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from harness import load
from harness.cluster import Cluster
from harness.stores import NODE, Stores
from harness.waiting import LIMIT_S, until
from nodes import await_condition, await_healthy, await_page, expect, logged, metric, starting

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def with_certificates(stores: Stores) -> dict[str, str]:
    """Settings of nodes that show their certificates to controllers."""
    return {**stores.settings(), **AUTHORIZER, "ssl.client.auth": "required",
            "super.users": f"User:{NODE};User:ANONYMOUS",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL"}


def test_wrong_trust(work: Path) -> None:
    """The trust store is of another authority."""
    stores = Stores(work / "stores")
    settings = {**with_certificates(stores), "ssl.truststore.type": "PEM",
                "ssl.truststore.location": str(stores.folder / "stranger.pem")}
    del settings["ssl.truststore.password"]
    cluster = Cluster(work, settings=settings)
    with starting(cluster):
        for node in cluster.nodes:
            await_condition(node, "controller_refuses", 503, "invalid peer certificate")
            await_condition(node, "no_controller", 503)
            await_page(node, "/health/caught-up", 503, "no active controller")
            warnings = logged(node, "WARN", "authorization with a controller failed")
            expect("a line for each controller", len(warnings) <= 3, node.log_tail())


def test_not_super_user(work: Path) -> None:
    """`super.users` does not name the nodes."""
    cluster = Cluster(work, settings={**with_certificates(Stores(work / "stores")), "super.users": "User:admin"})
    with starting(cluster):
        for node in cluster.nodes:
            await_condition(node, "controller_refuses", 503, "super.users")
        first = cluster.node(1)  # the others ask it first
        refused = until("the principal is named",
                        lambda: logged(first, "WARN", "rejected a metadata quorum request", f"User:{NODE}"))
        expect("once", len(refused) == 1, refused)


def test_node_by_acl(work: Path) -> None:
    """A broker that is no super user, and has an ACL for CLUSTER_ACTION only, knows its health."""
    login = "listener.name.controller.plain.sasl.jaas.config"
    cluster = Cluster(work, size=1, brokers=1, settings={
        **AUTHORIZER, "super.users": "User:one;User:ANONYMOUS", "sasl.enabled.mechanisms": "PLAIN",
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.mechanism.controller.protocol": "PLAIN"})
    one, two = cluster.nodes
    for node, name in ((one, "one"), (two, "two")):
        node.settings[login] = f'{PLAIN} username="{name}" password="{name}" user_one="one" user_two="two";'
    with one:
        acl = AclBinding(ResourceType.BROKER, "kafka-cluster", ResourcePatternType.LITERAL, "User:two", "*",
                         AclOperation.CLUSTER_ACTION, AclPermissionType.ALLOW)
        client = load.admin(one.bootstrap)
        client.create_acls([acl])[acl].result(LIMIT_S)
        with two:
            await_healthy([two])
            await_page(one, "/health/may-stop", 503, "it needs 1 of 1 voters, and 0 would remain")


def test_scram_on_one_node(work: Path) -> None:
    """`--add-scram` is given to a node that is not the first active controller."""
    cluster = Cluster(work, settings={
        "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT", "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
        "listener.name.plaintext.scram-sha-256.sasl.jaas.config":
            'org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="secret";'})
    one, two, three = cluster.nodes
    # Its listener has no login, so that the user can be added in the end.
    two.settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"
    for node in (one, two):
        cluster.format(node)
    cluster.format(three, "--add-scram", "SCRAM-SHA-256=[name=admin,password=secret]")
    cluster.nodes = [one, two]
    with cluster, three:
        for node in (one, three):
            await_condition(node, "no_scram_user", 200, "listener PLAINTEXT enables SCRAM-SHA-256")
        await_condition(three, "add_scram_unused", 200, '--add-scram for "admin"')
        failed = 'kafka_server_socket_server_metrics_failed_authentication_total{listener="PLAINTEXT"}'
        expect("no failed login yet", metric(one, failed) == 0, metric(one, failed))
        stranger = AdminClient({"bootstrap.servers": one.bootstrap, "security.protocol": "SASL_PLAINTEXT",
                                "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "admin", "sasl.password": "secret",
                                "log_level": 0})
        expect("no login", stranger.describe_cluster(request_timeout=1).exception(), "it has logged in")
        until("a failed login is counted", lambda: metric(one, failed))
        user = UserScramCredentialUpsertion("admin", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"secret")

        def add() -> bool:
            # The client chooses a broker by chance, and only one lets it in.
            client = AdminClient({"bootstrap.servers": two.bootstrap, "log_level": 0})
            return not client.alter_user_scram_credentials([user], request_timeout=2)["admin"].exception()

        until("the user is added", add)
        await_healthy([one, three])
