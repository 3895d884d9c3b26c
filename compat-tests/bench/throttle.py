"""A disk with few reads a second, like a cloud volume: a control group of its own for one broker.

Invariants: only the process that is named is limited. Afterwards it is back in its group, and the new group is gone.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

GROUPS = Path("/sys/fs/cgroup")


class Unavailable(Exception):
    """This user cannot limit a disk on this machine; says why."""


@contextmanager
def reads_limited(pid: int, folder: Path, reads_per_s: int) -> Iterator[None]:
    """Limits the reads of a process from the disk of `folder`. Needs the right to create control groups."""
    lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    paths = {controller: path.lstrip("/") for _, controller, path in (line.split(":", 2) for line in lines)}
    name = f"ottla-bench-{pid}"
    if "blkio" in paths:
        home = GROUPS / "blkio" / paths["blkio"]
        group, file, limit = home / name, "blkio.throttle.read_iops_device", str(reads_per_s)
    else:
        # In version 2 a group with processes cannot have limited groups below it.
        home = GROUPS / paths.get("", "")
        group, file, limit = (home if home == GROUPS else home.parent) / name, "io.max", f"riops={reads_per_s}"
    try:
        group.mkdir()
        (group / file).write_text(f"{disk_of(folder)} {limit}")
        (group / "cgroup.procs").write_text(str(pid))
    except OSError as error:
        if group.exists():
            group.rmdir()
        raise Unavailable(str(error)) from error
    try:
        yield
    finally:
        for member in (group / "cgroup.procs").read_text().split():
            (home / "cgroup.procs").write_text(member)
        group.rmdir()


def disk_of(folder: Path) -> str:
    """major:minor of the whole disk: the kernel does not limit a part of one."""
    number = os.stat(folder).st_dev
    device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
    return ((device.parent if (device / "partition").exists() else device) / "dev").read_text().strip()
