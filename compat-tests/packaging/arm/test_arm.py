"""The release binary for Linux on ARM, emulated by qemu-user, beside this machine's binary.

Emulation runs ARM's instructions with this machine's memory ordering and kernel. It shows no speed.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness import load
from harness.broker import Broker, Target
from harness.cluster import Cluster, ClusterTarget
from harness.report import Unavailable
from harness.waiting import LIMIT_S, until
from runner.folders import TESTS

# Debian's libc6-arm64-cross and libgcc-s1-arm64-cross.
LIBRARIES = Path("/usr/aarch64-linux-gnu")
SUITES = ("java", "python-confluent", "franz-go", "kafka-python", "kafkajs", "kill")
# Without the timed start, which must take under a second.
ARGUMENTS = {"kill": ["--size", "0"]}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PARTITIONS = 3


def emulated(work: Path, *options: str) -> Target:
    """A script that stands for the ARM binary, and keeps its process ID."""
    if not shutil.which("qemu-aarch64") or not LIBRARIES.exists():
        raise Unavailable("install qemu-user and libgcc-s1-arm64-cross")
    script, line = work / "ottla-arm", ["qemu-aarch64", "-L", str(LIBRARIES), *options, os.environ["OTTLA_ARM_BIN"]]
    script.write_text(f'#!/bin/sh\nexec {shlex.join(line)} "$@"\n')
    script.chmod(0o755)
    return Target("ottla", str(script))


def encrypted(work: Path) -> dict[str, str]:
    (work / "root.key").write_bytes(subprocess.check_output([os.environ["OTTLA_BIN"], "encryption", "new-root-key"]))
    return {"ottla.encryption.root.key": f"file:{work / 'root.key'}", "ottla.encrypt": "true"}


@contextmanager
def producing(bootstrap: str, topic: str, codec: str = "none", replicas: int = 1) -> Iterator[load.Ledger]:
    """Creates a topic, and writes at least 1,000 records of 2 KB to it."""
    load.create_topic(bootstrap, topic, PARTITIONS, replicas=replicas)
    settings = {"enable.idempotence": True, "compression.type": codec, "log_level": 0}
    ledger = load.Ledger(bootstrap, topic, PARTITIONS, 2000, settings, pause_s=0.001)
    ledger.start()
    yield ledger
    ledger.await_acks(1000)
    ledger.stop()


@pytest.mark.parametrize("suite", SUITES)
def test_suite(work: Path, suite: str) -> None:
    variables = {**os.environ, "OTTLA_BIN": emulated(work).program}
    ended = subprocess.run([sys.executable, "-B", TESTS / "run.py", suite, *ARGUMENTS.get(suite, [])], env=variables,
                           capture_output=True, text=True, check=False)
    assert ended.returncode == 0, (ended.stdout + ended.stderr)[-4000:]


@pytest.mark.parametrize("form", ["plain", "encrypted"])
def test_data_directory_moves_between_architectures(work: Path, form: str) -> None:
    """Each architecture reads what the other left after a clean stop and after a kill."""
    native, arm = Target.from_env(), emulated(work)
    settings = encrypted(work) if form == "encrypted" else {}
    broker, ledgers = Broker(native, work, settings), list[load.Ledger]()
    for turn, broker.target in enumerate([native, arm, native, arm, native]):
        with broker:
            with producing(broker.bootstrap, f"t{turn}", CODECS[turn - 1]) as ledger:
                ledgers.append(ledger)
            for ledger in ledgers:
                load.verify(broker.bootstrap, ledger, exactly_once=True)
            if turn < 2:
                broker.kill()
            else:
                assert broker.stop() == 0
    overrides = [word for key, value in settings.items() for word in ("--override", f"{key}={value}")]
    subprocess.run([arm.program, "verify", broker.data, *overrides], check=True, stdout=subprocess.DEVNULL)


def test_mixed_cluster(work: Path) -> None:
    """Nodes 2 and 3 are ARM. Each node is killed in turn, so both architectures lead and follow."""
    cluster = Cluster(work, settings=encrypted(work))
    cluster.node(2).target = cluster.node(3).target = ClusterTarget(emulated(work))
    with cluster:
        admin = load.admin(cluster.bootstrap)
        with producing(cluster.bootstrap, "t", "lz4", replicas=3) as ledger:
            for node in cluster.nodes:
                until("all replicas are in sync", lambda: admin.list_topics("t", LIMIT_S).topics["t"].partitions,
                      lambda partitions: [len(it.isrs) for it in partitions.values()] == [3] * PARTITIONS)
                ledger.await_every_partition()
                node.kill()
                until("the node is fenced", lambda: len(admin.list_topics("t", LIMIT_S).brokers) == 2)
                ledger.await_every_partition()
                node.start()
        load.verify(cluster.bootstrap, ledger, exactly_once=True)
        assert not any(node.panics for node in cluster.nodes)


def test_crc_and_aes_instructions_are_executed(work: Path) -> None:
    """qemu logs a block of instructions when it is about to run it for the first time."""
    trace = work / "instructions"
    with Broker(emulated(work, "-d", "in_asm", "-D", str(trace)), work, encrypted(work)) as broker:
        with producing(broker.bootstrap, "t") as ledger:
            pass
        load.verify(broker.bootstrap, ledger, exactly_once=True)
    with trace.open(errors="replace") as lines:
        executed = {found[1] for line in lines if (found := re.match(r"0x\w+: +\w{8} +(\w+)", line))}
    assert {"crc32cx", "aese", "pmull"} <= executed


def test_pages_of_64_kib(work: Path) -> None:
    """jemalloc aborts at startup if the system's pages are larger than those it was built for."""
    arm = emulated(work, "-p", "65536")
    shown = subprocess.run([arm.program, "--version"], env={**os.environ, "QEMU_SET_ENV": "LD_SHOW_AUXV=1"},
                           capture_output=True, text=True, check=True)
    assert re.search(r"AT_PAGESZ: +65536", shown.stdout), shown
    with Broker(arm, work) as broker:
        with producing(broker.bootstrap, "t") as ledger:
            pass
        assert broker.stop() == 0
        broker.start()
        load.verify(broker.bootstrap, ledger, exactly_once=True)
