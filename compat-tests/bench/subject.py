"""A broker that is measured: its bare process, spawned and read through /proc.

Invariants: what is measured is the broker's own process, never a script around it. A Kafka is therefore set up through
the scripts once, which also formats its directory; from then on the command line that they arrived at is spawned
directly. Both get their defaults, but for the rebalance delay (harness.broker.COMMON) and single replicas.
"""

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TypeVar

from bench import wire
from bench.progress import say
from bench.settling import has_upkeep_left
from harness.broker import START_LIMIT_S, Broker, Target, free_ports
from harness.cluster import Cluster

T = TypeVar("T")
# What kafka-server-start.sh gives the JVM. Of two contradicting options the JVM takes the later.
KAFKA_JVM = ["-server", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
             "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"]
# A broker is quiet when it used at most so much CPU in a window; what it did before that belongs to the work before.
# An idle JVM needs a few hundredths of a core for itself.
QUIET_WINDOW_S, QUIET_CPU_S, QUIET_LIMIT_S = 0.4, 0.02, 60
# Two readings of memory are equal within this share: a JVM never stands quite still.
STILL_WINDOW_S, STILL_SHARE, STILL_LIMIT_S = 2, 0.005, 60


@dataclass(frozen=True)
class Contestant:
    """One of the brokers that are compared."""

    name: str
    title: str
    target: Target
    settings: dict = field(default_factory=dict)

    def having(self, settings: dict[str, str]) -> "Contestant":
        """The same with more settings; those that it has already stay."""
        return replace(self, settings={**settings, **self.settings})

    def cluster(self, work: Path, size: int, settings: dict[str, str]) -> Cluster:
        """Nodes that do not run yet. Their JVMs get the options that Kafka ships with, not those of the test suites."""
        cluster = Cluster(work, size, settings, self.target)
        for node in cluster.nodes:
            # This variable overrides the command line. It cannot contain the launcher's option -server.
            node.env["_JAVA_OPTIONS"] = " ".join(option for option in KAFKA_JVM if option != "-server")
        return cluster

    def subject(self, work, name, stores=None):
        """A broker with a data directory of its own, prepared to be spawned. `stores`: the keys of its TLS."""
        subject = Subject(self, Path(work) / self.name, name)
        if stores:
            subject.encrypt(stores)
        subject.prepare()
        return subject


class Subject(Broker):
    """One broker under measurement. `remarks` are for the reader of the result."""

    def __init__(self, contestant, work, name):
        super().__init__(contestant.target, work, contestant.settings, name=name)
        self.contestant = contestant
        self.command = []
        self.remarks = []
        # What Kafka's tools are told to connect with TLS.
        self.reached_by_tls = []

    @property
    def name(self):
        """Of the contestant."""
        return self.contestant.name

    def encrypt(self, stores):
        """Adds a listener with TLS, for the tools."""
        (port,) = free_ports(1)
        listeners = f"PLAINTEXT://{self.bootstrap},ENCRYPTED://{self.host}:{port}"
        controller = f",CONTROLLER://{self.host}:{self.second_port}" if self.target.kind == "kafka" else ""
        self.settings.update({
            "listeners": listeners + controller,
            "advertised.listeners": listeners,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,ENCRYPTED:SSL,CONTROLLER:PLAINTEXT",
            **stores.settings(),
        })
        client = stores.folder / "client.properties"
        client.write_text("security.protocol=SSL\nssl.truststore.type=PEM\n"
                          f"ssl.truststore.location={stores.folder / 'ca.pem'}\n", encoding="utf-8")
        self.reached_by_tls = ["--bootstrap-server", f"{self.host}:{port}", "--command-config", str(client)]

    def prepare(self):
        """Finds out the command line of the bare process."""
        self.work.mkdir(parents=True, exist_ok=True)
        if self.target.kind == "ottla":
            self.command = self.target.command(self)
            return
        self.start()
        self.command = as_shipped(Path(f"/proc/{self.pid}/cmdline").read_text().split("\0")[:-1])
        self.stop()

    @contextmanager
    def running(self, steps):
        """Spawns the process and waits until `steps` were accepted; yields the milliseconds from spawn to then.

        Ends it cleanly at the end of the block, and kills it if the block fails.
        """
        env = {name: value for name, value in os.environ.items() if not name.startswith("KAFKA_")}
        try:
            with open(self.log, "ab") as out:
                began = time.monotonic()
                self.process = subprocess.Popen(self.command, cwd=self.work, env={**env, **self.env},
                                                stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT)
            accepted = wire.insist(self, steps, START_LIMIT_S[self.target.kind])
            yield (accepted - began) * 1000
            code = self.stop()
            if code != 0 and self.target.kind == "ottla":
                raise RuntimeError(f"exit code {code} after SIGTERM; end of its log:\n{self.log_tail()}")
        finally:
            self.kill()  # nothing if it has ended

    def quiet_cpu_s(self):
        """Waits until what was begun is finished too (flushes, sealing); the CPU time up to then."""
        before, deadline = self.cpu_s(), time.monotonic() + QUIET_LIMIT_S
        while True:
            time.sleep(QUIET_WINDOW_S)
            now = self.cpu_s()
            if now - before <= QUIET_CPU_S and not has_upkeep_left(self):
                return before
            if time.monotonic() > deadline:
                self._remark(f"still busy {QUIET_LIMIT_S} s after its work; its CPU time includes those")
                return now
            before = now

    def cpu_s_of(self, work: Callable[[], T]) -> tuple[T, float]:
        """Does `work` once the broker is quiet. Returns its result and its CPU time, with what the broker put off."""
        self.quiet_cpu_s()
        before = self.cpu_s()
        result = work()
        return result, self.quiet_cpu_s() - before

    def still_memory_mb(self):
        """Resident memory in MB, once two readings agree."""
        before, deadline = self.memory_bytes(), time.monotonic() + STILL_LIMIT_S
        while True:
            time.sleep(STILL_WINDOW_S)
            now = self.memory_bytes()
            if abs(now - before) <= before * STILL_SHARE:
                return now / 1e6
            if time.monotonic() > deadline:
                self._remark(f"memory still moved after {STILL_LIMIT_S} s, {now / 1e6:.1f} MB is the last reading")
                return now / 1e6
            before = now

    def _remark(self, text):
        self.remarks.append(f"{self.contestant.title}: {text}")
        say(self.remarks[-1])


def as_shipped(command):
    """Kafka's command line with the JVM options of its own start script."""
    if "-cp" not in command:
        raise RuntimeError(f"this is not the command line of a Kafka: {' '.join(command)}")
    at = command.index("-cp")
    return command[:at] + KAFKA_JVM + command[at:]
