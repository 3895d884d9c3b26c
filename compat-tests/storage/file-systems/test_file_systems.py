"""The kill suite and the full-disk suite, with the data directory on each supported file system."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from harness.volume import Volume
from runner.folders import folder_of

FILE_SYSTEMS = ("ext4", "xfs", "overlay")


def run_suite(name: str, work: Path, *arguments: str) -> None:
    """Its checks are not those of this suite, so its output is shown only if it fails."""
    ended = subprocess.run([sys.executable, folder_of(name) / "suite.py", *arguments], capture_output=True, text=True,
                           env={**os.environ, "OTTLA_WORK": str(work)}, check=False)
    checks = [line.split()[2] for line in ended.stdout.splitlines() if line.startswith("check ")]
    assert ended.returncode == 0 and set(checks) == {"ok"}, (ended.stdout + ended.stderr)[-4000:]


@pytest.mark.parametrize("kind", FILE_SYSTEMS)
def test_kills(work: Path, kind: str, is_full: bool) -> None:
    rounds, stored, size = ("50", "5G", 12 << 30) if is_full else ("5", "200M", 2 << 30)
    with Volume(kind, work, size) as volume:
        run_suite("kill", volume.path, "--rounds", rounds, "--stored", stored)


@pytest.mark.parametrize("kind", FILE_SYSTEMS)
def test_full_disk(work: Path, kind: str) -> None:
    run_suite("disk-full", work, kind)
