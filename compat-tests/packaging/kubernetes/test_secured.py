"""Releases with TLS from a Secret, SASL users and ACLs, under load."""

import socket
import ssl
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from harness.report import Report
from harness.stores import KEY, must
from harness.waiting import LIMIT_S, until
from harness.web import Web, basic
from release import NAME, Release, succeeded
from traffic import QUIET, ProducerAndGroup

# They have what JAAS, a properties file, a shell and Kubernetes each take for their own.
PASSWORDS = {"admin": 'a "quoted" \\ $(HOME) ${x}; #1', "alice": "alice's=secret"}
NODES = 'of the "nodes" \\'


def test_secured(work: Path, report: Report) -> None:
    """The certificate is renewed without a restart, and the hook drains a broker as the nodes' user."""
    with Release(work) as release:
        issue(work, release)
        users = [{"name": name, "password": password} for name, password in PASSWORDS.items()]
        release.install(replicas=4, tls={"enabled": True, "existingSecret": "certificate"},
                        sasl={"enabled": True, "nodePassword": NODES, "users": users},
                        acls={"enabled": True, "superUsers": ["admin"]})
        with ProducerAndGroup(release.bootstrap, report, login(work, "admin")) as traffic:
            traffic.await_even(range(4))
            assert_rights(work, release)
            succeeded(release.helm("test", NAME))
            with release.at_most_down(0):
                renewed = issue(work, release)
                for number in range(4):
                    for port in (9092, 9094, 9480, 8081, *([9093] if number < 3 else [])):
                        host = f"{NAME}-{number}.{release.host('-headless')}"
                        until(f"{host}:{port} has the new certificate", lambda: shown(work, host, port) == renewed)
            traffic.check()
            assert "could not connect to the others" in release.refused_upgrade(tls={"enabled": False})
            release.upgrade(replicas=3)
            traffic.await_even(range(3))
            with release.at_most_down(1):
                release.upgrade(podAnnotations={"restart": "1"})
            release.await_well([0, 1, 2])


def test_existing_passwords(work: Path, report: Report) -> None:
    """The passwords are in the user's Secret, with line ends. Clients have PLAIN and SCRAM, and need a certificate."""
    with Release(work) as release:
        issue(work, release)
        lines = [f"--from-literal={name}={word}\n" for name, word in {**PASSWORDS, "ottla-node": NODES}.items()]
        release.kubectl("create", "secret", "generic", "passwords", *lines)
        release.install(tls={"enabled": True, "existingSecret": "certificate", "clientAuth": True},
                        sasl={"enabled": True, "existingSecret": "passwords", "mechanisms": ["PLAIN", "SCRAM-SHA-512"],
                              "users": [{"name": name} for name in PASSWORDS]})
        identity = {"ssl.key.location": str(work / "tls.key"), "ssl.certificate.location": str(work / "tls.crt")}
        plain = {**login(work, "admin"), **identity, "sasl.mechanism": "PLAIN"}
        with ProducerAndGroup(release.bootstrap, report, plain):
            scram = {"bootstrap.servers": release.bootstrap, **QUIET, **login(work, "admin")}
            assert len(AdminClient({**scram, **identity}).list_topics(timeout=LIMIT_S).brokers) == 3
            errors: list[KafkaError] = []
            stranger = AdminClient({**scram, "error_cb": errors.append})
            until("a client without a certificate is refused",
                  lambda: stranger.poll(0) and any("certificate required" in error.str() for error in errors))


def assert_rights(work: Path, release: Release) -> None:
    """A user without ACLs logs in and may do nothing. The registry wants a login."""
    alice = AdminClient({"bootstrap.servers": release.bootstrap, **QUIET, **login(work, "alice")})
    refusal = alice.create_topics([NewTopic("of-alice", 1)])["of-alice"].exception(LIMIT_S)
    assert isinstance(refusal, KafkaException) and refusal.args[0] == KafkaError.TOPIC_AUTHORIZATION_FAILED, refusal
    for given, status in ((None, 401), (basic("admin", "wrong"), 401), (basic("admin", PASSWORDS["admin"]), 200)):
        Web(f"https://{release.host('-registry')}:8081", given, work / "ca.crt").get("/subjects").ok(status)


def login(work: Path, user: str) -> dict[str, str]:
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": str(work / "ca.crt"),
            "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": PASSWORDS[user]}


def issue(work: Path, release: Release) -> bytes:
    """Puts a new key and its certificate into the Secret, as cert-manager would. Returns the certificate."""
    if not (work / "ca.crt").exists():
        must("openssl", "req", "-x509", *KEY, "-keyout", work / "ca.key", "-out", work / "ca.crt", "-subj", "/CN=ca")
    names = [f"*.{release.host('-headless')}", release.host(), release.host("-registry")]
    must("openssl", "req", "-x509", *KEY, "-keyout", work / "tls.key", "-out", work / "tls.crt", "-subj", f"/CN={NAME}",
         "-CA", work / "ca.crt", "-CAkey", work / "ca.key", "-addext", "basicConstraints=CA:false",
         "-addext", "subjectAltName=" + ",".join(f"DNS:{name}" for name in names))
    files = [f"--from-file={work / name}" for name in ("tls.key", "tls.crt", "ca.crt")]
    secret = release.kubectl("create", "secret", "generic", "certificate", *files, "--dry-run=client", "--output=json")
    release.kubectl("apply", "--filename=-", given=secret)
    return ssl.PEM_cert_to_DER_cert((work / "tls.crt").read_text())


def shown(work: Path, host: str, port: int) -> bytes | None:
    """The certificate of a listener."""
    context = ssl.create_default_context(cafile=work / "ca.crt")
    with context.wrap_socket(socket.create_connection((host, port), LIMIT_S), server_hostname=host) as connection:
        return connection.getpeercert(binary_form=True)
