"""A hook of the build: it tags the wheel with the oldest platform that has what the packed program needs."""

import platform
import re
import subprocess
import sys
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

PROGRAM = "ottla/bin/ottla"
# What every system with glibc 2.17 or later has, besides the numbered versions of glibc's own symbols.
COMMON_LIBRARY = re.compile(r"(lib(c|m|dl|rt|pthread|gcc_s)|ld-linux[-\w]*)\.so\.\d")
COMMON_VERSION = re.compile(r"GLIBC_2\.[\d.]+|GCC_[34]\.[\d.]+")


class PlatformTag(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if sys.platform == "darwin":
            tag = macos_tag(output("otool", "-l"), output("lipo", "-archs").strip())
        else:
            tag = linux_tag(output("objdump", "-p"), platform.machine())
        build_data.update(tag=f"py3-none-{tag}", pure_python=False)


def linux_tag(headers: str, machine: str) -> str:
    """The tag for what `objdump -p` prints. A plain `linux` promises nothing, and PyPI refuses it."""
    libraries = re.findall(r"^ +NEEDED +(\S+)$", headers, re.MULTILINE)
    versions = re.findall(r"^ +0x\w+ 0x\w+ \d+ (\S+)$", headers, re.MULTILINE)
    rare = ([name for name in libraries if not COMMON_LIBRARY.fullmatch(name)]
            or [name for name in versions if not COMMON_VERSION.fullmatch(name)])
    if rare:
        print(f"the wheel is not portable, because the binary needs {', '.join(rare)}; "
              "scripts/packaging/program builds a manylinux binary", file=sys.stderr)
        return f"linux_{machine}"
    glibc = max([17, *(int(name.split(".")[1]) for name in versions if name.startswith("GLIBC_"))])
    return f"manylinux_2_{glibc}_{machine}"


def macos_tag(commands: str, machine: str) -> str:
    """The tag for what `otool -l` prints."""
    found = re.search(r"(?:minos|LC_VERSION_MIN_MACOSX\s+cmdsize \d+\s+version) (\d+)\.(\d+)", commands)
    if not found:
        raise SystemExit("cannot find the binary's minimum macOS version in the output of otool -l")
    major, minor = int(found[1]), int(found[2])
    # From macOS 11 on, pip knows only whole versions.
    if major >= 11 and minor > 0:
        major, minor = major + 1, 0
    return f"macosx_{major}_{minor}_{machine}"


def output(*tool: str) -> str:
    return subprocess.run([*tool, PROGRAM], stdout=subprocess.PIPE, text=True, check=True).stdout
