"""A data directory of a release without sealed files is served at once, and converted whatever kills come between.

`OTTLA_OLD_BIN` is that release. It writes the directory (`contents`), makes a backup and is killed. This program first
converts the directory while it is read, and then copies of it, with kills at random moments. Kills are spread over
the time that a conversion takes, so that they hit all of its steps.
"""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from bench import wire
from contents import Contents
from harness import load
from harness.broker import Broker, Target, exit_on_sigterm
from harness.gauges import metrics
from harness.report import Report, Unavailable, log
from harness.seed import SEEDED
from harness.waiting import LIMIT_S, until

SETTINGS = {"log.cleaner.backoff.ms": "200", "ottla.seal.delay.ms": "0", "offsets.topic.num.partitions": "2",
            "transaction.state.log.num.partitions": "2", "share.coordinator.state.topic.num.partitions": "2"}
# The older program arranges batches after two pauses of ten seconds. Its first commit of such a file has this flag.
ARRANGE_LIMIT_S, FLAGS_AT, ARRANGED = 40, 20, 2
# A topic that gets a record from every process that is killed.
MEANWHILE = "meanwhile"
# One in so many kills is followed by `ottla verify` and a comparison of everything.
COMPARE_EVERY = 4
COPIES_MAX = 30


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=load.size_bytes, default="300M", help="bytes in the directory")
    parser.add_argument("--kills", type=int, default=20, help="kills during conversions")
    options = parser.parse_args()
    exit_on_sigterm()
    report, trial = Report(), None
    with report.check("written"):
        if not os.environ.get("OTTLA_OLD_BIN"):
            raise Unavailable("OTTLA_OLD_BIN names no older program")
        trial = Trial(Path(os.environ["OTTLA_WORK"]), options.size, report)
    if trial:
        for name, check in (("served-at-once", trial.served_at_once), ("killed", lambda: trial.killed(options.kills)),
                            ("old-backup", trial.old_backup), ("old-program-refuses", trial.old_program_refuses)):
            with report.check(name):
                try:
                    check()
                    assert not trial.broker.panics, f"{trial.broker.panics} panics"
                finally:
                    trial.broker.kill()
    return report.exit_code()


class Trial:
    """The directory of the older program, and what it held."""

    def __init__(self, work: Path, size_bytes: int, report: Report) -> None:
        self.old, self.new = Target("ottla", os.environ["OTTLA_OLD_BIN"]), Target.from_env()
        self.broker, self.report = Broker(self.old, work, SETTINGS), report
        self.original, self.spare, self.backup = self.broker.data, work / "spare", work / "backup"
        self.copy = work / "copy"
        # The time from a start to the end of the conversion; a guess until a copy has shown it.
        self.conversion_s = 1.0
        self.broker.start()
        self.contents = Contents(self.broker.bootstrap)
        self.contents.write(size_bytes)
        load.create_topic(self.broker.bootstrap, MEANWHILE, 1)
        deadline = time.monotonic() + ARRANGE_LIMIT_S
        while not arranged_files(self.original) and time.monotonic() < deadline:
            time.sleep(1)
        self.before: dict[str, Any] = self.contents.state()
        run(self.old, "backup", "--data-dir", self.original, self.backup)
        # A start then has commits to apply again.
        self._produce()
        self.broker.kill()
        self.backup_files = digests(self.backup)
        shutil.copytree(self.original, self.spare, ignore=shutil.ignore_patterns("*.sock"))
        report.figure("directory", round(self.broker.disk_bytes() / 1e6), "MB")
        report.figure("arranged", arranged_files(self.original), "files")
        self.broker.target = self.new

    def served_at_once(self) -> None:
        """The directory itself, which shares files with the backup, is read during its conversion and afterwards."""
        self.report.figure("first-start", round(self.broker.start(), 2), "s")
        self.report.figure("format-at-the-first-read", self._format(), "")
        self._compare()
        until("the end of the conversion", lambda: self._format() == 2)
        self._compare()
        self._stop_and_verify()

    def killed(self, wanted: int) -> None:
        """Copies are converted until so many kills have hit a conversion. The first one runs through, for its time."""
        kills = 0
        for number in range(COPIES_MAX):
            shutil.rmtree(self.copy, ignore_errors=True)
            self.broker.data = shutil.copytree(self.spare, self.copy)
            kills += self._convert(is_killed=number > 0)
            log(f"copy {number + 1} is converted, {kills} kills so far")
            if kills >= wanted:
                break
        self.report.figure("conversion", round(self.conversion_s, 2), "s")
        self.report.figure("kills-during-conversions", kills, "times")
        assert kills >= wanted, "the conversion is too short to be hit: choose a larger --size"

    def _convert(self, is_killed: bool) -> int:
        """One copy to its end. Returns the kills before it."""
        kills, records = 0, 1
        while True:
            self.broker.start()
            began = time.monotonic()
            self._produce()
            records += 1
            if not is_killed:
                until("the end of the conversion", lambda: self._format() == 2)
                self.conversion_s = time.monotonic() - began
            # Longer and longer, or a step that takes most of the time would never be finished.
            time.sleep(SEEDED.uniform(0, self.conversion_s * (kills + 1) / 8))
            is_converted = self._format() == 2
            self.broker.kill()
            if is_converted:
                break
            kills += 1
            assert kills < 50, "the conversion does not end"
            self._kill_while_it_starts()
            if SEEDED.randrange(COMPARE_EVERY) == 0:
                self._compare_aside()
        self.broker.start()
        self._compare()
        ((_, end),) = load.watermarks(self.broker.bootstrap, MEANWHILE, 1)
        stored = len(list(load.scan(self.broker.bootstrap, MEANWHILE, [(0, end)])))
        assert stored == records, f"{records} records were acknowledged between the kills, {stored} are there"
        self.contents.finish_share_group()
        self._stop_and_verify()
        return kills

    def _kill_while_it_starts(self) -> None:
        with open(self.broker.log, "ab") as out:
            process = subprocess.Popen(self.new.command(self.broker), stdout=out, stderr=out)
        time.sleep(SEEDED.uniform(0, 0.1))
        process.kill()
        process.wait()

    def _compare_aside(self) -> None:
        """Reads a copy of the directory as the kill has left it: the reading would outlast its own conversion."""
        aside = self.copy.with_name("aside")
        run(self.new, "verify", self.copy)
        self.broker.data = shutil.copytree(self.copy, aside, ignore=shutil.ignore_patterns("*.sock"))
        self.broker.start()
        self._compare()
        self.broker.kill()
        self.broker.data = self.copy
        shutil.rmtree(aside)

    def old_backup(self) -> None:
        """The backup is as it was made, and is restored by this program."""
        run(self.new, "verify", self.backup)
        self.broker.data = self.backup.with_name("restored")
        run(self.new, "restore", self.backup, self.broker.data)
        self.broker.start()
        self._compare()
        until("the end of the conversion", lambda: self._format() == 2)
        self._compare()
        self.contents.finish_share_group()
        self._stop_and_verify()
        assert digests(self.backup) == self.backup_files, "the backup has changed"

    def old_program_refuses(self) -> None:
        """It ends with an error and leaves the records alone; this program then goes on with the open transaction."""
        self.broker.data = self.original
        folders = [self.original / "records" / name for name in ("values", "sealed")]
        files = list(map(digests, folders))
        done = subprocess.run(self.old.command(self.broker), capture_output=True, text=True, timeout=30)
        log(f"the older program says: {(done.stdout + done.stderr).strip().splitlines()[-1]}")
        assert done.returncode > 0 and "panicked" not in done.stderr, f"exit code {done.returncode}"
        assert list(map(digests, folders)) == files, "the older program has changed files with records"
        self.broker.start()
        self._compare()
        self.contents.finish_transaction()
        self._stop_and_verify()

    def _produce(self) -> None:
        wire.insist(self.broker, [wire.produce(MEANWHILE, int(time.time() * 1000))], LIMIT_S)

    def _format(self) -> int:
        return int(metrics(self.broker)["ottla_storage_format"])

    def _compare(self) -> None:
        changed = [name for name, found in self.contents.state().items() if found != self.before[name]]
        assert not changed, f"changed: {', '.join(changed)}"

    def _stop_and_verify(self) -> None:
        assert self.broker.stop() == 0, "no clean stop"
        run(self.new, "verify", self.broker.data)


def run(target: Target, *arguments: object) -> None:
    """A command of a program, which must succeed."""
    done = subprocess.run([target.program, *map(str, arguments)], capture_output=True, text=True, timeout=LIMIT_S)
    assert done.returncode == 0, f"{arguments[0]}: {done.stdout}{done.stderr}"


def digests(folder: Path) -> dict[Path, str]:
    """Every file below a folder."""
    return {path: hashlib.sha256(path.read_bytes()).hexdigest() for path in folder.rglob("*") if path.is_file()}


def arranged_files(directory: Path) -> int:
    """Value files with copies in the order of partitions."""
    count = 0
    for path in directory.glob("records/values/*.values"):
        try:
            with open(path, "rb") as file:
                count += any(flags & ARRANGED for flags in file.read(FLAGS_AT + 1)[FLAGS_AT:])
        except FileNotFoundError:
            pass  # its copy has just taken its place
    return count


if __name__ == "__main__":
    sys.exit(main())
