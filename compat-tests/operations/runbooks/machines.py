"""Nodes as an operator has them: a folder with a `server.properties`, a service that starts and stops, a shell.

Invariants: only processes that were started here are signalled; every wait ends with its condition or at a deadline.
"""

import os
import re
import shutil
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from harness.broker import READY, free_ports
from harness.cluster import CLUSTER_ID, QUICK
from harness.report import Report, log
from harness.waiting import until

LIMIT_S = 180
DOCS = Path(__file__).resolve().parents[3] / "docs"
TOOLS = ("configs", "features", "leader-election", "metadata-quorum", "reassign-partitions", "topics")
DIRECTORIES = ("AAAAAAAAAAAAAAAAAAAD6Q", "AAAAAAAAAAAAAAAAAAAD6g", "AAAAAAAAAAAAAAAAAAAD6w")


def expect(holds: object, seen: object) -> None:
    """Fails with what was seen."""
    if not holds:
        raise AssertionError(str(seen))


class Machine:
    """One node. `ports` maps the ports of the docs to its own."""

    def __init__(self, work: Path, number: int, shared: dict[str, str]) -> None:
        self.number, self.shared = number, shared
        self.folder = work / f"node-{number}"
        self.folder.mkdir(parents=True)
        self.data = self.folder / "data"
        self.log = self.folder / "log"
        self.log.touch()
        self.ports = self.new_ports()
        self.program = os.environ["OTTLA_BIN"]
        self.process: subprocess.Popen[bytes] | None = None
        self.log_start = 0

    @staticmethod
    def new_ports() -> dict[int, int]:
        """Free ports for clients, controllers and metrics."""
        return dict(zip((9092, 9093, 9404), free_ports(3), strict=True))

    def address(self, port: int = 9092) -> str:
        """Where this node has what the docs have on `port`."""
        return f"127.0.0.1:{self.ports[port]}"

    def configure(self, settings: dict[str, str]) -> None:
        """Writes its `server.properties`."""
        roles = settings.get("process.roles", "broker,controller")
        listeners = {"broker": f"PLAINTEXT://{self.address()}", "controller": f"CONTROLLER://{self.address(9093)}"}
        own = {"node.id": self.number, "process.roles": roles, "controller.listener.names": "CONTROLLER",
               "listeners": ",".join(listeners[role] for role in roles.split(",")), "log.dirs": self.data,
               "ottla.metrics.listener": self.address(9404), "group.initial.rebalance.delay.ms": 0,
               **self.shared, **settings}
        (self.folder / "server.properties").write_text("".join(f"{key}={value}\n" for key, value in own.items()))

    def ottla(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Runs a subcommand with this node's settings."""
        return subprocess.run([self.program, *words, "--config", "server.properties"], cwd=self.folder, input=stdin,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=LIMIT_S, check=False)

    def must(self, *words: str) -> str:
        """Runs a subcommand that has to succeed."""
        done = self.ottla(*words)
        expect(done.returncode == 0, done.stdout)
        return done.stdout

    def format(self, *options: str) -> None:
        """`ottla storage format`."""
        self.must("storage", "format", "--cluster-id", CLUSTER_ID, *options)

    def start(self) -> None:
        """Starts the process, and waits for nothing."""
        expect(not self.runs(), f"node {self.number} runs already")
        self.log_start = self.log.stat().st_size
        with self.log.open("ab") as out:
            self.process = subprocess.Popen([self.program, "--config", "server.properties"], cwd=self.folder,
                                            stdin=subprocess.DEVNULL, stdout=out, stderr=out)

    def runs(self) -> bool:
        """True while its process lives."""
        return self.process is not None and self.process.poll() is None

    def said(self) -> str:
        """The log of its last process."""
        return self.log.read_bytes()[self.log_start:].decode(errors="replace")

    def await_ready(self) -> None:
        """Waits until the process has said that it serves."""
        until(f"node {self.number} starts", lambda: bool(READY.search(self.said())) or not self.runs())
        expect(self.runs(), f"node {self.number} has ended: {self.said()[-1500:]}")

    def await_refusal(self, words: str) -> None:
        """Waits until the process has ended with an error that has these words."""
        until(f"node {self.number} ends", lambda: not self.runs())
        last = self.said().splitlines()[-1]
        expect(self.process and self.process.returncode == 1 and words in last, last)

    def stop(self) -> None:
        """SIGTERM, and waits for the end."""
        if self.process:
            self.process.terminate()
            self.process.wait(LIMIT_S)

    def kill(self) -> None:
        """SIGKILL, and waits for the end."""
        if self.process:
            self.process.kill()
            self.process.wait()

    def lose_disk(self) -> None:
        """Its process is killed, and its disk is replaced by an empty one."""
        self.kill()
        shutil.rmtree(self.data)

    def health(self, page: str) -> tuple[int, str]:
        """Status and text of a health page; status 0 if it does not answer."""
        try:
            with urllib.request.urlopen(f"http://{self.address(9404)}/health/{page}", timeout=10) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode()
        except OSError as failure:
            return 0, str(failure)

    def await_health(self, page: str) -> None:
        """Waits until this health page says yes."""
        until(f"/health/{page} of node {self.number}", lambda: self.health(page)[0] == 200)


def with_key_ring(script: str, node: Machine) -> str:
    """Adds the steps of docs/operate/encryption.md: the ring is copied beside a backup, and given to what reads
    that."""
    ring = node.folder / "copied.ring"
    script = re.sub(r"^(ottla backup .*)$", rf"\1\ncp {node.data}/key-ring {ring}", script, flags=re.MULTILINE)
    script = re.sub(r"^(ottla restore /.*)$", rf"\1\ncp {ring} {node.data}/key-ring", script, flags=re.MULTILINE)
    flags = f"--config server.properties --key-ring {ring}"
    return re.sub(r"^(ottla restore-topic .*)$", rf"\1 {flags}", script, flags=re.MULTILINE)


class Site:
    """Three machines. `roles` says which of them the docs mean by node 1, 2 and 3."""

    def __init__(self, work: Path, report: Report) -> None:
        self.work, self.report = work, report
        # What every node, and every topic under load, has beside its own settings.
        self.shared: dict[str, str] = {}
        self.topic_settings: dict[str, str] = {}
        self.nodes = [Machine(work, number, self.shared) for number in (1, 2, 3)]
        self.roles = dict(enumerate(self.nodes, 1))
        self.extras: list[Machine] = []
        self.bin = work / "bin"
        self.bin.mkdir()
        (self.bin / "ottla").symlink_to(os.environ["OTTLA_BIN"])
        for name in TOOLS:
            script = self.bin / f"kafka-{name}"
            script.write_text(f'#!/bin/sh\nexec "$OTTLA_KAFKA_SCRIPTS/tool" kafka-{name} "$@"\n')
            script.chmod(0o755)

    @property
    def bootstrap(self) -> str:
        """Every node, for clients."""
        return ",".join(node.address() for node in self.nodes)

    def settings(self, dynamic: bool) -> dict[str, str]:
        """The settings that all nodes share."""
        if dynamic:
            return {**QUICK, "controller.quorum.bootstrap.servers": ",".join(n.address(9093) for n in self.nodes)}
        return {**QUICK, "controller.quorum.voters": ",".join(f"{n.number}@{n.address(9093)}" for n in self.nodes)}

    def report_records(self, count: int) -> None:
        """Reports how many records the case has counted."""
        self.report.figure(self.work.name, count, "records")

    def use_tier(self) -> None:
        """Encrypts everything, and moves the records of topics under load to a tier at once."""
        (self.work / "bucket").mkdir()
        (self.work / "root.key").write_text(self.shell(self.nodes[0], "ottla encryption new-root-key\n"))
        self.shared.update({
            "ottla.tier.url": f"file://{self.work}/bucket", "ottla.encryption.root.key": f"file:{self.work}/root.key",
            "ottla.encrypt": "true", "remote.log.manager.task.interval.ms": "200", "ottla.tier.metadata.runs": "16",
            "log.retention.check.interval.ms": "200", "ottla.tier.delete.delay.ms": "1000",
            "ottla.tier.restore.point.interval.ms": "1000"})
        self.topic_settings.update({"remote.storage.enable": "true", "segment.ms": "200", "local.retention.ms": "1"})

    def found(self, dynamic: bool = False) -> None:
        """Formats and starts a new cluster."""
        first = ",".join(f"{n.number}@{n.address(9093)}:{DIRECTORIES[n.number - 1]}" for n in self.nodes)
        for node in self.nodes:
            node.configure(self.settings(dynamic))
            node.format(*(["--initial-controllers", first] if dynamic else []))
        self.start(*self.nodes)

    def add(self, number: int, settings: dict[str, str]) -> Machine:
        """One more machine."""
        self.extras.append(Machine(self.work, number, self.shared))
        self.extras[-1].configure(settings)
        return self.extras[-1]

    @staticmethod
    def start(*nodes: Machine) -> None:
        """Starts these nodes together, and waits until they serve."""
        for node in nodes:
            node.start()
        for node in nodes:
            node.await_ready()

    def choose_newest(self, printed: str) -> None:
        """Gives the role of node 1 to the node whose metadata ends at the highest offset."""
        ends = {int(node): int(end) for node, end in re.findall(r"Node (\d+) .* ends at offset (\d+)", printed)}
        expect(len(ends) == len(self.nodes), printed)
        self.roles = dict(enumerate(sorted(self.nodes, key=lambda node: -ends[node.number]), 1))

    def follow(self, heading: str, block: int = 0, on: tuple[int, ...] = (),
               page: str = "operate/operations.md") -> str:
        """Runs one block of commands under a heading of the docs, on the nodes that it names or else `on` these."""
        section = re.split(r"\n#{2,3} ", (DOCS / page).read_text().split(f"# {heading}\n", 1)[1])[0]
        parts = re.split(r"^# on (.*)\n", section.split("```\n")[1 + 2 * block], flags=re.MULTILINE)
        expect(len(parts) > 1 and not parts[0], f"{heading}: a block begins with the nodes that it is for")
        printed = ""
        for where, commands in zip(parts[1::2], parts[2::2], strict=True):
            for role in on or map(int, re.findall(r"\d", where)):
                printed += self.run(self.roles[role], commands)
        return printed

    def run(self, node: Machine, commands: str) -> str:
        """Runs commands in a node's folder, and answers yes. `systemctl` is this program."""
        printed = ""
        for at, part in enumerate(re.split(r"^systemctl (\w+) ottla\n", commands, flags=re.MULTILINE)):
            if at % 2:
                for action in {"start": [node.start], "stop": [node.stop], "restart": [node.stop, node.start]}[part]:
                    action()
            elif part:
                printed += self.shell(node, part)
        return printed

    def shell(self, node: Machine, script: str) -> str:
        """Runs a script with this site's addresses and paths in the place of the docs'."""
        script = re.sub(r"host-(\d):(\d+)", lambda found: self.roles[int(found[1])].address(int(found[2])), script)
        script = script.replace("localhost:9404", node.address(9404)).replace("/var/lib/ottla", str(node.data))
        script = script.replace("/backup/", f"{node.folder}/backup/")
        if self.shared:
            script = with_key_ring(script, node)
        env = {**os.environ, "PATH": f"{self.bin}:{os.environ['PATH']}", "CLUSTER_ID": CLUSTER_ID}
        done = subprocess.run(["timeout", str(LIMIT_S), "bash", "-euc", script], cwd=node.folder, env=env, text=True,
                              input="yes\n", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
        log(f"node {node.number}: {script}{done.stdout[-1500:]}")
        expect(done.returncode == 0, f"exit code {done.returncode}: {done.stdout[-400:]} {node.said()[-400:]}")
        return done.stdout

    def await_health(self, page: str) -> None:
        """Waits until this health page of every node says yes."""
        for node in self.nodes:
            node.await_health(page)

    def close(self) -> None:
        """Kills whatever runs, and fails if a node has panicked."""
        for node in self.nodes + self.extras:
            node.kill()
        for node in self.nodes + self.extras:
            expect(b"panicked at" not in node.log.read_bytes(), f"node {node.number} has panicked")
