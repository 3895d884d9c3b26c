"""The free space of each data directory, and the time of the last backup."""

import json
import os
import time
from pathlib import Path

from harness.broker import Broker, Target
from harness.stores import must
from harness.volume import Volume
from harness.waiting import until
from loads import DAY_MS, age_backup, back_up
from nodes import logged, metric

LAST_BACKUP = "ottla_backup_last_success_timestamp_seconds"


def status(node: Broker, *words: str) -> str:
    return must(os.environ["OTTLA_BIN"], "status", "--bootstrap-server", node.bootstrap, *words)


def test_free_space(work: Path) -> None:
    with Volume("tmpfs", work / "a", 200 << 20) as first, Volume("tmpfs", work / "b", 400 << 20) as second:
        with Broker(Target.from_env(), work, {"log.dirs": f"{first.path}/data,{second.path}/data"}) as node:
            def space(kind: str) -> list[float | None]:
                series = 'ottla_log_directory_{}_bytes{{directory="{}/data"}}'.format
                return [metric(node, series(kind, volume.path)) for volume in (first, second)]

            assert space("total") == [200 << 20, 400 << 20]
            assert space("reserve") == [10 << 20, 20 << 20]
            second.leave(50 << 20)
            until("the free space is that of each volume", lambda: space("free") == [first.free(), second.free()])


def test_last_backup(work: Path) -> None:
    """Only a successful backup counts, and its time survives a kill."""
    with Broker(Target.from_env(), work) as node:
        assert metric(node, LAST_BACKUP) is None
        assert "\nLast backup: none recorded\n" in status(node)
        # The broker resolves this path to another directory than the command does, as if it were in a container.
        code, output = back_up(node, Path("/proc/self/cwd/unseen-1"))
        assert code == 1 and "backup not found" in output and (work / "unseen-1" / "backup.json").exists(), output
        assert metric(node, LAST_BACKUP) is None and not (node.data / "last-backup").exists()

        before = time.time()
        assert back_up(node, work / "monday")[0] == 0
        begun_ms = json.loads((work / "monday" / "backup.json").read_text())["begunMs"]
        assert before - 1 <= begun_ms / 1000 == metric(node, LAST_BACKUP)
        assert "\nLast backup: less than a minute ago\n" in status(node)
        assert back_up(node, work / "monday")[0] == 1
        assert back_up(node, Path("/proc/self/cwd/unseen-2"))[0] == 1
        assert metric(node, LAST_BACKUP) == begun_ms / 1000
        node.kill()
        node.start()
        assert metric(node, LAST_BACKUP) == begun_ms / 1000

        age_backup(node, 3 * DAY_MS)
        assert "\nLast backup: 3 d ago\n" in status(node)
        (reported,) = json.loads(status(node, "--json"))["backups"]
        assert (reported["node"], reported["begun_ms"]) == (1, begun_ms - 3 * DAY_MS)
        assert reported["age_ms"] >= 3 * DAY_MS

        node.stop()
        (node.data / "last-backup").write_bytes(b"\xff damaged")
        node.start()
        assert metric(node, LAST_BACKUP) is None and logged(node, "WARN", "cannot read the time of the last backup")
