"""One run of a pod's container: its command is process 1 of namespaces of its own, with the pod's user and volumes.

The image is this machine's /usr with `OTTLA_BIN` and the files of docker/, where the Dockerfile puts them. There is no
cgroup and no seccomp filter.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from control_plane import Object
from harness.stores import must, run
from harness.waiting import until
from network import DOMAIN, PodNetwork, resolv_conf

DOCKER = Path(__file__).resolve().parents[3] / "docker"
IMAGE_VARIABLES = {"PATH": "/opt/kafka/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/home/appuser",
                   "OTTLA_IN_CONTAINER": "true"}
IMAGE_COMMAND, IMAGE_FOLDER, IMAGE_USER = ["/opt/kafka/docker/run"], "/home/appuser", 1000
MAKE_IMAGE = """
mkdir -p "$1" && cd "$1"
mkdir -p usr proc dev tmp etc/kafka etc/confluent opt/kafka home/appuser
chmod 1777 tmp
for folder in bin sbin lib lib64; do [ ! -e /$folder ] || ln -s usr/$folder $folder; done
cp -r "$0/bin" opt/kafka/bin
cp -r "$0/kafka-docker" etc/kafka/docker
cp -r "$0/confluent-docker" etc/confluent/docker
printf '%s\\n' root:x:0:0::/:/bin/bash appuser:x:1000:1000::/home/appuser:/bin/bash >etc/passwd
printf '%s\\n' root:x:0: appuser:x:1000: >etc/group
echo 'hosts: files dns' >etc/nsswitch.conf
"$0/layout" "$1" opt/kafka/bin
"""
# Runs in the container's folder, with the image as $0. It tells the id that process 1 has outside.
SYSTEM_MOUNTS = """
read -r pid _ </proc/self/stat
cp -a "$0" root
cp hosts resolv.conf root/etc
mount --bind root root
mount --bind -o ro /usr root/usr
mount -t tmpfs -o mode=755 tmpfs root/usr/local/bin
touch root/usr/local/bin/ottla
mount --bind -o ro "$OTTLA_BIN" root/usr/local/bin/ottla
mount -t proc proc root/proc
mount -t tmpfs -o mode=755 tmpfs root/dev
cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/fd /dev/stdin /dev/stdout /dev/stderr root/dev
"""


@dataclass
class Sandbox:
    """What the containers of a pod share."""

    pod: Object
    image: Path
    network: PodNetwork
    volumes: dict[str, Path]

    @property
    def hostname(self) -> str:
        return self.pod["spec"].get("hostname") or self.pod["metadata"]["name"]

    def hosts(self) -> str:
        """The pod's /etc/hosts."""
        subdomain, namespace = self.pod["spec"].get("subdomain"), self.pod["metadata"]["namespace"]
        full_name = f"{self.hostname}.{subdomain}.{namespace}.svc.{DOMAIN}" if subdomain else ""
        return f"127.0.0.1 localhost\n::1 localhost\n{self.network.address} {full_name} {self.hostname}\n"


class Container:
    """Starts it. What it writes outside its volumes stays in `folder`."""

    def __init__(self, folder: Path, sandbox: Sandbox, spec: Object, variables: Mapping[str, str]) -> None:
        self.folder, self.sandbox, self.spec = folder, sandbox, spec
        self.variables = {**IMAGE_VARIABLES, "HOSTNAME": sandbox.hostname, **variables}
        self.security = {**sandbox.pod["spec"]["securityContext"], **spec.get("securityContext", {})}
        folder.mkdir(parents=True)
        (folder / "hosts").write_text(sandbox.hosts())
        (folder / "resolv.conf").write_text(resolv_conf(sandbox.pod["metadata"]["namespace"]))
        words = [expand(word, variables) for word in spec.get("command", []) + spec.get("args", [])]
        command = ["exec", "chroot", "root", *self._as_user(), *(words or IMAGE_COMMAND)]
        script = [SYSTEM_MOUNTS, *map(shlex.join, self._mounts()), shlex.join(["hostname", sandbox.hostname]),
                  'echo "$pid" >pid', shlex.join(command)]
        namespaces = ["nsenter", f"--net={sandbox.network.path}", "unshare", "--mount", "--uts", "--pid", "--fork"]
        with open(folder / "log", "wb") as log:
            self.process = subprocess.Popen([*namespaces, "sh", "-ec", "\n".join(script), sandbox.image], cwd=folder,
                                            stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT)
        self.pid = int(until(f"{folder.name} starts", self._told_pid))

    def log(self) -> str:
        """All that it has printed."""
        return (self.folder / "log").read_text(errors="replace")

    def execute(self, *command: str, given: str | None = None) -> tuple[int, str]:
        """The exit code and the output of a command, as with `kubectl exec`."""
        return run("nsenter", "--target", self.pid, "--net", "--mount", "--uts", "--pid", "--root", *self._as_user(),
                   *command, text=given)

    def stop(self, grace_s: float) -> None:
        """Sends SIGTERM, and SIGKILL after the grace period."""
        self.signal(signal.SIGTERM)
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(grace_s)
        self.signal(signal.SIGKILL)
        self.process.wait()

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to its process 1, if that runs."""
        if self.process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def exit_code(self) -> int | None:
        """As Kubernetes tells it; None while it runs."""
        code = self.process.poll()
        return 128 - code if code and code < 0 else code

    def _told_pid(self) -> str:
        has_ended, file = self.process.poll() is not None, self.folder / "pid"
        if has_ended and not file.exists():
            raise RuntimeError(f"{self.folder.name} cannot be set up: {self.log()}")
        return file.read_text() if file.exists() else ""

    def _mounts(self) -> list[list[str]]:
        volumes = {volume["name"]: volume for volume in self.sandbox.pod["spec"].get("volumes", [])}
        commands = []
        for mount in sorted(self.spec.get("volumeMounts", []), key=lambda mount: mount["mountPath"]):
            source, place = self.sandbox.volumes[mount["name"]] / mount.get("subPath", ""), f"root{mount['mountPath']}"
            is_read_only = mount.get("readOnly") or volumes[mount["name"]].keys() & {"secret", "configMap"}
            commands.append(["install", "-D", "/dev/null", place] if source.is_file() else ["mkdir", "-p", place])
            commands.append(["mount", "--bind", "-o", "ro" if is_read_only else "rw", str(source), place])
        if self.security.get("readOnlyRootFilesystem"):
            commands.append(["mount", "-o", "remount,bind,ro", "root"])
        return commands

    def _as_user(self) -> list[str]:
        """The command that runs another with the user and the variables of the container, and without privileges."""
        user = self.security.get("runAsUser", IMAGE_USER)
        group = self.security.get("runAsGroup", user if user == IMAGE_USER else 0)
        return ["setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={self.security.get('fsGroup', group)}",
                "--no-new-privs", "--bounding-set=-all", "env", "-i", "-C", self.spec.get("workingDir", IMAGE_FOLDER),
                *(f"{name}={value}" for name, value in self.variables.items())]


def make_image(folder: Path) -> Path:
    """Lays out the files of the image."""
    must("sh", "-ec", MAKE_IMAGE, DOCKER, folder)
    return folder


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Replaces `$(NAME)` as Kubernetes does: an unknown name stays, and `$$` is one `$`."""
    return re.sub(r"\$\$|\$\(([^)]*)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)
