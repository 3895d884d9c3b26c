"""Ottla as a Kerberos client: its commands against both brokers, and a mirror of Kafka."""

import shutil
import time
from pathlib import Path

import pytest
from kdc import AES_TYPES, LOGIN_MODULE, REALM, Kdc

from harness.broker import Broker, Target, free_ports
from harness.raw_client import RawClient
from harness.sasl import SaslBroker, Settings, ottla, properties, running
from harness.stores import KEY, must
from harness.waiting import until

TICKET_CACHE = f"{LOGIN_MODULE} useTicketCache=true;"
LIFETIME_S = 5


@pytest.mark.parametrize("number", AES_TYPES)
def test_command_with_keytab(kdc: Kdc, broker: SaslBroker, work: Path, number: int) -> None:
    for user in (f"with-{number}", f"without-{number}"):
        round_trip(work, kdc.client(broker.address(f"AES{number}"), user, f"aes{number}"), kdc.env, user)


@pytest.mark.parametrize("named_by", ["variable", "option"])
def test_command_with_ticket_cache(kdc: Kdc, broker: SaslBroker, work: Path, named_by: str) -> None:
    variable = kdc.kinit("alice", work / "cache")
    jaas = TICKET_CACHE if named_by == "variable" else TICKET_CACHE.replace(";", f' ticketCache="{work}/cache";')
    env = {**kdc.env, **variable} if named_by == "variable" else kdc.env
    round_trip(work, {**kdc.client(broker.address("MAIN"), "alice"), "sasl.jaas.config": jaas}, env)


@pytest.mark.parametrize("source", ["keytab", "cache"])
def test_command_with_librdkafka_profile(kdc: Kdc, broker: SaslBroker, work: Path, source: str) -> None:
    profile = {"metadata.broker.list": broker.address("MAIN"), "security.protocol": "sasl_plaintext",
               "sasl.mechanisms": "GSSAPI"}
    if source == "keytab":
        keytab = {"sasl.kerberos.keytab": str(kdc.keytab("alice")), "sasl.kerberos.principal": f"alice@{REALM}"}
        round_trip(work, {**profile, **keytab}, kdc.env)
    else:
        round_trip(work, profile, {**kdc.env, **kdc.kinit("alice", work / "cache")})


def test_command_with_jaas_file(kdc: Kdc, broker: SaslBroker, work: Path) -> None:
    """Kafka's documented setup: both files are named in KAFKA_OPTS, and GSSAPI is the default mechanism."""
    (work / "jaas.conf").write_text(f"KafkaClient {{\n  {kdc.jaas('alice')}\n}};\n")
    profile = {"bootstrap.servers": broker.address("MAIN"), "security.protocol": "SASL_PLAINTEXT",
               "sasl.kerberos.service.name": "kafka"}
    round_trip(work, profile, {"KAFKA_OPTS": f"{kdc.java_options} -Djava.security.auth.login.config={work}/jaas.conf"})


def test_command_rejects_rc4_keytab(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    kdc.add("rc4-user", "arcfour-hmac")
    assert "RC4" in error_of(work, kdc.client(ottla_broker.address("MAIN"), "rc4-user"), kdc.env)


@pytest.mark.parametrize("cache", ["KEYRING:persistent:4711", "KCM:"], ids=["keyring", "kcm"])
def test_command_rejects_cache_type(kdc: Kdc, ottla_broker: SaslBroker, work: Path, cache: str) -> None:
    profile = {**kdc.client(ottla_broker.address("MAIN"), "alice"), "sasl.jaas.config": TICKET_CACHE}
    error = error_of(work, profile, {**kdc.env, "KRB5CCNAME": cache})
    assert cache in error and "KRB5CCNAME=FILE:" in error


def test_command_without_kinit(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    profile = {**kdc.client(ottla_broker.address("MAIN"), "alice"), "sasl.jaas.config": TICKET_CACHE}
    assert "kinit" in error_of(work, profile, kdc.env)


def test_command_without_kdc_entry(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    (work / "krb5.conf").write_text(f"[libdefaults]\ndefault_realm = {REALM}\n")
    error = error_of(work, kdc.client(ottla_broker.address("MAIN"), "alice"), {"KRB5_CONFIG": str(work / "krb5.conf")})
    assert f"no kdc for realm {REALM}" in error and str(work / "krb5.conf") in error


def test_command_tries_the_next_kdc(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    stopped = f"kdc = 127.0.0.1:{free_ports(1)[0]}\n"
    (work / "krb5.conf").write_text(kdc.krb5_conf.read_text().replace(" kdc = ", f" {stopped} kdc = "))
    round_trip(work, kdc.client(ottla_broker.address("MAIN"), "alice"), {"KRB5_CONFIG": str(work / "krb5.conf")})


def test_command_with_unknown_service(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    error = error_of(work, kdc.client(ottla_broker.address("MAIN"), "alice", "unknown"), kdc.env)
    assert f"unknown/localhost@{REALM} was not found" in error and "sasl.kerberos.service.name" in error


@pytest.mark.parametrize("preauthentication", [True, False], ids=["with", "without"])
def test_command_with_outdated_keytab(kdc: Kdc, ottla_broker: SaslBroker, work: Path, preauthentication: bool) -> None:
    user = f"outdated-{preauthentication}"
    kdc.add(user, preauthentication=preauthentication)
    kdc.admin("cpw", "-randkey", user)
    assert "keytab may be outdated" in error_of(work, kdc.client(ottla_broker.address("MAIN"), user), kdc.env)


def test_mirror(kdc: Kdc, kafka_broker: SaslBroker, work: Path) -> None:
    """The cluster stores the keytab and krb5.conf with the mirror, so its brokers need neither file."""
    keytab, krb5_conf = Path(shutil.copy(kdc.keytab("alice"), work)), Path(shutil.copy(kdc.krb5_conf, work))
    source = {**kdc.client(kafka_broker.address("MAIN"), "alice"), "sasl.jaas.config": kdc.jaas("alice", keytab)}
    ottla("produce", "mirrored", "-B", kafka_broker.bootstrap, given="one\n")
    target = Broker(Target.from_env(), work)
    mirror = ("--mirror", "old", "-B", target.bootstrap)
    with running(target):
        ottla("cluster-mirrors", "--create", "--mirror-config", properties(work / "source.properties", source), *mirror,
              env={"KRB5_CONFIG": str(krb5_conf)})
        keytab.unlink()
        krb5_conf.unlink()
        ottla("cluster-mirrors", "--start", "--topics", "mirrored", *mirror)
        until("the first record is mirrored", lambda: RawClient(target.bootstrap).end_offset("mirrored") == 1)
        target.stop()
        ottla("produce", "mirrored", "-B", kafka_broker.bootstrap, given="two\n")
        target.start()
        ottla("cluster-mirrors", "--stop", *mirror)
        assert ottla("consume", "mirrored", "--until", "end", "-B", target.bootstrap) == "one\ntwo\n"


def test_mirror_renews_tickets(kdc: Kdc, work: Path) -> None:
    """Over TLS, a mirror reconnects to its restarted source after its first tickets have expired."""
    kdc.add("short-lived")
    kdc.admin("modprinc", "-maxlife", f"{LIFETIME_S} seconds", "short-lived")
    must("openssl", "req", "-x509", *KEY, "-keyout", work / "key", "-out", work / "certificate",
         "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost")
    (work / "store").write_text((work / "key").read_text() + (work / "certificate").read_text())
    listener = {**kdc.listener(), "ssl.keystore.type": "PEM", "ssl.keystore.location": str(work / "store")}
    source, target = SaslBroker("ottla", work, {"MAIN": listener}, kdc.java_options), Broker(Target.from_env(), work)
    source.settings["listener.security.protocol.map"] = "PLAINTEXT:PLAINTEXT,MAIN:SASL_SSL"
    settings = {**kdc.client(source.address("MAIN"), "short-lived"), "security.protocol": "SASL_SSL",
                "ssl.truststore.type": "PEM", "ssl.truststore.location": str(work / "certificate")}
    mirror = ("--mirror", "old", "-B", target.bootstrap)
    with running(source), running(target):
        ottla("produce", "mirrored", "-B", source.bootstrap, given="one\n")
        ottla("cluster-mirrors", "--create", "--mirror-config", properties(work / "source", settings), *mirror,
              env=kdc.env)
        ottla("cluster-mirrors", "--start", *mirror)
        until("the first record is mirrored", lambda: RawClient(target.bootstrap).end_offset("mirrored") == 1)
        source.stop()
        expiry, logged = time.time() + LIFETIME_S, len(kdc.log())
        until("the tickets expire", lambda: time.time() > expiry)
        source.start()
        ottla("produce", "mirrored", "-B", source.bootstrap, given="two\n")
        until("the second record is mirrored", lambda: RawClient(target.bootstrap).end_offset("mirrored") == 2)
        assert f"short-lived@{REALM} for krbtgt/" in kdc.log()[logged:]


def test_mirror_rejects_ticket_cache(kdc: Kdc, ottla_broker: SaslBroker, work: Path) -> None:
    kdc.kinit("alice", work / "cache")
    jaas = TICKET_CACHE.replace(";", f' ticketCache="{work}/cache";')
    source = {**kdc.client(ottla_broker.address("MAIN"), "alice"), "sasl.jaas.config": jaas}
    error = ottla("cluster-mirrors", "create", "cached", "--mirror-config", properties(work / "source", source),
                  "-B", ottla_broker.bootstrap, env=kdc.env, fails=True)
    assert "credential cache" in error and "keytab" in error


def round_trip(work: Path, settings: Settings, env: Settings, value: str = "value") -> None:
    """Produces a record, and consumes it again."""
    profile = ("--profile", properties(work / "client.properties", settings))
    ottla("produce", "commands", *profile, given=f"{work.name} {value}\n", env=env)
    assert ottla("consume", "commands", "--last", "1", *profile, env=env) == f"{work.name} {value}\n"


def error_of(work: Path, settings: Settings, env: Settings) -> str:
    return ottla("topics", "--profile", properties(work / "client.properties", settings), env=env, fails=True)
