"""A running broker and its addresses."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from ._faults import Faults
from ._process import Process
from ._seed import apply_groups, resolve, setting_text


def start(*names: str, topics: Iterable[str] = (), nodes: int = 1,
          settings: Mapping[str, str | int | float | bool] | None = None, config: str | os.PathLike[str] | None = None,
          seed: str | os.PathLike[str] | None = None, timeout_s: float = 30,
          groups: Mapping[str, Mapping[str, str | int | float | bool]] | None = None) -> Broker:
    """Starts a broker on free ports, and returns when it is ready. Raises `OttlaError` if it does not start.

    `names` and `topics` are the topics to create, each as "NAME" or "NAME:PARTITIONS". `settings` are server.properties
    settings, and `config` is the path of a server.properties file. `seed` is a directory for `ottla dev --seed`.
    A relative path that the working directory lacks is resolved from the calling file. `groups` are the settings of
    each group, such as {"workers": {"share.auto.offset.reset": "earliest"}}.
    """
    caller = sys._getframe(1).f_globals.get("__file__")
    arguments = [f"--nodes={nodes}"]
    if config is not None:
        arguments.append(f"--config={resolve(config, caller)}")
    if seed is not None:
        arguments.append(f"--seed={resolve(seed, caller)}")
    for key, value in (settings or {}).items():
        arguments.append(f"--override={key}={setting_text(value)}")
    names += (topics,) if isinstance(topics, str) else tuple(topics)
    for topic in names:
        if not isinstance(topic, str):
            raise TypeError(f'pass each topic as a separate string, as in start("orders:3", "payments"), not {topic!r}')
    process = Process([*arguments, "--", *names])
    try:
        broker = Broker(process, process.wait_until_ready(timeout_s))
        if groups:
            apply_groups(groups, broker.bootstrap_servers, broker.data_dir)
        return broker
    except BaseException:
        process.stop()
        raise


@dataclass(frozen=True)
class Node:
    """A node of the cluster, with the HOST:PORT at which it serves Kafka clients."""

    id: int
    address: str


class Broker:
    """A single node or a cluster. It stops on `stop`, at the end of a `with` block, or when this process exits."""

    def __init__(self, process: Process, addresses: Mapping[str, Any]) -> None:
        self._process = process
        self.bootstrap_servers: str = addresses["bootstrap_servers"]
        self.registry_url: str = addresses["registry_url"]
        self.rest_url: str = addresses["rest_url"]
        self.console_url: str = addresses["console_url"]
        self.metrics_url: str = addresses["metrics_url"]
        self.faults_url: str = addresses["faults_url"]
        self.data_dir: str = addresses["data_dir"]
        self.pid: int = addresses["pid"]
        self.nodes: list[Node] = [Node(**node) for node in addresses["nodes"]]
        self.faults: Faults = Faults(self.faults_url)

    def log(self) -> str:
        """The broker's log, also available after it stops: warnings and errors, unless OTTLA_LOG sets another level."""
        return self._process.log()

    def stop(self) -> None:
        """Stops the broker and deletes its data. Further calls, and calls from a forked child, have no effect."""
        self._process.stop()

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *exception: object) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<ottla.Broker at {self.bootstrap_servers}>"
