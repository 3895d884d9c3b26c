"""The containers of the stand-in engine: a scratch root, namespaces, an address on a bridge, and published ports.

The scratch root has this machine's /usr, `OTTLA_BIN` and the files of docker/. There is no cgroup or seccomp filter.

Invariant: everything here runs in the namespaces of suite.py.
"""

import contextlib
import io
import itertools
import os
import secrets
import shlex
import signal
import socket
import subprocess
import tarfile
import threading
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from container import IMAGE_COMMAND, IMAGE_FOLDER, IMAGE_USER, IMAGE_VARIABLES, SYSTEM_MOUNTS, make_image
from harness.bridge import SUBNET
from harness.stores import must
from harness.waiting import until

Json = dict[str, Any]
NUMBERS = itertools.count(2)
# As in the Dockerfile, `sh` is bash, and three directories are volumes. All containers share one hosts file.
IMAGE_MOUNTS = """
mount --bind -o ro /bin/bash "root$(readlink -f /bin/sh)"
for volume in etc/kafka/secrets var/lib/kafka/data mnt/shared/config; do mount --bind root/$volume root/$volume; done
mount --bind -o ro ../hosts root/etc/hosts
"""


class Container:
    """A container as `POST /containers/create` describes it in `config`."""

    def __init__(self, work: Path, config: Json) -> None:
        self.id, self.config, self.number = secrets.token_hex(32), config, next(NUMBERS)
        self.hostname = config.get("Hostname") or self.id[:12]
        self.address, self.folder = f"{SUBNET}.{self.number}", work / self.id[:12]
        self.log = self.folder / "log"
        self.process: subprocess.Popen[bytes] | None = None
        self.pid, self.started_at = 0, "0001-01-01T00:00:00Z"
        self.listeners: dict[str, socket.socket] = {}
        self.files = make_image(self.folder / "image")
        for name in ("log", "hosts", "resolv.conf"):
            (self.folder / name).touch()
        networks = (config.get("NetworkingConfig") or {}).get("EndpointsConfig") or {}
        aliases = [alias for network in networks.values() for alias in network.get("Aliases") or []]
        with open(work / "hosts", "a") as hosts:
            hosts.write(f"{self.address} {' '.join([self.hostname, *aliases])}\n")

    def start(self) -> None:
        name = f"n{self.number}"
        must("sh", "-ec", f"""
            ip netns add {name}
            ip link add v{self.number} master containers up type veth peer name eth0 netns {name}
            ip -n {name} address add {self.address}/24 dev eth0
            ip -n {name} link set eth0 up
            ip -n {name} link set lo up""")
        for port in self.config["HostConfig"].get("PortBindings") or {}:
            self.listeners[port] = socket.create_server(("127.0.0.1", 0))
            target = (self.address, int(port.split("/")[0]))
            threading.Thread(target=publish, args=(self.listeners[port], target), daemon=True).start()
        command = [*(self.config.get("Entrypoint") or []), *(self.config.get("Cmd") or [])] or IMAGE_COMMAND
        script = [SYSTEM_MOUNTS, IMAGE_MOUNTS, shlex.join(["hostname", self.hostname]), 'echo "$pid" >pid',
                  shlex.join(["exec", "chroot", "root", *self._as_user(), *command])]
        namespaces = ["nsenter", f"--net=/run/netns/{name}", "unshare", "--mount", "--uts", "--pid", "--fork"]
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([*namespaces, "sh", "-ec", "\n".join(script), self.files], cwd=self.folder,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT)
        self.pid = int(until("the container starts", self._reported_pid))
        self.files, self.started_at = self.folder / "root", datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def extract(self, archive: bytes, directory: str) -> None:
        """Adds the files of a tar archive. Each appears complete, because the container may be waiting to run it."""
        with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
            for member in tar:
                if content := tar.extractfile(member):
                    target = (self.files / directory.lstrip("/") / member.name.lstrip("/")).resolve()
                    assert target.is_relative_to(self.files.resolve()), f"{member.name} is outside the container"
                    staged = self.folder / "staged"
                    staged.write_bytes(content.read())
                    staged.chmod(member.mode)
                    staged.rename(target)

    def execute(self, command: list[str]) -> subprocess.CompletedProcess[bytes]:
        """Runs a command in the container, as `docker exec` does."""
        enter = ["nsenter", "--target", str(self.pid), "--net", "--mount", "--uts", "--pid", "--root"]
        return subprocess.run([*enter, *self._as_user(), *command], stdin=subprocess.DEVNULL, capture_output=True)

    def stop(self, grace_s: float = 0) -> None:
        """Sends SIGTERM, and SIGKILL after the grace period."""
        for number, limit_s in ((signal.SIGTERM, grace_s), (signal.SIGKILL, None)):
            if self.process and self.is_running():
                with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.kill(self.pid, number)
                    self.process.wait(limit_s)
        for listener in self.listeners.values():
            with contextlib.suppress(OSError):
                listener.shutdown(socket.SHUT_RDWR)

    def inspect(self) -> Json:
        """The response to `GET /containers/ID/json`, as far as the libraries read it."""
        status = "running" if self.is_running() else "exited" if self.process else "created"
        ports = {port if "/" in port else f"{port}/tcp": [{"HostIp": "0.0.0.0", "HostPort": str(it.getsockname()[1])}]
                 for port, it in self.listeners.items()}
        state = {"Status": status, "Running": status == "running", "StartedAt": self.started_at,
                 "FinishedAt": "0001-01-01T00:00:00Z", "ExitCode": self.process and self.process.poll() or 0}
        network = {"IPAddress": self.address, "Gateway": f"{SUBNET}.1", "NetworkID": "bridge"}
        return {"Id": self.id, "Name": f"/{self.id[:12]}", "State": state, "HostConfig": self.config["HostConfig"],
                "Config": {**self.config, "Hostname": self.hostname, "Tty": False},
                "NetworkSettings": {"Ports": ports, "Networks": {"bridge": network}}}

    def _reported_pid(self) -> str:
        has_ended, file = not self.is_running(), self.folder / "pid"
        if has_ended and not file.exists():
            raise RuntimeError(f"the container cannot be set up: {self.log.read_text()}")
        return file.read_text() if file.exists() else ""

    def _as_user(self) -> list[str]:
        variables = [f"{name}={value}" for name, value in {**IMAGE_VARIABLES, "HOSTNAME": self.hostname}.items()]
        return ["setpriv", f"--reuid={IMAGE_USER}", f"--regid={IMAGE_USER}", "--clear-groups", "--no-new-privs",
                "env", "-i", "-C", IMAGE_FOLDER, *variables, *(self.config.get("Env") or [])]


def publish(listener: socket.socket, target: tuple[str, int]) -> None:
    """Forwards connections until the listener is shut down. Like Docker's proxy, it accepts before it connects."""
    with contextlib.suppress(OSError):
        while True:
            threading.Thread(target=forward, args=(listener.accept()[0], target), daemon=True).start()


def forward(client: socket.socket, target: tuple[str, int]) -> None:
    with client, contextlib.suppress(OSError), socket.create_connection(target) as server:
        responses = threading.Thread(target=copy, args=(server, client), daemon=True)
        responses.start()
        copy(client, server)
        responses.join()


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
