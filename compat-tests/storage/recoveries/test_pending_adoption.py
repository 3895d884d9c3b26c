"""What happens between a restore and the claim of the bucket loses no record, topic or erasure."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from recovery_nodes import (
    DAY_MS,
    EAGER,
    TIERED,
    SingleNode,
    await_restore_point,
    create,
    online,
    setting,
    shown,
    values,
    write,
)

from harness.waiting import until

NewNode = Callable[..., SingleNode]
INTERVAL = "ottla.tier.restore.point.interval.ms"


def with_later_erasure(node: SingleNode) -> Path:
    """Erases `key-0` from the topic `plain` after a backup, which it returns, and stops the node."""
    node.start()
    create(node, "plain")
    create(node, "tiered", TIERED)
    write(node, "plain", 3)
    await_restore_point(node)
    backup = node.back_up()
    write(node, "tiered", 3)
    online(node, "erase", "--topic", "plain", "--key", "key-0", "--yes", "--receipt", node.work / "before.json")
    await_restore_point(node)
    node.kill()
    return backup


def test_erasure_waits_for_the_adopted_records_and_erasures(new_node: NewNode) -> None:
    node = new_node()
    backup = with_later_erasure(node)
    aside = node.bucket.rename(node.work / "aside")
    node.restore(backup)
    erasure = ("erase", "--topic", "tiered", "--key", "key-1", "--yes", "--receipt", node.work / "after.json")
    assert "has not loaded the newer records and jobs" in online(node, *erasure, code=1)
    aside.rename(node.bucket)
    online(node, *erasure)
    assert values(node, "tiered") == ["value-0", "value-2"]
    assert values(node, "plain") == ["value-1", "value-2"]


def test_restore_topic_waits_for_the_adopted_erasures(new_node: NewNode) -> None:
    node = new_node()
    backup = with_later_erasure(node)
    aside = node.bucket.rename(node.work / "aside")
    node.restore(backup)
    restoring = ("restore-topic", backup, "--topic", "plain", "--as", "copy")
    assert "has not loaded the newer jobs" in online(node, *restoring, code=1)
    aside.rename(node.bucket)
    online(node, *restoring)
    assert values(node, "copy") == ["value-1", "value-2"]


def erase_without_tier(node: SingleNode, backup: Path) -> None:
    """Restores the backup without the tier, and erases `key-1` from `plain`. The next start has the tier again."""
    url = node.settings.pop("ottla.tier.url")
    node.settings["ottla.unclean.start.enable"] = "true"
    node.restore(backup)
    shown(node, "erase", "--topic", "plain", "--key", "key-1", "--yes", "--receipt", node.work / "without.json")
    assert values(node, "plain") == ["value-0", "value-2"]
    node.settings["ottla.tier.url"] = url


def test_erasures_are_adopted_after_one_without_the_tier(new_node: NewNode) -> None:
    node = new_node()
    erase_without_tier(node, with_later_erasure(node))
    node.kill()
    node.start()
    until("the adopted erasure", lambda: values(node, "plain"), ["value-2"].__eq__)


def test_erasures_are_adopted_from_a_history_with_a_later_job(new_node: NewNode) -> None:
    """The job that ran without the tier has an ID between those of the two jobs in the bucket."""
    node = new_node()
    first = with_later_erasure(node)
    erase_without_tier(node, first)
    second = node.back_up()
    node.restore(first)
    node.await_adoption("tiered")
    online(node, "erase", "--topic", "tiered", "--key", "key-2", "--yes", "--receipt", node.work / "later.json")
    await_restore_point(node)
    node.restore(second)
    until("the adopted erasure", lambda: values(node, "plain"), ["value-2"].__eq__)


def test_rebuild_before_the_adoption_keeps_newer_erasures_and_topics(new_node: NewNode) -> None:
    node = new_node()
    backup = with_later_erasure(node)
    node.start()
    create(node, "newer", TIERED)
    write(node, "newer", 2)
    await_restore_point(node)
    node.kill()
    aside = node.bucket.rename(node.work / "aside")
    node.restore(backup)
    with ThreadPoolExecutor(1) as pool:
        rebuild = pool.submit(online, node, "tier", "rebuild", "--yes")
        until("the rebuild starts", node.log.read_text, lambda log: "started rebuilding" in log)
        aside.rename(node.bucket)
        rebuild.result()
    until("the adopted erasure", lambda: values(node, "plain"), ["value-1", "value-2"].__eq__)
    assert values(node, "newer") == ["value-0", "value-1"]


def restore_without_claim(node: SingleNode) -> None:
    """Leaves the node waiting to claim the bucket, for three of the intervals that the latest restore point names."""
    backup = with_later_erasure(node)
    node.settings[INTERVAL] = str(DAY_MS)
    points = set(node.bucket.glob("*/restore/*"))
    node.start()
    until("a restore point with the long interval", lambda: set(node.bucket.glob("*/restore/*")) - points)
    node.restore(backup)
    await_wait_for_claim(node)


def await_wait_for_claim(node: SingleNode) -> None:
    until("the wait for the claim", lambda: shown(node, "status"), lambda said: "has checked that the original" in said)


def test_second_restore_before_the_claim_keeps_the_changes_since_the_first(new_node: NewNode) -> None:
    node = new_node()
    restore_without_claim(node)
    write(node, "tiered", 1)
    online(node, "kafka-configs", "--alter", "--topic", "tiered", "--add-config", "max.message.bytes=5000")
    node.restore(node.back_up())
    await_wait_for_claim(node)
    assert setting(node, "tiered", "max.message.bytes") == "5000"
    assert values(node, "tiered") == ["value-0", "value-1", "value-2", "value-0"]


def test_backup_from_before_the_claim_adopts_later_records(new_node: NewNode) -> None:
    node = new_node()
    restore_without_claim(node)
    second = node.back_up()
    node.kill()
    generation = len(list(node.bucket.glob("*/owner/*")))
    node.settings.update({INTERVAL: EAGER[INTERVAL], "ottla.tier.take.over": str(generation)})
    node.start()
    create(node, "newer", TIERED)
    write(node, "newer", 2)
    write(node, "tiered", 1)
    await_restore_point(node)
    del node.settings["ottla.tier.take.over"]
    node.restore(second)
    node.await_adoption("newer")
    assert values(node, "newer") == ["value-0", "value-1"]
    assert values(node, "tiered") == ["value-0", "value-1", "value-2", "value-0"]
