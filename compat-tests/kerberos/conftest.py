"""One KDC, one Ottla broker and one Apache Kafka broker for the whole suite."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

pytest.register_assert_rewrite("tickets", "harness.sasl")

from kdc import AES_TYPES, Kdc  # noqa: E402
from rules import LISTENERS  # noqa: E402

from harness import toolchain  # noqa: E402
from harness.sasl import SaslBroker, running  # noqa: E402


@pytest.fixture(scope="session")
def kdc() -> Iterator[Kdc]:
    """For each AES type N, it has the service aesN and the users with-N and without-N (pre-authentication)."""
    started = Kdc(Path(os.environ["OTTLA_WORK"]) / "kdc")
    started.add("alice")
    for service in ("kafka", "other", "rotated-ottla", "rotated-kafka"):
        started.add_service(service)
    # The key of another service in the same keytab must not make its tickets acceptable.
    started.admin("ktadd", "-norandkey", "-k", started.keytab("kafka/localhost"), "other/localhost")
    for number, name in AES_TYPES.items():
        started.add_service(f"aes{number}", name)
        started.add(f"with-{number}", name)
        started.add(f"without-{number}", name, preauthentication=False)
    yield started
    started.close()


@pytest.fixture(scope="session")
def ottla_broker(kdc: Kdc) -> Iterator[SaslBroker]:
    yield from _serve("ottla", kdc)


@pytest.fixture(scope="session")
def kafka_broker(kdc: Kdc) -> Iterator[SaslBroker]:
    toolchain.need("java", "mvn")
    yield from _serve("kafka", kdc)


@pytest.fixture(params=["ottla", "kafka"])
def broker(request: pytest.FixtureRequest) -> SaslBroker:
    """Runs a test against both brokers, so that Kafka confirms what the test expects of Ottla."""
    return request.getfixturevalue(f"{request.param}_broker")


def _serve(kind: str, kdc: Kdc) -> Iterator[SaslBroker]:
    listeners = {"MAIN": kdc.listener(), "ROTATED": kdc.listener(f"rotated-{kind}"),
                 "EXPIRING": {**kdc.listener(), "gssapi.connections.max.reauth.ms": "600000"}}
    listeners |= {f"AES{number}": kdc.listener(f"aes{number}") for number in AES_TYPES}
    listeners |= {name: {**kdc.listener(), "sasl.kerberos.principal.to.local.rules": rules}
                  for rules, name in LISTENERS.items()}
    started = SaslBroker(kind, Path(os.environ["OTTLA_WORK"]), listeners, kdc.java_options)
    with running(started):
        yield started
