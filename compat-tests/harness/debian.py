"""Bare Debian systems, in which a suite does what a user would. They take root.

Invariants: what lies in the cache is made once, under a lock, and never changed; the mounts and processes of a command
are its own, and end with it.
"""

import fcntl
import hashlib
import os
import shutil
import ssl
import subprocess
from collections.abc import Callable
from pathlib import Path

from harness import toolchain
from harness.report import Unavailable

LIMIT_S = 1200
# Where a system has the certificate authorities of this machine, which may reach its registries through a proxy.
AUTHORITIES = "/etc/machine-authorities.crt"
ENVIRONMENT = {
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8",
    "DEBIAN_FRONTEND": "noninteractive",
    **dict.fromkeys(["SSL_CERT_FILE", "PIP_CERT", "NODE_EXTRA_CA_CERTS", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO",
                     "CARGO_HTTP_CAINFO"], AUTHORITIES),
}
# Runs in new namespaces, in the folder of a system. Its arguments: the layers, online or offline, and the command.
ENTER = """
mount -t overlay overlay -o "lowerdir=$1,upperdir=files,workdir=overlay" root
mount -t proc proc root/proc
mount --rbind /dev root/dev
[ "$2" = online ] || ip link set lo up
shift 2
exec chroot root "$@"
"""


class System:
    """A Debian with the named packages. Whatever its commands change lies in `folder`, which the caller deletes."""

    def __init__(self, suite: str, folder: Path, *packages: str) -> None:
        self.layers = [*([_installed(suite, packages)] if packages else []), base(suite)]
        self.folder = folder
        for name in ("files/etc", "files/tmp", "overlay", "root"):
            (folder / name).mkdir(parents=True)
        self.path("/tmp").chmod(0o1777)
        self.path("/etc/hosts").write_text("127.0.0.1 localhost\n::1 localhost\n")
        self.put(Path("/etc/resolv.conf"), "/etc")
        if authorities := ssl.get_default_verify_paths().cafile:
            shutil.copy(authorities, self.path(AUTHORITIES))
        try:
            self.run("true")
        except RuntimeError as error:
            raise Unavailable(f"cannot mount an overlay in a namespace: {str(error).splitlines()[-1]}") from error

    def path(self, inside: str) -> Path:
        """Where this machine sees a file that was put into the system, or that one of its commands wrote."""
        return self.folder / "files" / inside.lstrip("/")

    def put(self, source: Path, folder: str) -> None:
        """Copies a file, or what a folder holds, into a folder of the system. Not while a command runs."""
        if source.is_dir():
            shutil.copytree(source, self.path(folder), dirs_exist_ok=True)
        else:
            self.path(folder).mkdir(parents=True, exist_ok=True)
            shutil.copy(source, self.path(folder))

    def run(self, script: str, online: bool = True, limit_s: int = LIMIT_S) -> str:
        """Runs a script of `bash -e` as root, one at a time. Returns all that it printed, or raises with it.

        Offline it has a network of its own, with all ports of localhost for itself.
        """
        namespaces = ["--mount", "--pid", "--fork", "--kill-child", *([] if online else ["--net"])]
        variables = [f"{name}={value}" for name, value in ENVIRONMENT.items()]
        command = ["unshare", *namespaces, "sh", "-ec", ENTER, "enter", ":".join(map(str, self.layers)),
                   "online" if online else "offline", "env", "-i", *variables, "bash", "-eo", "pipefail", "-c", script]
        result = subprocess.run(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, errors="replace", timeout=limit_s)
        if result.returncode != 0:
            raise RuntimeError(f"code {result.returncode} of: {script}\n{result.stdout[-6000:]}")
        return result.stdout


def base(suite: str) -> Path:
    """The root directory of a bare Debian, such as `bookworm`. It is for reading only."""
    if os.geteuid() != 0:
        raise Unavailable("a Debian of its own takes root")

    def make(folder: Path) -> None:
        if not shutil.which("debootstrap"):
            if not shutil.which("apt-get"):
                raise Unavailable("debootstrap is not installed")
            install = ". scripts/lib.sh && install_packages debootstrap"
            toolchain.run(["bash", "-c", install], Path(__file__).resolve().parents[2])
        # If it is killed, what it has mounted goes away with the namespace.
        toolchain.run(["unshare", "--mount", "debootstrap", "--variant=minbase", suite, folder], folder.parent)

    return _cached(suite, make)


def _installed(suite: str, packages: tuple[str, ...]) -> Path:
    """The layer that installing these packages adds to the bare system."""
    names = " ".join(sorted(packages))

    def make(folder: Path) -> None:
        System(suite, folder).run(f"""
            apt-get update -qq -o Acquire::Languages=none
            apt-get install -y -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io {names}
            apt-get clean""")

    return _cached(f"{suite}-{hashlib.sha256(names.encode()).hexdigest()[:16]}", make) / "files"


def _cached(name: str, make: Callable[[Path], None]) -> Path:
    """A folder of the cache, which is complete once `NAME.done` lies beside it."""
    folder = toolchain.cache().resolve() / "debian" / name
    folder.parent.mkdir(exist_ok=True)
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not Path(f"{folder}.done").exists():
            shutil.rmtree(folder, ignore_errors=True)
            make(folder)
            Path(f"{folder}.done").touch()
    return folder
