"""Kafka's rules for the settings of tiered topics, and the ways to switch the tier off."""

import os
import subprocess
from pathlib import Path

from bed import EARLIEST, EARLIEST_LOCAL, INVALID_CONFIG, LATEST_TIERED, OUT_OF_RANGE, TIERED, Bed, tiered
from harness.waiting import until

ON, OFF = {"remote.storage.enable": "true"}, {"remote.storage.enable": "false"}
# Settings beside remote.storage.enable=true, and the setting that their refusal names.
REFUSED = [
    ({"cleanup.policy": "compact"}, "cleanup.policy"),
    ({"cleanup.policy": "compact,delete"}, "cleanup.policy"),
    ({"retention.ms": "1000", "local.retention.ms": "1001"}, "local.retention.ms"),
    ({"retention.ms": "1000", "local.retention.ms": "-1"}, "local.retention.ms"),
    ({"retention.bytes": "1000", "local.retention.bytes": "1001"}, "local.retention.bytes"),
    ({"retention.bytes": "1000", "local.retention.bytes": "-1"}, "local.retention.bytes"),
    ({"remote.log.copy.disable": "true", "local.retention.ms": "1000"}, "local.retention.ms"),
    ({"remote.log.copy.disable": "true", "retention.bytes": "2000", "local.retention.bytes": "1000"},
     "local.retention.bytes"),
]
ACCEPTED = [
    {"retention.ms": "1000", "local.retention.ms": "1000"},
    {"retention.ms": "-1", "local.retention.ms": "-1", "local.retention.bytes": "-1"},
    {"retention.ms": "-1", "local.retention.ms": "1", "local.retention.bytes": "1"},
    {"remote.log.copy.disable": "true"},
    {"remote.log.copy.disable": "true", "retention.ms": "1000", "local.retention.ms": "1000"},
]


def assert_refused(answer: tuple[int, str], words: str) -> None:
    """With INVALID_CONFIG and these words."""
    assert answer[0] == INVALID_CONFIG and words in answer[1], f"{answer} instead of a refusal with {words!r}"


def test_kafkas_rules(work: Path) -> None:
    """For new topics and for changes."""
    with tiered(work, "folder") as bed:
        bed.create("t", ON)
        for settings, words in REFUSED:
            assert_refused(bed.try_create("new", {**ON, **settings}), words)
            assert_refused(bed.try_alter("t", settings), words)
        for number, settings in enumerate(ACCEPTED):
            bed.create(f"accepted-{number}", {**ON, **settings})
        assert_refused(bed.try_alter("t", OFF), "remote.log.delete.on.disable")


def test_without_a_tier(work: Path) -> None:
    """No topic can be tiered without ottla.tier.url, and a node that has lost the setting makes no consumer skip."""
    with tiered(work, "folder") as bed:
        bed.fill("t")
        (node,) = bed.nodes
        node.stop()
        url = node.settings.pop("ottla.tier.url")
        try:
            node.start()
        except RuntimeError as refusal:
            assert "ottla.tier.url" in str(refusal), refusal
        else:
            assert bed.fetch("t", 0)["error_code"] != OUT_OF_RANGE and bed.offset("t", EARLIEST) == 0
            node.stop()
        node.settings["ottla.tier.url"] = url
        node.start()
        bed.check("t")
    with tiered(work / "other", "folder", settings={"ottla.tier.url": ""}) as bed:
        assert_refused(bed.try_create("t", ON), "Tiered Storage functionality is disabled")


def test_node_with_another_folder(work: Path) -> None:
    """It uploads nothing that the others could not read, so nothing leaves the disks while it leads."""
    with tiered(work, "folder", 3) as bed:
        bed.fill("t")
        odd, other = bed.nodes[1], work / "other"
        other.mkdir()
        odd.stop()
        odd.settings["ottla.tier.url"] = f"file://{other}"
        odd.start()
        bed.lead("t", odd)
        bed.write("t")
        bed.await_said("must point to the same location on every node")
        bed.await_rounds()
        # It is the keeper, too, while node 1 is down.
        bed.nodes[0].stop()
        bed.await_said("check ottla.tier.url")
        assert bed.offset("t", EARLIEST_LOCAL) <= 2000 and not list(other.iterdir()) and bed.has("tier_fails")
        assert bed.fetch("t", 0)["error_code"] != OUT_OF_RANGE
        bed.nodes[0].start()
        bed.lead("t", bed.nodes[2])
        bed.await_tiered("t")
        bed.check("t")


def test_uploads_are_held_back(work: Path) -> None:
    """By remote.copy.lag.ms. What is not uploaded stays on the disk, whatever the local retention says."""
    with tiered(work, "folder") as bed:
        bed.create("t", {**ON, "segment.ms": "100", "remote.copy.lag.ms": "3600000"})
        bed.write("t")
        bed.await_rounds()
        assert (bed.offset("t", LATEST_TIERED), bed.offset("t", EARLIEST_LOCAL)) == (-1, 0)
        bed.alter("t", {"remote.copy.lag.ms": "0"})
        bed.await_uploaded("t")


def test_copy_disable(work: Path) -> None:
    """The tier stays readable and still expires, and uploads can go on later."""
    with tiered(work, "folder") as bed:
        bed.fill("t")
        bed.alter("t", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
        bed.await_rounds()
        bed.write("t")
        bed.await_rounds()
        assert bed.offset("t", LATEST_TIERED) == 1999 and bed.offset("t", EARLIEST_LOCAL) <= 2000
        bed.check("t")
        bed.alter("t", {"retention.bytes": "1500000"})
        until("the tier expires", lambda: bed.offset("t", EARLIEST) >= 2000)
        bed.await_gone("t")
        bed.alter("t", {**TIERED, "remote.log.copy.disable": "false", "retention.bytes": "-1"})
        bed.await_rounds()
        bed.forget("t", bed.offset("t", EARLIEST))
        assert len(bed.books["t", 0]) >= 1400
        bed.write("t")
        bed.await_tiered("t")
        bed.check("t")


def drop_the_tier(bed: Bed) -> None:
    """The log then starts at its local start."""
    bed.await_rounds()
    local = bed.offset("t", EARLIEST_LOCAL)
    bed.alter("t", {**OFF, "remote.log.delete.on.disable": "true"})
    until("the log starts on the disk", lambda: bed.offset("t", EARLIEST) == local)
    assert bed.offset("t", LATEST_TIERED) == -1 and bed.fetch("t", local - 1)["error_code"] == OUT_OF_RANGE
    bed.forget("t", local)
    bed.await_gone("t")
    bed.check("t")


def test_delete_on_disable_off_on_and_off_again(work: Path) -> None:
    """Nothing of the first time comes back."""
    with tiered(work, "folder") as bed:
        bed.fill("t")
        drop_the_tier(bed)
        bed.write("t")
        bed.alter("t", ON)
        bed.await_tiered("t")
        bed.restart()
        bed.check("t")
        drop_the_tier(bed)


def test_fetch_back(work: Path) -> None:
    """Every replica gets all records again, aborted ones stay aborted, and the bucket is not needed any more."""
    with tiered(work, size=3) as bed:
        # Behind a marker, which has the broker's time, segment.ms would not divide older records.
        bed.first_ms += 1_800_000
        bed.create("t")
        producer = bed.producer(transactional_id="writer")
        producer.init_transactions(60)
        for commits in (True, False, True):
            producer.begin_transaction()
            bed.write("t", 1000, producer=producer, counts=commits)
            (producer.commit_transaction if commits else producer.abort_transaction)(60)
        bed.await_tiered("t")
        away = bed.nodes[2]
        away.stop()
        bed.alter("t", {"ottla.tier.fetch.back": "true"})
        until("the leader has all", lambda: bed.offset("t", EARLIEST_LOCAL) == 0)
        bed.write("t", 100)
        away.start()
        until("the tier can be switched off", lambda: not bed.try_alter("t", OFF)[0])
        bed.await_gone("t")
        bed.proxy.fault = lambda _: "away"
        bed.restart()
        for node in bed.nodes:
            bed.lead("t", node)
            assert bed.offset("t", EARLIEST) == 0, f"node {node.number} lacks records"
            bed.check("t")
        bed.cluster.stop()
        for node in bed.nodes:
            subprocess.run([os.environ["OTTLA_BIN"], "verify", node.data], check=True)
