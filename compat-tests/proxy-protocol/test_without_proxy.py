"""Which connections must begin with a header, and which must not. These cases need no HAProxy."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
from proxied import LISTENERS, PROXY, SETTING, ProxiedBroker, header_of, may_describe

from harness.broker import Broker, Target
from harness.sasl import running, startup_error

ALLOWED = "127.0.0.2"


@pytest.fixture(scope="module")
def broker() -> Iterator[ProxiedBroker]:
    started = ProxiedBroker(Path(os.environ["OTTLA_WORK"]) / "direct")
    with running(started):
        started.restrict("ipv4", ALLOWED)
        started.restrict("ipv6", "2001:db8:0:0:0:0:0:7")
        yield started


@pytest.mark.parametrize("listener", LISTENERS)
def test_header_names_the_client(broker: ProxiedBroker, listener: str) -> None:
    clients = {ALLOWED: ["ipv4"], f"::ffff:{ALLOWED}": ["ipv4"], "2001:db8::7": ["ipv6"], "127.0.0.3": []}
    for client, topics in clients.items():
        with broker.connect(listener, PROXY, header_of(listener, client)) as connection:
            assert [topic for topic in ("ipv4", "ipv6") if may_describe(connection, topic)] == topics, client


@pytest.mark.parametrize("listener", LISTENERS)
def test_header_from_unlisted_address(broker: ProxiedBroker, listener: str) -> None:
    source = f"127.0.0.{20 + list(LISTENERS).index(listener)}"
    assert broker.is_served(listener, source, b"")
    assert not broker.is_served(listener, source, header_of(listener, ALLOWED))
    broker.await_refusal(f"PROXY protocol header (version {listener[1]})", SETTING, source)


@pytest.mark.parametrize("listener", LISTENERS)
def test_header_missing(broker: ProxiedBroker, listener: str) -> None:
    source = f"127.0.0.{8 + list(LISTENERS).index(listener)}"
    assert not broker.is_served(listener, source, b"")
    broker.await_refusal(f"Listener {listener} expects a PROXY protocol header from {source}")


@pytest.mark.parametrize("listener", LISTENERS)
def test_header_twice(broker: ProxiedBroker, listener: str) -> None:
    """A client behind the proxy cannot name another address, even if its own is in a listed network."""
    assert not broker.is_served(listener, PROXY, header_of(listener, "127.0.0.9") + header_of(listener, ALLOWED))


def test_header_malformed(broker: ProxiedBroker) -> None:
    binary = header_of("V2", ALLOWED)
    for header in (b"PROXY TCP4 a b 1 2\r\n", b"PROXY " + b"x" * 200, binary[:12] + b"\x31" + binary[13:]):
        assert not broker.is_served("V2", PROXY, header), header


@pytest.mark.parametrize(("setting", "value", "words"), [
    (SETTING, PROXY, f"listener.name.<listener>.{SETTING}"),
    (f"listener.name.plaintext.{SETTING}", "127.0.0.0/33", "127.0.0.0/33"),
], ids=["without_listener", "invalid_network"])
def test_header_setting(work: Path, setting: str, value: str, words: str) -> None:
    assert words in startup_error(Broker(Target.from_env("ottla"), work, {setting: value}))
