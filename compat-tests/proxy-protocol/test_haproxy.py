"""Behind HAProxy, ACLs and connection limits apply to the client's address, and never to the proxy's."""

import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from proxied import LISTENERS, PROXY, ProxiedBroker, haproxy, may_describe, server_states

from harness.refused import produce
from harness.sasl import running
from harness.waiting import until

LIMIT = 3


@pytest.fixture(scope="module")
def broker() -> Iterator[ProxiedBroker]:
    limits = {"max.connections.per.ip": str(LIMIT), "max.connections.per.ip.overrides": "127.0.0.1:100,127.0.0.2:100"}
    started = ProxiedBroker(Path(os.environ["OTTLA_WORK"]) / "proxied", limits)
    with running(started), haproxy(started):
        for topic, host in {"first": "127.0.0.1", "second": "127.0.0.2", "proxy": PROXY}.items():
            started.restrict(topic, host)
        yield started


@pytest.mark.parametrize("listener", LISTENERS)
def test_host_acl(broker: ProxiedBroker, listener: str) -> None:
    with broker.connect(listener, "127.0.0.2") as connection:
        assert [topic for topic in ("first", "second", "proxy") if may_describe(connection, topic)] == ["second"]
    broker.await_refusal("TOPIC_AUTHORIZATION_FAILED", "first", "127.0.0.2")


@pytest.mark.parametrize("listener", LISTENERS)
def test_librdkafka(broker: ProxiedBroker, listener: str) -> None:
    """The library cannot choose its source address, so it connects from 127.0.0.1."""
    settings = {"bootstrap.servers": f"{broker.host}:{broker.proxy_ports[listener]}",
                "security.protocol": LISTENERS[listener][0], "ssl.ca.location": str(broker.certificate)}
    assert produce(settings, "first", bytes(500_000)) == ""
    assert produce(settings, "proxy") == "TOPIC_AUTHORIZATION_FAILED"


@pytest.mark.parametrize("listener", LISTENERS)
def test_connection_limit(broker: ProxiedBroker, listener: str) -> None:
    """Two clients reach their limits, although the proxy then has twice as many connections."""
    clients = [f"127.0.0.{base + list(LISTENERS).index(listener)}" for base in (30, 40)]
    with ExitStack() as held:
        for client in clients:
            for _ in range(LIMIT):
                connection = broker.connect(listener, client)
                held.enter_context(connection)
                assert not connection.call("ApiVersions", 0)["error_code"]
            assert not broker.is_served(listener, client)
            broker.await_refusal(f"{client} reached the max.connections.per.ip limit")
    until("closed connections no longer count", lambda: broker.is_served(listener, clients[0]))


@pytest.mark.parametrize("checks", ["tcp", "tls"])
def test_health_checks(work: Path, checks: str) -> None:
    """HAProxy marks a listener UP after five checks in a row. None of them counts as a rejected connection."""
    broker = ProxiedBroker(work)
    with haproxy(broker, checks):
        until("all listeners are down", lambda: server_states(broker) == dict.fromkeys(LISTENERS, "DOWN"))
        with running(broker):
            until("all listeners are up", lambda: server_states(broker) == dict.fromkeys(LISTENERS, "UP"))
            assert all(broker.is_served(listener, "127.0.0.2") for listener in LISTENERS)
            assert broker.refusals() == []
            assert "PROXY protocol" not in broker.log.read_text()
