"""The `ottla` command, as the cases of this suite run it against a `Bed`."""

import json
from pathlib import Path
from typing import Any

from bed import Bed, Settings
from harness.cli import node_flags, ottla
from harness.cluster import Node


def online(bed: Bed, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """A command that is a client of the cluster."""
    return bed.run(*arguments, code=code, says=says).stdout


def offline(node: Node, *arguments: object, code: int | None = 0, says: str = "") -> str:
    """A command with the settings of a node."""
    return ottla(*arguments, *node_flags(node), code=code, says=says, cwd=node.work)


def erase(bed: Bed, topic: str, key: str, *options: object) -> Any:
    """Erases a key, and returns the completed job."""
    return json.loads(online(bed, "erase", "--topic", topic, "--key", key, "--json", "--yes", *options))["order"]


def root_key(work: Path, name: str = "root.key") -> Settings:
    """Creates a root key. Returns the settings that encrypt every topic under it."""
    (work / name).touch(0o600)
    (work / name).write_text(ottla("encryption", "new-root-key"))
    return {"ottla.encryption.root.key": f"file:{work / name}", "ottla.encrypt": "true"}


def restore_points(bed: Bed) -> set[str]:
    """The names of the restore points in the bucket."""
    return set(bed.store.objects("restore"))


def restorable_end(bed: Bed, topic: str, *options: object) -> int:
    """Where partition 0 would end after `restore-cluster`; -1 if the topic would be missing."""
    statement = json.loads(offline(bed.nodes[0], "restore-cluster", "--dry-run", "--json", *options, code=None) or "{}")
    return next((int(it["partitions"][0]["end"]) for it in statement.get("topics", []) if it["name"] == topic), -1)
