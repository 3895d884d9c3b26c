"""Backups that hang, lack space or share files with the broker; and the restore of a damaged one."""

import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sick_cluster import SickCluster
from small_volumes import MIB, RESERVE_BYTES, VOLUME_BYTES, delete_records, on_volumes, write

from harness import cli
from harness.sick_disk import Fault, flip_bit
from harness.volume import run
from harness.waiting import LIMIT_S, until


def back_up(cluster: SickCluster, *words: str | Path) -> subprocess.CompletedProcess[str]:
    return cli.run("backup", "--data-dir", cluster.entry.data, *words, code=None)


@contextmanager
def hanging_backup(cluster: SickCluster, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Runs `ottla backup`, whose destination stops responding until the end of the block."""
    command = [cluster.entry.target.program, "backup", "--copy", "--data-dir", str(cluster.entry.data), str(folder)]
    with (cluster.disks[1].injected(Fault.HANG_WRITES, folder),
          subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as backup):
        try:
            until("the backup hangs", cluster.disks[1].hits)
            yield backup
        finally:
            backup.kill()


def test_a_hanging_backup_is_reported_and_can_be_cancelled(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 1) as (cluster, volumes):
        cluster.create("bulk")
        write(cluster, "bulk", 100 * MIB)
        with hanging_backup(cluster, tmp_path / "backup") as backup:
            cluster.await_status(f"the backup to {tmp_path / 'backup'} has made no progress")
            cluster.ottla("topics delete bulk --yes")
            backup.send_signal(signal.SIGINT)
            until("the disk is free", lambda: volumes[1].used() < 50 * MIB)
            cluster.healthy_status()
            assert back_up(cluster, tmp_path / "elsewhere").returncode == 0
            assert "still waiting" in back_up(cluster, tmp_path / "backup").stderr
        until("the destination is clean", lambda: not (tmp_path / "backup").exists())
        assert back_up(cluster, tmp_path / "backup").returncode == 0


def test_a_hanging_backup_gives_way_before_the_disk_is_full(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 1) as (cluster, volumes):
        cluster.create("bulk")
        end = write(cluster, "bulk", 180 * MIB)
        with hanging_backup(cluster, tmp_path / "backup") as backup:
            delete_records(cluster, "bulk", end)
            for _ in range(40):
                write(cluster, "bulk", 4 * MIB)
            assert backup.wait(LIMIT_S) == 1
            assert backup.stderr and "running out of space" in backup.stderr.read()
            assert volumes[1].free() > 4 * RESERVE_BYTES


def test_a_backup_to_another_mount_of_the_same_disk_checks_for_space(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 1) as (cluster, volumes):
        cluster.create("bulk")
        write(cluster, "bulk", 180 * MIB)
        mount = volumes[1].path / "backups"
        mount.mkdir()
        run(["mount", "--bind", mount, mount])
        try:
            failed = back_up(cluster, mount / "monday")
            assert failed.returncode == 1 and "not enough space" in failed.stderr, failed
            assert not list(mount.iterdir()) and not list(cluster.entry.data.glob("backup*"))
        finally:
            run(["umount", mount])
        write(cluster, "bulk", MIB)
        assert back_up(cluster, mount / "monday").returncode == 0, "within one mount, the files are linked"
        cli.run("verify", mount / "monday")


def test_files_that_a_backup_links_to_are_not_rewritten_for_space(tmp_path: Path) -> None:
    with on_volumes(tmp_path, 1, {"ottla.seal.delay.ms": "1000"}) as (cluster, volumes):
        volume = volumes[1]
        cluster.create("bulk", partitions=12)
        end = write(cluster, "bulk", VOLUME_BYTES * 7 // 10, 12)
        assert back_up(cluster, volume.path / "backup").returncode == 0
        delete_records(cluster, "bulk", end, range(0, 12, 3))
        before = least = volume.free()
        # That nothing is copied takes time to show.
        for _ in range(100):
            time.sleep(0.1)
            least = min(least, volume.free())
        assert least > before - 20 * MIB
        shutil.rmtree(volume.path / "backup")
        until("the deleted records are reclaimed", lambda: volume.free() > before + 40 * MIB)


def test_a_damaged_backup_is_restored_only_on_request(tmp_path: Path) -> None:
    with SickCluster(tmp_path, 1) as cluster:
        cluster.create("orders")
        value = cluster.fill("orders", 10)[3]
        backup, restored = tmp_path / "backup", tmp_path / "restored"
        assert back_up(cluster, "--copy", backup).returncode == 0
        path = next(path for path in backup.rglob("*.values") if value in path.read_bytes())
        flip_bit(path, path.read_bytes().find(value))
        refused = cli.run("restore", backup, restored, code=None)
        assert refused.returncode == 1 and path.name in refused.stderr and not list(restored.iterdir()), refused
        cli.run("restore", "--allow-damage", backup, restored)
