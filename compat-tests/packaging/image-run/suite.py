"""Builds the container image on a bare Debian and runs it, without a container engine. It takes root.

    suite.py PYTEST_COMMAND...

This launcher builds the image, and then runs pytest in new namespaces.

`OTTLA_IMAGE` names an archive of docker/build to test instead. `OTTLA_COMPOSE_FILES` names a folder, such as Kafka's
docker/examples: every docker-compose.yml below it is one more case, called as its folder.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import containers
from harness import debian, toolchain
from harness.report import Report, Unavailable

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
COMPOSE = "docker-compose=5.5.1"
PACKAGES = {"buildah": "buildah", "socat": "socat", "ip": "iproute2", "openssl": "openssl",
            "keytool": "default-jre-headless"}
# The network of this namespace is the machine on which the ports are published. It leads nowhere else.
NAMESPACES = ["unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]


def main() -> int:
    report = Report()
    with report.check("build"):
        prepare(report)
        os.execvp("unshare", [*NAMESPACES, *sys.argv[1:]])
    return report.exit_code()


def prepare(report: Report) -> None:
    """Does all that needs the network: installs the tools, builds the image, and unpacks it."""
    if os.geteuid() != 0 or subprocess.run([*NAMESPACES, "true"], check=False).returncode != 0:
        raise Unavailable("it takes root and namespaces")
    missing = [package for program, package in PACKAGES.items() if not shutil.which(program)]
    toolchain.run(["bash", "-c", '. scripts/lib.sh && install_packages "$@"', "install", *missing], ROOT)
    os.environ["OTTLA_COMPOSE_BIN"] = str(toolchain.conda_programs("docker-compose", COMPOSE) / "docker-compose")
    archive = Path(os.environ.get("OTTLA_IMAGE") or build(Path(os.environ["OTTLA_WORK"])))
    report.figure("archive", archive.stat().st_size // 1_000_000, "MB")
    containers.unpack(archive)


def build(work: Path) -> str:
    """The archive of the image. No engine is at that `DOCKER_HOST`, so the machine's own images stay as they are."""
    (work / "NOTICES").write_text("Notices of a test build.\n")
    env = {**os.environ, "OTTLA_IMAGE_BASE": str(debian.base("bookworm")), "DOCKER_HOST": f"unix://{work}/none"}
    command: list[str | Path] = [ROOT / "docker" / "build", os.environ["OTTLA_BIN"], work / "NOTICES", work]
    return subprocess.run(command, env=env, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


if __name__ == "__main__":
    sys.exit(main())
