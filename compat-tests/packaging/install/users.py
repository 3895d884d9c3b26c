"""What a user does with each file of a release, in a bare Debian: the commands of docs/operate/install.md, then an
example.

As a program, which scripts/debian/test starts, it tests one Debian package: users.py SUITE PACKAGE.
"""

import platform
import re
import sys
import tempfile
from pathlib import Path

from harness.debian import System
from harness.report import Unavailable

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
EXAMPLES = ROOT / "scripts" / "packaging" / "examples"
PYTHON, NODE, TOOLS = ["python3-venv"], ["nodejs", "npm"], ["curl", "kcat", "systemd"]
# The user's folder in a system.
HOME = "/srv/user"


def wheel(suite: str, work: Path, file: Path) -> None:
    system = bare(suite, work, PYTHON, file, EXAMPLES / "python")
    said = system.run(f"cd {HOME}\n{printed('Python')}\npip install -r requirements.txt\npytest")
    assert re.search(r"^=+ \d+ passed(, \d+ warnings?)? in ", said, re.MULTILINE), said


def npm(suite: str, work: Path, file: Path) -> None:
    system = bare(suite, work, NODE, file, EXAMPLES / "node")
    said = system.run(f"cd {HOME}\n{printed('Node.js')}\nnpm test")
    assert re.search(r"^. pass [1-9]", said, re.MULTILINE) and re.search(r"^. skipped 0", said, re.MULTILINE), said


def archive(suite: str, work: Path, file: Path) -> None:
    system = bare(suite, work, TOOLS, file, HERE / "example.sh")
    unpack, start = printed("Archive").splitlines()
    system.run(f"""
        cd {HOME}
        {unpack}
        touch log
        {start} >log 2>&1 &
        broker=$!
        timeout 60 grep -qm1 'Kafka Server started' <(tail -n +1 -f --pid=$broker log) || {{ cat log; exit 1; }}
        echo hello | kcat -P -b localhost:9092 -t greetings
        [ "$(kcat -C -b localhost:9092 -t greetings -e -q)" = hello ]
        kill $broker
        wait $broker
        ./example.sh {start}""", online=False)


def package(suite: str, work: Path, file: Path) -> None:
    system = bare(suite, work, TOOLS, file, HERE / "example.sh", HERE / "service.sh")
    install(system, printed("Debian package"))
    system.run(f"cd {HOME}\n./example.sh ottla\n./service.sh {file.name}", online=False)


def bare(suite: str, work: Path, packages: list[str], *files: Path) -> System:
    """A system with these of Debian's packages, with nothing that could build, and with the files in HOME."""
    system = System(suite, work / "system", *packages)
    system.run("for tool in cargo rustc java cc gcc clang; do if command -v $tool; then exit 1; fi; done")
    for file in files:
        system.put(file, HOME)
    return system


def install(system: System, command: str) -> None:
    """Runs a command of apt, which fetches what the package depends on, and agrees to that."""
    system.run(f"""
        cd {HOME}
        sudo() {{ "$@"; }}
        echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/yes
        apt-get update -qq -o Acquire::Languages=none
        {command}""")


def printed(heading: str) -> str:
    """The first commands under a heading of docs/operate/install.md, for this machine's processor."""
    section = (ROOT / "docs" / "operate" / "install.md").read_text().split(f"\n## {heading}\n")[1]
    commands = section.split("```")[1].strip()
    return commands.replace("x86_64", "aarch64").replace("amd64", "arm64") if is_arm() else commands


def is_arm() -> bool:
    return platform.machine() == "aarch64"


def main(suite: str, file: Path) -> None:
    if not file.is_file():
        sys.exit(f"there is no package {file}: scripts/package builds one")
    with tempfile.TemporaryDirectory() as work:
        try:
            system = bare(suite, Path(work), TOOLS, file, HERE / "service.sh")
            install(system, f"apt-get install ./{file.name}")
            print(system.run(f"cd {HOME}\n./service.sh {file.name}", online=False), end="")
        except (Unavailable, RuntimeError) as why:
            sys.exit(str(why))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
