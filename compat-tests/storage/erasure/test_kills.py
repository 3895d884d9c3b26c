"""Kills while encryption is switched on, keys change and records are erased: no other record is lost.

A step shows in the files: a value file grows, is begun or goes, a sealed file is drafted, named or deleted, the ring is
written. The broker is killed at the first such change, then at the second after its restart, and so on until the work
is done. After each kill the directory must be sound.
"""

import json
import time
from collections.abc import Callable
from pathlib import Path

from rig import KEPT, PLANTED, QUIET, ErasureCluster, holders, ottla, root_key, send, without_key

from harness.broker import Broker, Target
from harness.report import Report

# The pass takes two seconds, so that kills fall between its steps.
SLOW = {**QUIET, "log.cleaner.io.max.bytes.per.second": "3000000"}
# The files do not change for so long only when there is nothing to do.
STILL_S = 2.5


def files(data: Path) -> object:
    """What changes with every step."""
    try:
        batches = {path.name: path.stat().st_size >> 19 for name in ("values", "sealed")
                   for path in (data / "records" / name).iterdir()}
        return batches, [(path.name, path.stat().st_mtime_ns) for path in data.glob("key-ring*")]
    except FileNotFoundError:
        return None


def changes_come(data: Path, count: int) -> bool:
    """Waits for so many changes of the files. False if they stay still before that."""
    seen, since = files(data), time.monotonic()
    while count and time.monotonic() < since + STILL_S:
        if (now := files(data)) != seen:
            seen, since, count = now, time.monotonic(), count - 1
        time.sleep(0.001)
    return count == 0


def kill_until(broker: Broker, is_done: Callable[[], bool]) -> int:
    """Kills the broker later and later in its work. Returns how often."""
    for kills in range(60):
        if not changes_come(broker.data, 1 + kills // 2) and is_done():
            return kills
        broker.kill()
        ottla(broker.work, "verify", broker.data, "--config", broker.work / "keys.properties", says="sound")
        broker.start()
    raise AssertionError("the work does not end")


def filled(work: Path, broker: Broker) -> ErasureCluster:
    """A topic of three megabytes, in two partitions."""
    source = broker.settings.get("ottla.encryption.root.key")
    (work / "keys.properties").write_text(f"ottla.encryption.root.key={source}\n" if source else "")
    site = ErasureCluster(work, broker.bootstrap)
    site.create_topic("t", 2)
    send(site.producer(), "t", 3000, 2, padding=1000)
    return site


def are_complete(site: ErasureCluster) -> bool:
    return all(receipt["is_complete"] for receipt in json.loads(site.run("erase", "--list", "--json").stdout))


def test_killed_while_erasing(work: Path, report: Report) -> None:
    with Broker(Target.from_env(), work, SLOW) as broker:
        site = filled(work, broker)
        kept = without_key(site.read("t"))
        site.erase("t", "--timeout", 0, code=3)
        kills = kill_until(broker, lambda: are_complete(site))
        report.figure("kills while erasing", kills, "kills")
        assert kills >= 4 and site.read("t") == kept and not holders(PLANTED, work)
        assert site.order("erase", "--order", 1)["nodes"][0][1]["records_removed"] == 3000 - len(kept)


def test_killed_while_keys_change(work: Path, report: Report) -> None:
    with Broker(Target.from_env(), work, {**SLOW, **root_key(work)}) as broker:
        site = filled(work, broker)
        records = site.read("t")
        assert holders(KEPT, broker.data)
        site.alter_configs("t", {"ottla.encrypt": "true"})
        kills = [kill_until(broker, lambda: site.is_wholly_encrypted("t"))]
        assert site.read("t") == records and not holders(KEPT, work) and not holders(PLANTED, work)

        site.order("encryption", "rotate", "--topic", "t")
        broker.kill()
        broker.start()
        send(site.producer(), "t", 100, 2)
        records = site.read("t")
        site.erase("t", "--retire-keys", "--timeout", 0, code=3)
        kills.append(kill_until(broker, lambda: are_complete(site)))
        assert site.read("t") == without_key(records)
        assert len(site.order("erase", "--order", 2)["nodes"][0][1]["keys_destroyed"]) == 2

        key, new = work / "root.key", ottla(work, "encryption", "new-root-key")
        key.write_text(new + key.read_text())
        site.order("encryption", "rotate-root", "--timeout", 0, code=None)
        broker.kill()
        broker.start()
        site.order("erase", "--order", 3)
        broker.kill()
        key.write_text(new)
        broker.start()
        report.figure("kills while encrypting and retiring", sum(kills), "kills")
        assert min(kills) >= 4 and site.read("t") == without_key(records)
