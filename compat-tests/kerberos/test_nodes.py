"""Ottla nodes whose only mechanism is GSSAPI: replication, the HTTP services, and startup errors."""

import re
from pathlib import Path

import pytest
from kdc import REALM, Kdc

from harness.cluster import Cluster
from harness.sasl import SaslBroker, ottla, properties, startup_error
from harness.waiting import until
from harness.web import Site, Web, basic, bearer


def test_three_nodes(kdc: Kdc, work: Path) -> None:
    """Replication and the quorum survive a rotation of the nodes' key and the loss of each node."""
    kdc.add_service("cluster")
    cluster = kerberized(kdc, work, "cluster")
    client = kdc.client(cluster.bootstrap.replace("127.0.0.1", "localhost"), "alice", "cluster")
    profile = ("--profile", properties(work / "client.properties", client))

    def in_sync() -> list[int]:
        output = ottla("topics", "--describe", "--topic", "replicated", *profile, env=kdc.env)
        return [len(replicas.split(",")) for replicas in re.findall(r"Isr: (\S+)", output)]

    with cluster:
        ottla("topics", "create", "replicated", "--partitions", "3", "--replication-factor", "3", *profile, env=kdc.env)
        for node in cluster.nodes:
            node.kill()
            for partition in "012":
                ottla("produce", "replicated", "-p", partition, *profile, given=f"{node.number}\n", env=kdc.env)
            if node.number == 1:
                kdc.rotate("cluster/localhost")
            node.start()
            until("all replicas are in sync", in_sync, lambda counts: counts == [3, 3, 3])
        values = ottla("consume", "replicated", "--until", "end", *profile, env=kdc.env).split()
        assert sorted(values) == list("111222333")
        assert all(node.alive() and not node.panics for node in cluster.nodes)
        # The nodes are super users by their short name, which another principal does not get.
        other = properties(work / "other.properties", {**client, "sasl.jaas.config": kdc.jaas("with-18")})
        assert "authoriz" in ottla("topics", "create", "denied", "--profile", other, env=kdc.env, fails=True).lower()


def test_http_services_stay_closed(kdc: Kdc, work: Path) -> None:
    """No authorizer is configured, so only authentication protects the services."""
    site = Site(work, settings={"sasl.enabled.mechanisms": "GSSAPI", "security.inter.broker.protocol": "SASL_PLAINTEXT",
                                "listener.name.sasl_plaintext.gssapi.sasl.jaas.config": kdc.jaas("kafka/localhost")})
    node = site.node()
    node.settings["listeners"] = f"SASL_PLAINTEXT://localhost:{node.port}"
    node.env = kdc.env
    profile = properties(work / "client.properties", kdc.client(f"localhost:{node.port}", "alice"))
    with site:
        ottla("topics", "create", "confidential", "--profile", profile, env=kdc.env)
        for header in (None, basic("alice"), basic("", ""), bearer("alice"), "Negotiate YQ=="):
            registry, rest, console = (Web(site.url(service), header) for service in ("registry", "rest", "console"))
            responses = [registry.get("/subjects"), registry.post("/subjects/s/versions", {"schema": '"int"'}),
                         rest.get("/topics"), rest.get("/v3/clusters")]
            assert [it.status for it in responses] == [401] * len(responses), header
            page = console.get("/topics")
            assert page.status == 401 or "login" in page.headers.get("Location", ""), page
            assert b"confidential" not in page.body


def test_startup_with_rc4_keytab(kdc: Kdc, work: Path) -> None:
    keytab = kdc.add("rc4/localhost", "arcfour-hmac")
    error = startup_error(SaslBroker("ottla", work, {"MAIN": kdc.listener("rc4")}, kdc.java_options))
    assert "RC4" in error and str(keytab) in error


@pytest.mark.parametrize(("keytab", "words"), [("alice", f"no key for principal kafka/localhost@{REALM}"),
                                               ("missing", "missing.keytab")], ids=["of_another_principal", "missing"])
def test_startup_with_keytab(kdc: Kdc, work: Path, keytab: str, words: str) -> None:
    listener = {**kdc.listener(), "gssapi.sasl.jaas.config": kdc.jaas("kafka/localhost", kdc.keytab(keytab))}
    assert words in startup_error(SaslBroker("ottla", work, {"MAIN": listener}, kdc.java_options))


def test_startup_with_invalid_rule(kdc: Kdc, work: Path) -> None:
    listener = {**kdc.listener(), "sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]s/a/b,DEFAULT"}
    assert "RULE:[1:$1]s/a/b" in startup_error(SaslBroker("ottla", work, {"MAIN": listener}, kdc.java_options))


def test_startup_without_kdc_entry(kdc: Kdc, work: Path) -> None:
    """A node of a cluster needs tickets for the other nodes."""
    (work / "krb5.conf").write_text(f"[libdefaults]\ndefault_realm = {REALM}\n")
    node = kerberized(kdc, work, "kafka").node(1)
    node.env["KAFKA_OPTS"] = node.env["KAFKA_OPTS"].replace(str(kdc.krb5_conf), str(work / "krb5.conf"))
    assert f"no kdc for realm {REALM}" in startup_error(node)


def kerberized(kdc: Kdc, work: Path, service: str) -> Cluster:
    """Three nodes with one JAAS file. GSSAPI is the default for listeners, brokers and controllers."""
    (work / "jaas.conf").write_text(f"KafkaServer {{\n  {kdc.jaas(f'{service}/localhost')}\n}};\n")
    cluster = Cluster(work, settings={
        "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "inter.broker.listener.name": "CLIENTS",
        "sasl.kerberos.service.name": service,
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:{service};User:alice",
    })
    for node in cluster.nodes:
        node.client_listeners, node.controller_host = f"CLIENTS://localhost:{node.port}", "localhost"
        node.env = {"KAFKA_OPTS": f"{kdc.java_options} -Djava.security.auth.login.config={work}/jaas.conf"}
    return cluster
