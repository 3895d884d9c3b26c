"""A tier in a folder and a topic in it, for the tests of what operators see."""

import base64
import json
import os
from pathlib import Path
from typing import Any

from harness import load
from harness.stores import run
from harness.waiting import until

TIERED = {"remote.storage.enable": "true"}
PARTITIONS, RECORDS, RECORD_BYTES = 3, 100, 1000


def tier_settings(work: Path) -> dict[str, str]:
    """Those of brokers whose tier is the folder `bucket`, and that do everything about it at once."""
    (work / "bucket").mkdir(parents=True, exist_ok=True)
    return {"ottla.tier.url": (work / "bucket").resolve().as_uri(), "remote.log.manager.task.interval.ms": "100",
            "ottla.tier.restore.point.interval.ms": "1000", "log.retention.check.interval.ms": "200"}


def root_key(work: Path) -> dict[str, str]:
    """The setting of brokers that have a root key."""
    work.mkdir(parents=True, exist_ok=True)
    (work / "root.key").touch(0o600)
    (work / "root.key").write_bytes(base64.b64encode(os.urandom(32)) + b"\n")
    return {"ottla.encryption.root.key": f"file:{work / 'root.key'}"}


def fill(bootstrap: str, topic: str) -> None:
    """Adds `RECORDS` to each partition."""
    load.fill(bootstrap, topic, PARTITIONS, PARTITIONS * RECORDS * RECORD_BYTES, RECORD_BYTES)


def uploaded_topic(bootstrap: str, topic: str, settings: dict[str, str] | None = None, replicas: int = 1) -> None:
    """A filled topic whose records leave the brokers once they are in the tier; waits until they have left."""
    load.create_topic(bootstrap, topic, PARTITIONS, {**TIERED, "local.retention.ms": "1", **(settings or {})}, replicas)
    fill(bootstrap, topic)
    until(f"{topic} is only in the tier", lambda: local_starts(bootstrap, topic) == [RECORDS] * PARTITIONS)


def local_starts(bootstrap: str, topic: str) -> list[int]:
    """The first offset of each partition on its leader, as `ottla status` has it."""
    return [facts["local_start"] for facts in status(bootstrap, "--topic", topic).get("partitions", {}).values()]


def status(bootstrap: str, *words: str) -> dict[str, Any]:
    """What `ottla status` says of the tier."""
    said = run(os.environ["OTTLA_BIN"], "status", "--json", "--bootstrap-server", bootstrap, *words)[1]
    return json.loads(said).get("tier", {}) if said.startswith("{") else {}
