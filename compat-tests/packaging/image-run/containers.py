"""Runs the services of a compose file from the image, as far as an engine's work can be done with namespaces.

A container has an overlay of the image, the image's user, variables, volumes and command, which is its process 1, and
an address on a bridge. It has no cgroup and no seccomp filter. `socat` publishes its ports.

Invariants: all but `unpack` runs in the namespaces of the suite; a project ends what it has started.
"""

import itertools
import json
import os
import shlex
import signal
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any, Self

from harness.bridge import SUBNET
from harness.report import log
from harness.stores import must, run
from harness.waiting import LIMIT_S, until

Service = dict[str, Any]  # as `docker-compose config` prints it
NUMBERS = itertools.count(2)
STARTED = "Kafka Server started"
# What an engine mounts in every container. It runs in the container's folder, and tells the id of process 1.
SYSTEM_MOUNTS = """
read -r pid _ < /proc/self/stat && echo "$pid" > pid
mount -t proc proc root/proc
mount -t tmpfs -o mode=755 tmpfs root/dev
cp -a /dev/null /dev/zero /dev/random /dev/urandom /dev/fd /dev/stdin /dev/stdout /dev/stderr root/dev
mkdir root/dev/shm && mount -t tmpfs shm root/dev/shm
cp ../hosts root/etc/hosts
"""


def unpack(archive: Path) -> None:
    """Loads the archive with buildah, and keeps the files and the settings of its image."""
    folder = _image_folder()
    buildah = ["buildah", "--root", folder / "store", "--runroot", folder / "run", "--storage-driver", "vfs"]
    folder.mkdir()
    # buildah 1.28 fails to read the compressed archive.
    must("sh", "-c", 'gzip -dc "$0" > "$1"', archive, folder / "image.tar")
    subprocess.run([*map(str, buildah), "from", "--name", "image", f"docker-archive:{folder}/image.tar"], check=True)
    (folder / "root").symlink_to(must(*buildah, "mount", "image").splitlines()[-1])
    (folder / "config.json").write_text(must(*buildah, "inspect", "image"))


def image_root() -> Path:
    """The files of the image."""
    return (_image_folder() / "root").resolve()


def image_tags() -> set[str]:
    """The tags that `docker load` finds in the archive, without their registry."""
    (image,) = json.loads(must("tar", "-xOf", _image_folder() / "image.tar", "manifest.json"))
    return {tag.rpartition("/")[2] for tag in image["RepoTags"]}


@cache
def image_config() -> dict[str, Any]:
    """What the Dockerfile says of user, variables, volumes, ports and command."""
    return json.loads((_image_folder() / "config.json").read_text())["Docker"]["config"]


def read_compose(file: Path, **variables: str) -> dict[str, Service]:
    """The services of a compose file, by their names."""
    env = {"PATH": os.environ["PATH"], "HOME": os.environ["OTTLA_WORK"], "IMAGE": "ottla", **variables}
    command = [os.environ["OTTLA_COMPOSE_BIN"], "--file", str(file), "config", "--format", "json"]
    printed = subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout
    return json.loads(printed.replace("$$", "$"))["services"]


class Project:
    """The containers of some services. Named volumes outlive them."""

    def __init__(self, folder: Path, services: Mapping[str, Service]) -> None:
        self.folder, self.services = folder, services
        self.numbers = {name: next(NUMBERS) for name in services}
        self.containers: list[Container] = []
        self.forwarders: list[subprocess.Popen] = []

    def __enter__(self) -> Self:
        (self.folder / "volumes").mkdir(parents=True)
        hosts = ["127.0.0.1 localhost"]
        for name, service in self.services.items():
            number = self.numbers[name]
            must("sh", "-ec", f"""
                ip netns add n{number}
                ip link add v{number} master containers up type veth peer name eth0 netns n{number}
                ip -n n{number} address add {SUBNET}.{number}/24 dev eth0
                ip -n n{number} link set eth0 up
                ip -n n{number} link set lo up""")
            names = {name, service.get("hostname", name), service.get("container_name", name)}
            hosts.append(f"{SUBNET}.{number} {' '.join(sorted(names))}")
            for port in service.get("ports", []):
                if "published" in port:
                    self._publish(port["published"], f"{SUBNET}.{number}:{port['target']}")
        (self.folder / "hosts").write_text("\n".join(hosts) + "\n")
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        for container in self.containers:
            container.kill()
            if failure:
                for line in container.log().splitlines()[-8:]:
                    log(f"{container.folder.name}: {line}")
        for forwarder in self.forwarders:
            os.killpg(forwarder.pid, signal.SIGKILL)
            forwarder.wait()
        for number in self.numbers.values():
            must("ip", "netns", "delete", f"n{number}")

    def start(self, name: str) -> "Container":
        """A new container of a service."""
        folder = self.folder / f"{name}.{len(self.containers)}"
        self.containers.append(Container(folder, {"hostname": name, **self.services[name]}, self.numbers[name]))
        return self.containers[-1]

    def up(self, *names: str) -> list["Container"]:
        """New containers of these services, or of all, once their brokers have started."""
        started = [self.start(name) for name in names or self.services]
        for container in started:
            container.await_line(STARTED)
        return started

    def _publish(self, port: str, address: str) -> None:
        command = ["socat", f"TCP4-LISTEN:{port},bind=127.0.0.1,fork,reuseaddr", f"TCP4:{address}"]
        errors = self.folder / f"port-{port}.log"
        with open(errors, "wb") as output:
            forwarder = subprocess.Popen(command, stderr=output, process_group=0)
        until(f"port {port} is published", lambda: forwarder.poll() or must("ss", "-Hltn", f"sport = :{port}"))
        assert forwarder.poll() is None, f"cannot publish port {port}: {errors.read_text()}"
        self.forwarders.append(forwarder)


class Container:
    """One run of a service. What it writes outside its volumes is its own."""

    def __init__(self, folder: Path, service: Service, number: int) -> None:
        self.folder, self.service = folder, service
        for name in ("files", "overlay", "root"):
            (folder / name).mkdir(parents=True)
        entrypoint = service.get("entrypoint") or []
        command = [*entrypoint, *(service.get("command") or ([] if entrypoint else image_config()["Cmd"]))]
        script = [f"mount -t overlay overlay -o lowerdir={image_root()},upperdir=files,workdir=overlay root",
                  SYSTEM_MOUNTS, *map(shlex.join, self._mounts()), shlex.join(["hostname", service["hostname"]]),
                  shlex.join(["exec", *self._entering(service.get("user")), *command])]
        namespaces = ["nsenter", f"--net=/run/netns/n{number}", "unshare", "--mount", "--uts", "--pid", "--fork"]
        with open(folder / "log", "wb") as output:
            self.process = subprocess.Popen([*namespaces, "sh", "-ec", "\n".join(script)], cwd=folder,
                                            stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)
        pid = folder / "pid"
        self.pid = int(until("the container starts", lambda: self._while_running(pid.exists() and pid.read_text())))

    def log(self) -> str:
        """All that it has printed."""
        return (self.folder / "log").read_text(errors="replace")

    def await_line(self, text: str) -> None:
        """Returns when the log has the text."""
        until(f"{self.folder.name} says {text!r}", lambda: self._while_running(text in self.log()))

    def execute(self, script: str, user: str | None = None) -> tuple[int, str]:
        """The exit code and the output of a script, as with `docker exec … sh -c`."""
        return run("nsenter", "--target", self.pid, "--net", "--mount", "--uts", "--pid", "env", "-C", self.folder,
                   *self._entering(user or self.service.get("user")), "sh", "-c", script)

    def output(self, script: str, user: str | None = None) -> str:
        """The output of a script that has to succeed."""
        code, said = self.execute(script, user)
        assert code == 0, f"code {code} of {script}: {said}"
        return said

    def wait(self) -> int:
        """The exit code."""
        return self.process.wait(LIMIT_S)

    def kill(self) -> None:
        """Ends it by force, if it runs."""
        if self.process.poll() is None:
            os.kill(self.pid, signal.SIGKILL)
            self.wait()

    def _while_running(self, found: Any) -> Any:
        if not found and self.process.poll() is not None:
            raise RuntimeError(f"{self.folder.name} ended with {self.process.returncode}: {self.log()[-250:]}")
        return found

    def _mounts(self) -> list[list[str]]:
        """The commands that mount its volumes. A new volume begins as a copy of the image's folder, as in Docker."""
        volumes = {target: {"type": "volume"} for target in image_config()["Volumes"]}
        volumes |= {target.split(":")[0]: {"type": "tmpfs"} for target in self.service.get("tmpfs", [])}
        volumes |= {volume["target"]: volume for volume in self.service.get("volumes", [])}
        commands = []
        for at, (target, volume) in enumerate(sorted(volumes.items())):
            place = f"root{target}"
            if volume["type"] == "tmpfs":
                commands += [["mkdir", "-p", place], ["mount", "-t", "tmpfs", "tmpfs", place]]
                continue
            source = self.folder.parent / "volumes" / volume.get("source", f"{self.folder.name}-{at}")
            commands.append(["touch", place] if source.is_file() else ["mkdir", "-p", place])
            if volume["type"] == "volume" and not source.exists():
                commands.append(["cp", "-a", place, str(source)])
            commands.append(["mount", "--bind", "-o", "ro" if volume.get("read_only") else "rw", str(source), place])
        return commands + ([["mount", "-o", "remount,bind,ro", "root"]] if self.service.get("read_only") else [])

    def _entering(self, user: str | None) -> list[str]:
        """The command that runs another with the root, the user and the variables of the container."""
        name, _, group = (user or image_config()["User"]).partition(":")
        accounts = [line.split(":") for line in (image_root() / "etc/passwd").read_text().splitlines()]
        known = [(uid, gid, home) for login, _, uid, gid, _, home, _ in accounts if name in (login, uid)]
        uid, gid, home = known[0] if known else (name, "0", "/")
        own = [f"{key}={value}" for key, value in self.service.get("environment", {}).items() if value is not None]
        return ["chroot", f"--userspec={uid}:{group or gid}", "--groups=", "root", "/usr/bin/env", "-i", "-C",
                image_config()["WorkingDir"], f"HOME={home}", f"HOSTNAME={self.service['hostname']}",
                *image_config()["Env"], *own]


def stop(*containers: Container) -> None:
    """Sends SIGTERM to process 1 of each, as `docker compose down` does. All must end with code 0."""
    for container in containers:
        os.kill(container.pid, signal.SIGTERM)
    codes = [container.wait() for container in containers]
    assert not any(codes), f"exit codes after SIGTERM: {codes}"


def _image_folder() -> Path:
    return Path(os.environ["OTTLA_WORK"]) / "image"
