"""One identity provider, one Ottla broker, and one Apache Kafka broker with Strimzi's library, for the whole suite."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from options import LISTENERS, PRINCIPAL_BUILDER, VARIABLES, listener
from provider import Provider

from harness import toolchain
from harness.sasl import SaslBroker, running
from harness.stores import must

KAFKA_VERSION = "4.4.0"


@pytest.fixture(scope="session")
def provider() -> Iterator[Provider]:
    toolchain.need("openssl")
    started = Provider(Path(os.environ["OTTLA_WORK"]) / "provider")
    yield started
    started.close()


@pytest.fixture(scope="session")
def kafka_home() -> dict[str, str]:
    """The variable with which Kafka's scripts use Kafka's jars together with Strimzi's."""
    strimzi = Path(toolchain.java_jars(Path(__file__).resolve().parent, KAFKA_VERSION)).parent
    kafka = Path(must(Path(os.environ["OTTLA_KAFKA_SCRIPTS"]) / "install").splitlines()[-1]) / "libs"
    home = Path(os.environ["OTTLA_WORK"]) / "kafka-home"
    (home / "libs").mkdir(parents=True)
    (home / ".complete").touch()
    # Where both have a library, Kafka's version is used.
    jars = {re.sub(r"-\d.*", "", jar.name): jar for jar in strimzi.iterdir()}
    for jar in kafka.iterdir():
        jars.pop(re.sub(r"-\d.*", "", jar.name), None)
    for jar in [*kafka.iterdir(), *jars.values()]:
        (home / "libs" / jar.name).symlink_to(jar)
    return {"OTTLA_KAFKA_HOME": str(home)}


@pytest.fixture(scope="session")
def ottla_broker(provider: Provider) -> Iterator[SaslBroker]:
    yield from _serve("ottla", provider, {})


@pytest.fixture(scope="session")
def kafka_broker(provider: Provider, kafka_home: dict[str, str]) -> Iterator[SaslBroker]:
    yield from _serve("kafka", provider, kafka_home)


@pytest.fixture(params=["ottla", "kafka"])
def broker(request: pytest.FixtureRequest) -> SaslBroker:
    """Runs a test against both brokers, so that Kafka confirms what the test expects of Ottla."""
    return request.getfixturevalue(f"{request.param}_broker")


def _serve(kind: str, provider: Provider, env: dict[str, str]) -> Iterator[SaslBroker]:
    listeners = {name: listener(provider, options) for name, options in LISTENERS.items()}
    started = SaslBroker(kind, Path(os.environ["OTTLA_WORK"]), listeners)
    started.settings |= PRINCIPAL_BUILDER
    started.env |= VARIABLES | env
    with running(started):
        yield started
