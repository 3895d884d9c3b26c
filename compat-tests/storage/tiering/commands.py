"""The `ottla` command, as the cases of this suite run it against a `Bed`."""

import json
import os
import subprocess
from pathlib import Path
from typing import Any

from bed import Bed, Settings
from harness.cluster import Node
from harness.waiting import LIMIT_S


def ottla(work: Path, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """Runs the program, which must exit with `code` and print `says`. Returns its standard output."""
    done = subprocess.run([os.environ["OTTLA_BIN"], *map(str, arguments)], capture_output=True, text=True, cwd=work,
                          stdin=subprocess.DEVNULL, timeout=LIMIT_S, check=False)
    said = done.stdout + done.stderr
    assert code in (None, done.returncode) and says in said, f"{arguments[0]}: code {done.returncode}: {said[-2000:]}"
    return done.stdout


def online(bed: Bed, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """A command that is a client of the cluster."""
    return ottla(bed.work, *arguments, "--bootstrap-server", bed.bootstrap, code=code, says=says)


def offline(node: Node, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """A command with the settings of a node."""
    command = node.target.command(node)
    return ottla(node.work, *arguments, *command[command.index(node.target.program) + 1:], code=code, says=says)


def erase(bed: Bed, topic: str, key: str, *options: object) -> Any:
    """Erases a key, and returns the completed job."""
    return json.loads(online(bed, "erase", "--topic", topic, "--key", key, "--json", "--yes", *options))["order"]


def root_key(work: Path, name: str = "root.key") -> Settings:
    """Creates a root key. Returns the settings that encrypt every topic under it."""
    (work / name).touch(0o600)
    (work / name).write_text(ottla(work, "encryption", "new-root-key"))
    return {"ottla.encryption.root.key": f"file:{work / name}", "ottla.encrypt": "true"}


def restore_points(bed: Bed) -> set[str]:
    """The names of the restore points in the bucket."""
    return set(bed.store.objects("restore"))


def restorable_end(bed: Bed, topic: str, *options: object) -> int:
    """Where partition 0 would end after `restore-cluster`; -1 if the topic would be missing."""
    statement = json.loads(offline(bed.nodes[0], "restore-cluster", "--dry-run", "--json", *options, code=None) or "{}")
    return next((int(it["partitions"][0]["end"]) for it in statement.get("topics", []) if it["name"] == topic), -1)
