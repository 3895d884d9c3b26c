"""The ports that the harness gives to brokers."""

import socket

import pytest

from harness.broker import free_ports


def test_exhausted_range_names_the_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    (claimed,) = free_ports(1)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        for port in (claimed, listener.getsockname()[1]):
            monkeypatch.setenv("OTTLA_PORTS", f"{port}-{port}")
            with pytest.raises(RuntimeError, match=f"{port}-{port}: set OTTLA_PORTS"):
                free_ports(1)
