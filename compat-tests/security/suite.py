"""A secured broker: every client logs in over TLS by every mechanism, and is told why if it may not.

The settings are those of a secured Kafka: stores, login settings in a JAAS file, the authorizer with a super user. With
`--against kafka` the same runs against a real Kafka, and with UPDATE=1 what clients then say is written to told.txt:
with Ottla they must say the same.
"""

import os
import re
import sys
import time
from pathlib import Path

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness.broker import Broker, Target, exit_on_sigterm, free_ports
from harness.cluster import Cluster
from harness.report import Report
from harness.stores import NODE, Stores, must

from clients import Client, Login, Told
from identity import IdentityProvider

HERE = Path(__file__).resolve().parent
TOOL = HERE.parent / "kafka" / "tool"
# The password of each user; PLAIN knows them from the file, SCRAM from the cluster.
USERS = {"admin": "admin, \"quoted\"", "alice": "żółw-secret"}
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
LIMIT_S = 90
BEARER = ("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required "
          'unsecuredLoginStringClaim_sub="{}";')
VALIDATOR = "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def quoted(text):
    """A value in a JAAS file."""
    return '"' + text.replace('"', '\\"') + '"'


def jaas(module, user):
    """A login module with the credentials of a client."""
    return f'org.apache.kafka.common.security.{module} required username="{user}" password={quoted(USERS[user])}'


class Secured:
    """A broker that clients log in to over TLS, at several listeners: one good, one whose keys for tokens are at an
    http address, two with bad certificates, and one without TLS for administrators."""

    TLS = ("clients", "web", "expired", "misnamed")

    def __init__(self, work, stores, provider):
        self.broker = Broker(Target.from_env(), work)
        self.stores, self.provider = stores, provider
        stores.issue("expired", days=-1)
        stores.issue("misnamed", names="DNS:other.example")
        names = (*self.TLS, "admin")
        self.address = {name: f"127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)))}
        is_kafka = self.broker.target.kind == "kafka"
        # Kafka's JVM takes its options from its own variable.
        self.broker.env["JAVA_TOOL_OPTIONS" if is_kafka else "KAFKA_OPTS"] = (
            f"-Djava.security.auth.login.config={self._login_file(work)} "
            f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={provider.file.as_uri()},{provider.address}")
        listeners = ",".join(f"{name.upper()}://{address}" for name, address in self.address.items())
        controller = f",CONTROLLER://127.0.0.1:{self.broker.second_port}" if is_kafka else ""
        protocols = {**{name: "SASL_SSL" for name in self.TLS}, "admin": "SASL_PLAINTEXT", "controller": "PLAINTEXT"}
        self.broker.settings.update({
            "listeners": listeners + controller,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": ",".join(f"{name.upper()}:{of}" for name, of in protocols.items()),
            "inter.broker.listener.name": "ADMIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "sasl.enabled.mechanisms": ",".join((*MECHANISMS, "OAUTHBEARER")),
            **self._tokens(),
            **{f"listener.name.{name}.ssl.keystore.location": str(stores.folder / f"{name}.p12")
               for name in ("expired", "misnamed")},
            # Every thread of Kafka opens every store again.
            "num.network.threads": "1",
            "delegation.token.secret.key": "token-secret",
            "delegation.token.expiry.check.interval.ms": "1000",
            **stores.settings(),
            **AUTHORIZER,
            "super.users": "User:admin;User:ANONYMOUS",
        })
        if not is_kafka:
            self.broker.settings["ottla.metrics.listener"] = ""

    @staticmethod
    def _login_file(work):
        users = " ".join(f'user_{user}={quoted(password)}' for user, password in USERS.items())
        file = work / "jaas.conf"
        file.write_text(f'KafkaServer {{\n  {jaas("plain.PlainLoginModule", "admin")}\n  {users};\n'
                        "  org.apache.kafka.common.security.scram.ScramLoginModule required;\n};\n", encoding="utf-8")
        return file

    def _tokens(self):
        """Administrators make their own tokens; all others have to show signed ones."""
        # Kafka wants these settings alone.
        login = "listener.name.{}.oauthbearer.sasl.jaas.config"
        settings = {login.format("admin"): BEARER.format("admin"),
                    "sasl.oauthbearer.expected.audience": self.provider.AUDIENCE,
                    "sasl.oauthbearer.expected.issuer": self.provider.ISSUER}
        for name in self.TLS:
            keys = self.provider.address if name == "web" else self.provider.file.as_uri()
            settings.update({
                login.format(name): BEARER.partition(" unsecured")[0] + ";",
                f"listener.name.{name}.oauthbearer.sasl.server.callback.handler.class": VALIDATOR,
                f"listener.name.{name}.sasl.oauthbearer.jwks.endpoint.url": keys,
            })
        return settings


def administrate(admin):
    """Makes the topic and the credentials that the clients need."""
    admin.create_topics([NewTopic("logins", 1, 1)])["logins"].result(LIMIT_S)
    # One request cannot change a user twice.
    for mechanism in (ScramMechanism.SCRAM_SHA_256, ScramMechanism.SCRAM_SHA_512):
        credential = UserScramCredentialUpsertion("alice", ScramCredentialInfo(mechanism, 8192),
                                                  USERS["alice"].encode())
        admin.alter_user_scram_credentials([credential])["alice"].result(LIMIT_S)


def allow(admin):
    """Lets alice write to the topic."""
    rule = AclBinding(ResourceType.TOPIC, "log", ResourcePatternType.PREFIXED, "User:alice", "*", AclOperation.WRITE,
                      AclPermissionType.ALLOW)
    admin.create_acls([rule])[rule].result(LIMIT_S)


def delegation_tokens(address, work):
    """A token of alice's, and one that was removed: ids and passwords."""
    config = work / "admin.properties"
    config.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
                      + jaas("plain.PlainLoginModule", "admin").replace("\\", "\\\\") + ";\n", encoding="utf-8")
    common = ("--bootstrap-server", address, "--command-config", config)
    tokens = []
    for _ in range(2):
        said = must(TOOL, "kafka-delegation-tokens", *common, "--create", "--max-life-time-period", "-1",
                    "--owner-principal", "User:alice", "--renewer-principal", "User:admin")
        tokens.append(re.search(r"^(\S+)\s+(\S{86}==)", said, re.MULTILINE).groups())
    must(TOOL, "kafka-delegation-tokens", *common, "--expire", "--expiry-time-period", "-1", "--hmac", tokens[1][1])
    return tokens


def check_clients(report, secured, tokens):
    """Every client with every mechanism, and what it says of mistakes."""
    trusted, unknown = secured.stores.folder / "ca.pem", secured.stores.folder / "stranger.pem"
    provider, address, password = secured.provider, secured.address, USERS["alice"]
    (good, good_password), (ended, ended_password) = tokens
    right = {mechanism: Login(address["clients"], mechanism, password, trusted) for mechanism in MECHANISMS}
    right["token, keys in a file"] = Login(address["clients"], "OAUTHBEARER", provider.token(), trusted)
    right["token, keys at an address"] = Login(address["web"], "OAUTHBEARER", provider.token(), trusted)
    wrong = {
        "wrong password": Login(address["clients"], "PLAIN", "wrong", trusted),
        "wrong password, SCRAM": Login(address["clients"], "SCRAM-SHA-512", "wrong", trusted),
        "unknown authority": Login(address["clients"], "PLAIN", password, unknown),
        "expired certificate": Login(address["expired"], "PLAIN", password, trusted),
        "wrong host name": Login(address["misnamed"], "PLAIN", password, trusted),
        "expired token": Login(address["clients"], "OAUTHBEARER", provider.token(age_s=3600), trusted),
        "forged token": Login(address["clients"], "OAUTHBEARER", provider.token(key=provider.foreign_key), trusted),
    }
    told = Told(secured.broker.target.kind)
    for client in Client.all():
        rights, wrongs = dict(right), dict(wrong)
        # The other libraries cannot say that a name is that of a delegation token.
        if client.name.startswith(("java", "franz-go")):
            rights["delegation token"] = Login(address["clients"], "SCRAM-SHA-256", good_password, trusted, good, True)
            wrongs["ended delegation token"] = Login(
                address["clients"], "SCRAM-SHA-256", ended_password, trusted, ended, True)
        with report.check(client.name):
            said = dict(zip((*rights, *wrongs), client.log_in(*rights.values(), *wrongs.values())))
            refused = [f"{what}: {said[what]}" for what in rights if said[what]]
            if refused:
                raise AssertionError("; ".join(refused))
            told.compare(client.name, {what: said[what] for what in wrongs})
    told.write()


def check_tokens(report, address):
    """Clients with tokens of their own making, which the login settings of this listener allow."""
    for user, expected in (("alice", {"logins"}), ("bob", set())):
        with report.check(f"token-of-{user}"):
            client = AdminClient({"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT",
                                  "sasl.mechanism": "OAUTHBEARER", "enable.sasl.oauthbearer.unsecure.jwt": True,
                                  "sasl.oauthbearer.config": f"principal={user}"})
            client.poll(0)
            seen = set(client.list_topics(timeout=LIMIT_S).topics)
            if seen != expected:
                raise AssertionError(f"{user} sees {seen}")


def check_cluster(report, client, stores, work):
    """Three nodes that trust each other by certificates and passwords: one ends, then all get new certificates."""
    login = ('org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="pass" '
             'user_admin="pass" user_alice="pass";')
    cluster = Cluster(work, settings={
        **stores.settings(),
        **AUTHORIZER,
        "listener.security.protocol.map": "PLAINTEXT:SASL_SSL,CONTROLLER:SSL",
        "listener.name.controller.ssl.client.auth": "required",
        "listener.name.plaintext.plain.sasl.jaas.config": login,
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "allow.everyone.if.no.acl.found": "true",
        "super.users": f"User:admin;User:{NODE}",
    })

    def produce(what):
        (refused,) = client.log_in(Login(cluster.node(1).bootstrap, "PLAIN", "pass", stores.folder / "ca.pem"))
        if refused:
            raise AssertionError(f"{what}: {refused}")

    with report.check("cluster"), cluster:
        produce("a new cluster")
        cluster.node(3).stop()
        produce("with two nodes")
        cluster.node(3).start()
        stores.issue()
        for node in cluster.nodes:
            until(f"new certificates on node {node.number}",
                  lambda node=node: "TLS certificates reloaded: listener CONTROLLER" in node.log.read_text("utf-8"))
        cluster.node(2).kill()
        produce("with new certificates")


def until(what, holds):
    """Waits until something holds."""
    deadline = time.monotonic() + LIMIT_S
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.2)


def main():
    """Runs every check."""
    exit_on_sigterm()
    report, work = Report(), Path(os.environ["OTTLA_WORK"])
    secured = Secured(work, Stores(work / "stores"), IdentityProvider(work / "identity"))
    broker, address = secured.broker, secured.address["admin"]
    broker.start()
    clients = Client.all()
    admin = AdminClient({"bootstrap.servers": address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
                         "sasl.username": "admin", "sasl.password": USERS["admin"]})
    with report.check("administration"):
        administrate(admin)
    with report.check("no-rights"):
        (said,) = clients[0].log_in(
            Login(secured.address["clients"], "PLAIN", USERS["alice"], secured.stores.folder / "ca.pem"))
        if not said or "uthoriz" not in said:
            raise AssertionError(f"without an ACL: {said}")
    allow(admin)
    check_tokens(report, address)
    check_clients(report, secured, delegation_tokens(address, work))
    broker.stop()
    if broker.target.kind == "ottla":
        check_cluster(report, clients[2], secured.stores, work / "cluster")
    return report.exit_code()


if __name__ == "__main__":
    sys.exit(main())
