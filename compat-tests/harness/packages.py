"""Debian packages that are unpacked into the cache, because installing them would start a service."""

import os
import re
import subprocess
from pathlib import Path

from harness import toolchain


class Unpacked:
    """The named packages, together with the dependencies that this machine lacks."""

    def __init__(self, name: str, *packages: str) -> None:
        toolchain.need("apt-get", "dpkg-deb")
        with toolchain.entry(name, extra=" ".join(packages)) as (folder, fresh):
            if fresh:
                try:
                    _download(packages, folder)
                except (RuntimeError, subprocess.CalledProcessError):
                    toolchain.run(["apt-get", "update"], folder)
                    _download(packages, folder)
                for archive in folder.glob("*.deb"):
                    toolchain.run(["dpkg-deb", "--extract", archive, folder], folder)
                    archive.unlink()
        self.root = Path(folder)

    def find(self, pattern: str) -> Path:
        """The first file or directory that matches a glob pattern."""
        return min(self.root.glob(pattern))

    def environment(self) -> dict[str, str]:
        """The variables with which the programs and their libraries are found."""
        programs = [str(self.root / "usr" / name) for name in ("sbin", "bin")]
        libraries = [str(path) for lib in ("usr/lib", "lib") for path in self.root.glob(f"{lib}/*-linux-gnu*")]
        return {"PATH": os.pathsep.join([*programs, os.environ["PATH"]]), "LD_LIBRARY_PATH": os.pathsep.join(libraries)}


def _download(packages: tuple[str, ...], folder: Path) -> None:
    plan = subprocess.run(["apt-get", "install", "--simulate", "--no-install-recommends", *packages],
                          capture_output=True, text=True, check=True).stdout
    toolchain.run(["apt-get", "download", *{*packages, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}], folder)
