"""A second Ottla as a standby: what follows the records, the failover, and the failback."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest
from test_logs import EAGER
from mirror import Mirror, site, stage
from side import EARLIEST, Commit, Side, send
from test_source import swap_data
from traffic import TOPICS, MirrorClients, Worker, produce

from harness import tiered
from harness.broker import free_ports
from harness.load import NOISE
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import SCRAM_USER, Site

PAGE = Path(__file__).resolve().parents[3] / "docs" / "migrate" / "mirroring.md"
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0"}
TIERED = {**tiered.TIERED, "local.retention.ms": "1"}


def reverse(mirror: Mirror, of_source: Site) -> Mirror:
    """The mirror that copies in the other direction, created and not started."""
    back = Mirror(mirror.target, of_source, mirror.site.client_properties().read_text())
    back.define()
    return back


def diverge(mirror: Mirror, topic: str, count: int = 3, **fields: Any) -> None:
    """The source gets records that the copy does not, and the copy takes over and gets others."""
    mirror.await_level(topic)
    mirror.pause(topic)
    send(mirror.source.producer(), topic, ["diverged"] * count, **fields)
    mirror.stop("--force")
    mirror.target.write(topic, 5, value="later")


def saved(file: Path) -> list[Any]:
    """The records in the file of --save."""
    return [json.loads(line) for line in file.read_text().splitlines()]


def erase(cluster: Site, topic: str, key: str) -> None:
    """Erases a key, and waits for the receipt."""
    cluster.ottla("erase", "--topic", topic, "--key", key, "--yes",
                  "--receipt", str(cluster.work / f"{topic}-{key}.json"))


def test_copies_are_compacted(work: Path) -> None:
    """The source keeps every value, as one that compacts rarely does."""
    lazy = site(work / "source", 1, {"log.cleaner.backoff.ms": "86400000"})
    with stage(work, lazy, site(work / "target", 1, EAGER)) as (source, target, mirror):
        source.create("table", 1, COMPACTED)
        mirror.start()
        producer = source.producer()

        def is_compacted() -> bool:
            send(producer, "table", [NOISE[:1000]] * 100, key="one")
            return len(target.read("table")) < source.ends("table")[0] / 5 and target.ends("table")[0] > 500

        until("compaction", is_compacted)
        mirror.stop()
        assert target.read("table")[-1] == source.read("table")[-1]


def test_copies_are_tiered(work: Path) -> None:
    """The copy leaves the disk, its start follows the source's, and it stays whole over a restart and the stop."""
    theirs, ours = (site(work / name, size, tiered.tier_settings(work / name))
                    for name, size in (("source", 1), ("target", 3)))
    with stage(work, theirs, ours) as (source, target, mirror):
        source.create("orders", 1, TIERED)
        for _batch in range(10):
            source.write("orders", 10)
        source.delete_before("orders", 20)
        mirror.start("replication.factor=3")
        until("the uploads", lambda: tiered.local_starts(ours.bootstrap, "orders") == [100])
        mirror.await_same("orders")
        asked = [{"name": "orders", "partitions": [{"partition_index": 0, "offset": 90}]}]
        leader = target.connect(target.leader("orders").bootstrap)
        denied = leader.call("DeleteRecords", 1, topics=asked, timeout_ms=1000)
        assert denied["topics"][0]["partitions"][0]["error_code"] and target.ends("orders", EARLIEST) == [20]
        source.delete_before("orders", 50)
        mirror.await_same("orders")
        mirror.pause("orders")
        source.write("orders", 10)
        source.write("orders", 10)
        source.delete_before("orders", 110)
        mirror.order("--resume")
        mirror.await_failure("orders", "deleted offsets 100 to 109")
        mirror.order("--recover")
        mirror.await_same("orders")
        target.hand_over("orders")
        source.write("orders", 10)
        mirror.stop()
        target.write("orders")
        assert [record.offset for record in target.read("orders")] == list(range(110, 131))


def test_users_and_erasures_follow(work: Path) -> None:
    """Both need ClusterAction. Without it a user is a notice, and an erasure holds up the stop."""
    theirs, ours = site(work / "source", secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, target, mirror):
        source.create("people", 1, {"confluent.value.schema.validation": "false"})
        for name in ("alice", "bob"):
            send(source.producer(), "people", [name], key=name)
            theirs.ottla("users", "create", name, given=b"a-password\n")
        mirror.lines = theirs.client_properties("reader").read_text()
        mirror.start()
        mirror.await_level("people")
        mirror.await_notice("ClusterAction", area="users")
        erase(theirs, "people", "alice")
        send(source.producer(), "people", ["returned"], key="alice")
        mirror.await_notice("withholds the keys", area="erasures")
        mirror.await_unhealthy()
        mirror.define("--alter", "erasures.exclude=people")
        until("a healthy mirror", lambda: "a mirror is missing" not in mirror.ottla("status", code=None))
        theirs.allow("reader", "CLUSTER_ACTION", "CLUSTER")
        mirror.define("--alter")
        until("the erasure", lambda: target.values("people") == ["bob", "returned"])
        mirror.await_notice(f"keeps its own SCRAM credentials for {SCRAM_USER}", area="users")
        theirs.ottla("users", "delete", "bob", "--yes")
        theirs.ottla("users", "set", "alice", given=b"another-password\n")
        theirs.allow("alice", "READ", "TOPIC", "people")
        theirs.allow("alice", "READ", "GROUP")
        mirror.stop()
        assert "bob" not in ours.ottla("users") and target.configs("people")["confluent.value.schema.validation"]
        login = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "alice", "sasl.password": "another-password"}
        assert Side(ours.nodes, {**ours.kafka(), **login}).values("people") == ["bob", "returned"]
        assert len(json.loads(ours.ottla("erase", "--list", "--json"))) == 1


def test_failback_guards(work: Path) -> None:
    """The wrong direction, no file, a file that exists, a group with a member, and a replica that is away."""
    theirs = site(work / "source", 3)
    with stage(work, theirs) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 4, value="common")
        mirror.start()
        back = reverse(mirror, theirs)
        assert "no stopped mirror" in back.order("--failback", code=1)
        diverge(mirror, "orders")
        source.commit("billing", "orders", Commit(7))
        assert "no stopped mirror" in mirror.order("--failback", code=1)
        assert "has 3 offsets that never reached the source" in back.order("--failback", code=1)
        file = work / "diverged.jsonl"
        file.write_text("earlier")
        assert "exists" in back.order("--failback", "--save", file, code=1) and file.read_text() == "earlier"
        file.unlink()
        back.begin_stop()
        back.await_obstacle("failback is not complete")
        back.order("--resume")
        away = next(node for node in source.nodes if node is not source.leader("orders"))
        away.stop()
        said = back.order("--failback", "--save", file, "--timeout", "5s", code=1)
        assert f"replica on broker {away.settings['node.id']}" in said, said
        assert [(it["offset"], it["value"]) for it in saved(file)] == [(at, "diverged") for at in (4, 5, 6)]
        away.start()
        back.order("--failback")
        back.stop()
        assert source.position("billing", "orders") == 4
        for _node in source.nodes:
            source.hand_over("orders")
            assert source.values("orders") == ["common"] * 4 + ["later"] * 5
        assert "has the newer records" in back.order("--failback", code=1)
        source.write("orders", value="again")
        assert "No records have diverged" in mirror.order("--failback")
        mirror.await_same("orders")
        # The standby's copy of that record is not a late write at the primary's source.
        asked = time.monotonic()
        until("two rounds", lambda: (back.describe()["sync"] or {}).get("answered_ms", 1 << 30) / 1000 + 1
              < time.monotonic() - asked)
        back.order("--describe")


def test_commit_that_was_not_copied(work: Path) -> None:
    """The standby aborts that transaction, so the file has its records, though they lie before the stop."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, _target, mirror):
        source.create("orders")
        writers = {name: source.transaction(name) for name in ("earlier", "committed", "aborted")}
        for name, writer in writers.items():
            send(writer, "orders", [name])
        source.write("orders", value="common")
        writers["earlier"].commit_transaction(LIMIT_S)
        until("the marker", lambda: source.ends("orders") == [5])
        mirror.start()
        mirror.await_level("orders")
        mirror.pause("orders")
        writers["committed"].commit_transaction(LIMIT_S)
        writers["aborted"].abort_transaction(LIMIT_S)
        until("the markers", lambda: source.ends("orders") == [7])
        mirror.stop("--force")
        back = reverse(mirror, theirs)
        back.order("--failback", "--save", work / "diverged.jsonl")
        back.stop()
        assert [it["value"] for it in saved(work / "diverged.jsonl")] == ["committed"]
        assert source.values("orders") == ["earlier", "common"]


def test_topics_change_during_the_outage(work: Path) -> None:
    """One grows, one is deleted and one is new. The first attempt is abandoned, and epochs pass the standby's."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        for topic in ("grown", "gone"):
            source.create(topic)
            source.write(topic, value="common")
        mirror.start()
        diverge(mirror, "grown")
        target.grow("grown", 3)
        target.write("grown", partition=2)
        target.delete("gone")
        target.create("new")
        back = reverse(mirror, theirs)
        assert "the source deleted gone" in back.order("--failback", code=1)
        source.delete("gone")
        assert "--save" in back.order("--failback", code=1)
        back.stop("--force", "--topics", "grown")
        back.order("--failback", "--save", work / "diverged.jsonl")
        back.stop()
        back.await_same("grown", "new")
        assert len(saved(work / "diverged.jsonl")) == 3


def test_standby_dies_in_the_failback(work: Path) -> None:
    """The primary is opened again. The standby then saves all that it has written since the first failover."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, target, mirror):
        source.create("orders")
        source.write("orders", value="common")
        mirror.start()
        diverge(mirror, "orders")
        back = reverse(mirror, theirs)
        back.order("--failback", code=1)
        back.stop("--force")
        source.write("orders", value="live")
        mirror.order("--failback", "--save", work / "diverged.jsonl")
        mirror.await_same("orders")
        assert [it["value"] for it in saved(work / "diverged.jsonl")] == ["later"] * 5
        assert target.values("orders") == ["common", *["diverged"] * 3, "live"]


def test_primary_has_deleted_more(work: Path) -> None:
    """Records that the standby keeps are copied again. An ACL and a user that the primary revoked stay revoked."""
    theirs, ours = site(work / "source", 2, secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, _target, mirror):
        source.create("orders")
        source.write("orders", 3, value="common")
        theirs.ottla("users", "create", "leaver", given=b"a-password\n")
        theirs.allow("leaver", "READ", "GROUP")
        mirror.start()
        until("the user", lambda: "SCRAM" in ours.ottla("users", "describe", "leaver"))
        diverge(mirror, "orders")
        source.delete_before("orders", 2)
        revoke = ("acls", "remove", "--yes", "--principal", "User:leaver", "--operation", "read", "--group", "*")
        theirs.ottla(*revoke)
        theirs.ottla("users", "delete", "leaver", "--yes")
        back = reverse(mirror, theirs)
        back.order("--failback", "--save", work / "diverged.jsonl")
        back.begin_stop()
        back.await_obstacle("before the failover")
        until("the user is left out", lambda: "leaver is not copied because" in str(back.describe()))
        ours.ottla(*revoke)
        back.stop()
        source.hand_over("orders")
        assert source.values("orders") == ["common"] * 3 + ["later"] * 5 and "leaver" not in theirs.ottla("users")


def test_failback_after_compaction(work: Path) -> None:
    """A diverged record has replaced the value of a key at the former primary, so that partition is copied again."""
    theirs, lazy = site(work / "source", 1, EAGER), site(work / "target", 1, {"log.cleaner.backoff.ms": "86400000"})
    with stage(work, theirs, lazy) as (source, _target, mirror):
        source.create("table", 1, COMPACTED)
        send(source.producer(), "table", ["common"], key="key")
        mirror.start()
        mirror.await_level("table")
        mirror.stop("--force")
        producer = source.producer()

        def is_replaced() -> bool:
            send(producer, "table", ["diverged"], key="key")
            return "common" not in source.values("table")

        until("compaction", is_replaced)
        back = reverse(mirror, theirs)
        back.order("--failback", "--save", work / "diverged.jsonl")
        back.stop()
        assert source.values("table") == ["common"]


def test_failback_of_a_tiered_topic(work: Path) -> None:
    """It keeps its tier, unless diverged records have reached that. What only this cluster has erased stays erased."""
    theirs = site(work / "source", 1, tiered.tier_settings(work / "source"))
    with stage(work, theirs) as (source, _target, mirror):
        for topic in ("clean", "forked"):
            source.create(topic, 1, TIERED)
            source.write(topic, 3, value="common")
            send(source.producer(), topic, ["erased"], key="alice")
        mirror.start()
        mirror.await_level("clean")
        diverge(mirror, "forked")
        for topic in ("clean", "forked"):
            erase(theirs, topic, "alice")
        mirror.target.write("clean", 5, value="later")
        for topic, end in (("clean", 4), ("forked", 7)):
            until("the uploads", lambda: tiered.local_starts(theirs.bootstrap, topic) == [end])  # noqa: B023
        back = reverse(mirror, theirs)
        assert "tiered data cannot be truncated" in back.order("--failback", "--save", work / "diverged.jsonl", code=1)
        assert len(saved(work / "diverged.jsonl")) == 3
        back.order("--recover")
        assert "topic clean: the source missed an erasure" in back.stop()
        for topic in ("clean", "forked"):
            assert source.values(topic) == ["common"] * 3 + ["later"] * 5
        assert source.ends("clean", EARLIEST) == [0]


def test_logs_differ_before_the_failover(work: Path) -> None:
    """The primary was restored and has other records below the standby's stop offset. All its records are saved."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, _target, mirror):
        (node,) = source.nodes
        source.create("orders")
        source.write("orders", 2, value="common")
        node.signal(signal.SIGSTOP)
        shutil.copytree(node.data, work / "backup", ignore=shutil.ignore_patterns("*.sock"))
        node.signal(signal.SIGCONT)
        source.write("orders", 3, value="copied")
        mirror.start()
        mirror.await_level("orders")
        mirror.pause("orders")
        swap_data(node, work / "backup", work / "original")
        source.write("orders", 4, value="diverged")
        mirror.stop("--force")
        back = reverse(mirror, theirs)
        back.order("--failback", "--save", work / "diverged.jsonl")
        back.stop()
        assert [it["value"] for it in saved(work / "diverged.jsonl")] == ["common"] * 2 + ["diverged"] * 4
        assert source.values("orders") == ["common"] * 2 + ["copied"] * 3


def overlap_epochs(mirror: Mirror, topic: str) -> None:
    """Raises the primary's leader epoch above the standby's, and writes a record in that epoch."""
    while mirror.source.layout(topic)[0]["leader_epoch"] <= mirror.target.layout(topic)[0]["leader_epoch"]:
        mirror.source.hand_over(topic)
    send(mirror.source.producer(), topic, ["diverged"], key="alice")


def assert_failback_refused(back: Mirror, topic: str, file: Path) -> None:
    """The failback is rejected because of an erasure, and saves no record."""
    back.order("--failback", "--topics", topic, "--save", file, "--timeout", "2s", code=1)
    back.await_notice(f"cannot fail back {topic}: the leader epochs")
    assert not file.exists() or not saved(file)


@pytest.mark.parametrize("eraser", ["standby", "primary"])
def test_erasure_while_a_failback_waits_to_save(work: Path, eraser: str) -> None:
    """The epochs overlap, and a key is erased only after the failback has begun."""
    theirs = site(work / "source", 2)
    with stage(work, theirs) as (source, _target, mirror):
        source.create("orders")
        send(source.producer(), "orders", ["common"], key="alice")
        mirror.start()
        mirror.await_level("orders")
        mirror.stop("--force")
        overlap_epochs(mirror, "orders")
        back = reverse(mirror, theirs)
        back.order("--failback", code=1)
        back.await_notice("Save those records first", topic="orders")
        erase(theirs if eraser == "primary" else mirror.site, "orders", "alice")
        file = work / "orders.jsonl"
        assert "cannot fail back orders: the leader epochs" in back.order("--failback", "--save", file, code=1)
        assert not file.exists()


def erase_after_partial_failover(mirror: Mirror, primary: Site, *, overlaps_epochs: bool) -> None:
    """Fails over `orders` only. The primary then erases a key in it, and the running mirror skips that job."""
    for topic in ("orders", "other"):
        mirror.source.create(topic)
        send(mirror.source.producer(), topic, ["common"], key="alice")
    mirror.start()
    mirror.await_level("orders", "other")
    mirror.stop("--force", "--topics", "orders")
    if overlaps_epochs:
        overlap_epochs(mirror, "orders")
    for topic in ("orders", "other"):
        erase(primary, topic, "alice")
    until("the mirror has seen both jobs", lambda: not mirror.target.values("other"))


def test_skipped_erasure_is_reported(work: Path) -> None:
    """One topic has failed over, so the standby's mirror skips an erasure in it. The epochs do not overlap."""
    theirs = site(work / "source")
    with stage(work, theirs) as (source, _target, mirror):
        erase_after_partial_failover(mirror, theirs, overlaps_epochs=False)
        back = reverse(mirror, theirs)
        back.order("--failback", "--topics", "orders")
        assert "topic orders: the source missed an erasure" in back.stop("--topics", "orders")
        assert not source.values("orders")


def test_erasure_that_a_running_mirror_passes_over(work: Path) -> None:
    """One topic has failed over. The primary's erasure in it would also remove the standby's newer records."""
    theirs = site(work / "source", 2)
    with stage(work, theirs) as (_source, target, mirror):
        erase_after_partial_failover(mirror, theirs, overlaps_epochs=True)
        send(target.producer(), "orders", ["returned"], key="alice")
        assert_failback_refused(reverse(mirror, theirs), "orders", work / "orders.jsonl")


def test_erasures_across_overlapping_epochs(work: Path) -> None:
    """The primary's epochs pass the standby's. An erasure on either side would then remove the wrong records."""
    theirs = site(work / "source", 2)
    with stage(work, theirs) as (source, target, mirror):
        # The standby's job comes first: the new mirror back repeats it right after the first refusal.
        erased_at = {"first": mirror.site, "second": theirs}
        for topic in erased_at:
            source.create(topic)
            send(source.producer(), topic, ["common"], key="alice")
        mirror.start()
        mirror.await_level(*erased_at)
        mirror.stop("--force")
        back = reverse(mirror, theirs)
        for topic, cluster in erased_at.items():
            overlap_epochs(mirror, topic)
            erase(cluster, topic, "alice")
            send(target.producer(), topic, ["returned"], key="alice")
            file = work / f"{topic}.jsonl"
            assert_failback_refused(back, topic, file)
            if cluster is theirs:
                erase(mirror.site, topic, "alice")
                send(target.producer(), topic, ["returned"], key="alice")
            back.stop("--force", "--topics", topic)
            source.delete(topic)
            back.order("--start", "--topics", topic)
            back.stop("--topics", topic)
            assert source.values(topic) == ["returned"]


def test_acl_of_both_clusters_is_revoked(work: Path) -> None:
    """The mirror has not created it. Its deletion at the standby follows all the same."""
    theirs, ours = site(work / "source", secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, _target, mirror):
        source.create("orders")
        for cluster in (theirs, ours):
            cluster.allow("leaver", "READ", "GROUP")
        theirs.allow("stayer", "READ", "GROUP")
        mirror.start()
        until("the ACLs", lambda: "stayer" in ours.ottla("acls"))
        source.nodes[0].kill()
        mirror.stop("--force")
        ours.ottla("acls", "remove", "--yes", "--principal", "User:leaver", "--operation", "read", "--group", "*")
        source.nodes[0].start()
        back = reverse(mirror, theirs)
        back.order("--failback")
        back.stop()
        assert "leaver" not in theirs.ottla("acls") and "stayer" in theirs.ottla("acls")


@pytest.mark.parametrize("phase", ["saving", "truncating"])
def test_start_instead_of_a_failback(work: Path, phase: str) -> None:
    """The topic is deleted and copied again. The ACLs and users that either cluster has revoked stay revoked."""
    theirs = site(work / "source", 3 if phase == "truncating" else 1, secured=True)
    ours = site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, target, mirror):
        source.create("orders")
        source.write("orders", value="common")
        for user in ("early", "late", "stayer"):
            theirs.ottla("users", "create", user, given=b"a-password\n")
            theirs.allow(user, "READ", "GROUP")
        mirror.start()
        until("the users", lambda: "stayer" in ours.ottla("users") and "stayer" in ours.ottla("acls"))
        diverge(mirror, "orders")
        revoke = ("acls", "remove", "--yes", "--operation", "read", "--group", "*", "--principal")
        for cluster, user in ((theirs, "early"), (ours, "late")):
            cluster.ottla(*revoke, f"User:{user}")
            cluster.ottla("users", "delete", user, "--yes")
        back = reverse(mirror, theirs)
        back.order("--failback", code=1)
        if phase == "truncating":
            theirs.nodes[-1].stop()
            assert "did not complete" in back.order("--failback", "--save", work / "saved", "--timeout", "15s", code=1)
            assert (work / "saved").exists()
        back.stop("--force", "--topics", "orders")
        if phase == "truncating":
            theirs.nodes[-1].start()
        source.delete("orders")
        back.order("--start", "--topics", "orders")
        back.begin_stop()
        back.await_obstacle("before the failover")
        ours.ottla(*revoke, "User:early")
        back.stop()
        for listing in (theirs.ottla("users"), theirs.ottla("acls")):
            assert "stayer" in listing and "early" not in listing and "late" not in listing, listing

        # The user stays revoked after the stop, until the standby has deleted it too.
        def await_round(marker: str) -> None:
            ours.ottla("users", "create", marker, given=b"a-password\n")
            until(f"user {marker}", lambda: marker in theirs.ottla("users"))

        target.create("other")
        back.order("--start", "--topics", "other")
        await_round("first")
        assert "early" not in theirs.ottla("users")
        ours.ottla("users", "delete", "early", "--yes")
        await_round("second")
        ours.ottla("users", "create", "early", given=b"another-password\n")
        ours.allow("early", "READ", "GROUP")
        until("the new user and ACL", lambda: "early" in theirs.ottla("users") and "early" in theirs.ottla("acls"))


def test_other_topic_after_an_abandoned_failback(work: Path) -> None:
    """The primary stays in use. Copying a topic of the standby neither deletes its ACLs nor restores revoked ones."""
    theirs, ours = site(work / "source", secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, target, mirror):
        source.create("orders")
        source.write("orders", value="common")
        theirs.ottla("users", "create", "early", given=b"a-password\n")
        for user in ("early", "stayer"):
            theirs.allow(user, "READ", "GROUP")
        mirror.start()
        until("the copies", lambda: "early" in ours.ottla("users") and "stayer" in ours.ottla("acls"))
        diverge(mirror, "orders")
        revoke = ("acls", "remove", "--yes", "--operation", "read", "--group", "*", "--principal")
        ours.ottla(*revoke, "User:stayer")
        theirs.ottla(*revoke, "User:early")
        theirs.ottla("users", "delete", "early", "--yes")
        back = reverse(mirror, theirs)
        back.order("--failback", code=1)
        back.stop("--force", "--topics", "orders")
        target.create("other")
        back.order("--start", "--topics", "other")
        back.begin_stop("--topics", "other")
        back.await_obstacle("before the failover")
        ours.ottla(*revoke, "User:early")
        back.await_obstacle("principal=User:stayer")
        back.define("--alter", "acls.exclude=*;*;*;*;User:stayer")
        back.stop("--topics", "other")
        assert "stayer" in theirs.ottla("acls") and "early" not in theirs.ottla("acls") + theirs.ottla("users")


def follow(heading: str, folder: Path) -> str:
    """Runs the commands below a heading of the runbook as they are printed."""
    (section,) = re.findall(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#|\Z)", PAGE.read_text(), re.M | re.S)
    (commands,) = re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)
    script = f'ottla() {{ "$OTTLA_BIN" "$@"; }}\n{commands}'
    done = subprocess.run(["bash", "-ec", script], cwd=folder, env=os.environ, stdin=subprocess.DEVNULL, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=LIMIT_S, check=False)
    assert done.returncode == 0, f"{heading}: {done.stdout}"
    return done.stdout


class RunbookMirror(Mirror):
    """A mirror that the runbook starts."""

    def start(self, more: str = "") -> None:
        follow("1. Start the standby", self.site.work.parent)


def register(cluster: Site, subject: str) -> int:
    """Registers a schema of its own under a subject, and returns the ID."""
    schema = json.dumps({"type": "record", "name": subject, "fields": []})
    return int(cluster.registry().post(f"/subjects/{subject}/versions", {"schema": schema}).ok()["id"])


def _runbook(work: Path, stored_mb: int) -> int:
    """Three secured nodes on each side. Returns the bytes that the failback has copied."""
    primary, standby = (site(work / name, 3, secured=True) for name in ("primary", "standby"))
    for name, cluster in (("primary", primary), ("standby", standby)):
        for node in cluster.nodes:
            node.settings["ottla.registry.listener"] = f"{node.host}:{free_ports(1)[0]}"
        for file in (f"{name}.properties", f"from-{name}.properties"):
            (work / file).write_text(cluster.client_properties().read_text())
    with stage(work, primary, standby) as (source, target, plain):
        mirror = RunbookMirror(source, standby, plain.lines, "primary")
        source.create("archive")
        send(source.producer({"linger.ms": 5}), "archive", [NOISE[:100_000]] * (10 * stored_mb))
        source.create("people", 1, {"cleanup.policy": "compact"})
        for name in ("alice", "bob", "carol"):
            send(source.producer(), "people", [name], key=name)
        primary.allow("leaver", "READ", "TOPIC")
        primary.ottla("users", "create", "leaver", given=b"a-password\n")
        ids = [register(primary, "common")]
        with MirrorClients(mirror) as traffic:
            mirror.await_level("archive", "people", "_schemas")
            standby.registry().post("/subjects/s/versions", {"schema": '"int"'}).refused(42205, "is a mirror")
            until("the user", lambda: "leaver" in standby.ottla("users"))
            for topic in (*TOPICS, "people", "_schemas"):
                mirror.pause(topic)
            ids.append(register(primary, "lost"))
            send(source.producer(), "people", ["diverged"], key="alice")
            hanging = source.transaction("hanging")
            send(hanging, "orders", ["open"])
            for producer in traffic.producers:
                producer.await_progress()
            traffic.stop()
            traffic.readers.finish()
        acknowledged = {record for producer in traffic.producers for record in producer.records}
        for node in primary.nodes:
            node.kill()

        follow("2. Fail over", work)
        ids.append(register(standby, "later"))
        assert ids[2] > ids[1] + 1000, ids
        erase(standby, "people", "alice")
        standby.ottla("acls", "remove", "--yes", "--principal", "User:leaver", "--operation", "read", "--topic", "*")
        standby.ottla("users", "delete", "leaver", "--yes")
        send(target.producer({"linger.ms": 5}), "orders", [NOISE[:100_000]] * 10)
        assert primary.cluster
        primary.cluster.start()
        assert primary.registry().get("/subjects").ok() == ["common", "lost"]

        back = Mirror(target, primary, "", "standby")
        writer = Worker("writer", target, produce)
        try:
            follow("3. Resynchronize the primary", work)
            writer.await_progress()
        finally:
            writer.finish()
        follow("4. Switch back", work)
        copied = back.describe()["copied_bytes"]
        diverged = saved(work / "diverged.jsonl")
        kept = {(it["topic"], it["partition"], it["value"].encode()) for it in diverged if it["topic"] in TOPICS}
        stored = {(topic, it.partition, it.value) for topic in TOPICS for it in source.read(topic)}
        assert kept & acknowledged and acknowledged | set(writer.records) <= stored | kept
        assert source.values("people") == ["bob", "carol"] and "people" not in {it["topic"] for it in diverged}
        assert "leaver" not in primary.ottla("users") + primary.ottla("acls")
        assert primary.registry().get("/subjects").ok() == ["common", "later"]
        assert register(primary, "again") > ids[2]
        producer = source.transaction("hanging")
        send(producer, "orders", ["closed"])
        producer.commit_transaction(LIMIT_S)

        follow("5. Resume mirroring to the standby", work)
        mirror.await_same(*TOPICS, "_schemas")
        assert target.read("orders") == source.read("orders")
        return int(copied)


def test_failover_and_failback(work: Path) -> None:
    """The runbook as printed, under load, with schemas, a compacted topic and an erasure in between."""
    assert _runbook(work, 5) < 5_000_000


@pytest.mark.full
def test_ten_times_the_data(work: Path, report: Report) -> None:
    """The failback copies at most half as much again."""
    small, large = (_runbook(work / str(size), size) for size in (20, 200))
    for name, copied in (("20-MB", small), ("200-MB", large)):
        report.figure(f"failback-with-{name}", copied, "B")
    assert 1_000_000 < large <= 1.5 * small, (small, large)
