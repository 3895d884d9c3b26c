"""A stop succeeds only if all that the source has is here: second attempts, other logs, permissions and retention."""

import os
import shutil
import signal
import time
from contextlib import closing
from pathlib import Path

from confluent_kafka.admin import AclBindingFilter, NewTopic
from mirror import site, stage
from proxy import Proxy
from side import EARLIEST, Commit, Side, send
from test_source import swap_data

from harness.load import NOISE
from harness.stores import run
from harness.waiting import LIMIT_S, until

DAY_MS = 86_400_000
# By API key. Redpanda before 2025 has no topic IDs; Azure Event Hubs has no ACLs, quotas or leader epochs either.
OLD_REDPANDA = {1: 11, 2: 4, 3: 8, 9: 7, 10: 3, 15: 4, 16: 3, 18: 3, 29: 2, 32: 4, 35: 2, 48: 1}
EVENT_HUBS = {1: 6, 2: 2, 3: 5, 9: 3, 10: 1, 15: 1, 16: 1, 18: 3}


def test_second_attempt(work: Path) -> None:
    """An application goes back to the source, and its topic is deleted here. No stop succeeds without it."""
    with stage(work) as (source, target, mirror):
        for topic in ("orders", "other"):
            source.create(topic)
            source.write(topic, 10)
        mirror.start()
        mirror.stop("--topics", "orders")
        source.write("orders", 10)
        mirror.begin_stop()
        mirror.await_obstacle("records reached the source after cutover")
        target.delete("orders")
        mirror.await_obstacle("deleted in this cluster after cutover")
        mirror.await_unhealthy()
        mirror.order("--resume")
        mirror.order("--start", "--topics", "orders")
        mirror.stop("--topics", "orders")
        source.delete("orders")
        source.create("orders")
        source.write("orders")
        mirror.begin_stop()
        mirror.await_obstacle("the topic was deleted and recreated on the source after cutover")
        target.delete("orders")
        mirror.order("--resume")
        mirror.order("--start", "--topics", "orders")
        assert "2 topics STOPPED with all records" in mirror.stop()
        mirror.await_same("orders", "other")


def test_address_leads_to_the_standby(work: Path) -> None:
    """Both clusters have one ID, as two installations of the image do."""
    proxy, theirs, ours = Proxy(), site(work / "source", 2), site(work / "target", 2)
    with stage(work, theirs, ours, proxy) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 5)
        assert "this cluster itself" in mirror.define(more=f"bootstrap.servers={ours.bootstrap}", code=1)
        mirror.start()
        mirror.await_level("orders")
        mirror.pause("orders")
        source.write("orders", 95)
        for dead, standby in zip(theirs.nodes, ours.nodes, strict=True):
            dead.kill()
            dead.port = standby.port
        mirror.order("--resume")
        mirror.await_error("orders", "this cluster itself")
        epoch = target.layout("orders")[0]["leader_epoch"]
        mirror.begin_stop()
        mirror.await_obstacle("this cluster itself")
        assert target.layout("orders")[0]["leader_epoch"] == epoch


def test_source_without_topic_ids(work: Path) -> None:
    """One topic is seen to be deleted, and one is replaced in a pause. Neither is joined to its successor."""
    proxy = Proxy()
    proxy.serve_only(OLD_REDPANDA)
    with stage(work, proxy=proxy) as (source, target, mirror):
        topics = ("seen", "unseen")
        for topic in topics:
            source.create(topic)
            source.write(topic, 5, value="old")
        mirror.start()
        mirror.await_level(*topics)
        mirror.pause("unseen")
        source.delete("seen")
        mirror.await_failure("seen", "deleted at the source")
        mirror.order("--pause")
        target.nodes[0].stop()
        source.delete("unseen")
        for topic in topics:
            source.create(topic)
            source.write(topic, 5, value="new")
            source.write(topic, 3, value="new")
        target.nodes[0].start()
        mirror.order("--resume")
        mirror.await_failure("unseen", "records at offset 4 differ")
        until("the successor", lambda: "recreated" in mirror.partitions("seen")[0]["failure"])
        assert [target.values(topic) for topic in topics] == [["old"] * 5] * 2
        target.delete("seen")
        mirror.order("--recover")
        mirror.order("--start")
        mirror.stop()
        mirror.await_same(*topics)


def test_source_is_restored(work: Path) -> None:
    """It comes back from a copy of its disk, and writes other records in an epoch that it has used before."""
    with stage(work) as (source, target, mirror):
        (node,) = source.nodes
        source.create("orders")
        source.write("orders", 7, value="kept")
        node.signal(signal.SIGSTOP)
        for name in ("first", "second"):
            shutil.copytree(node.data, work / name, ignore=shutil.ignore_patterns("*.sock"))
        node.signal(signal.SIGCONT)
        swap_data(node, work / "first", work / "original")
        source.write("orders", 3, value="lost")
        mirror.start()
        mirror.await_level("orders")
        mirror.pause("orders")
        epoch = source.layout("orders")[0]["leader_epoch"]
        swap_data(node, work / "second", work / "newer")
        source.write("orders", 3, value="new")
        assert source.layout("orders")[0]["leader_epoch"] == epoch
        mirror.begin_stop()
        mirror.await_failure("orders", "records at offset 9 differ")
        mirror.order("--recover")
        mirror.stop()
        assert target.values("orders") == ["kept"] * 7 + ["new"] * 3


def test_hosted_source(work: Path) -> None:
    """With the API versions of Event Hubs, and with a topic of MSK Connect."""
    proxy, state = Proxy(), "__amazon_msk_connect_offsets_sink"
    proxy.serve_only(EVENT_HUBS)
    with stage(work, proxy=proxy) as (source, target, mirror):
        for topic in ("orders", state, "__private"):
            source.create(topic, 2)
            source.write(topic, 5)
        source.commit("billing", "orders", Commit(2))
        assert "hosted-permissions" in run(os.environ["OTTLA_BIN"], "migrate", "check", "--json",
                                           mirror.lines.removeprefix("bootstrap.servers="))[1]
        mirror.start()
        source.write("orders", 5)
        mirror.stop()
        assert target.topics() == {"orders", state}
        assert target.read("orders", "billing") == source.read("orders", "billing")
        mirror.await_same("orders", state)


def test_acls_after_the_last_stop(work: Path) -> None:
    """Differences are named, not copied. A denial that is older than the mirror, or is for one host, is no fence."""
    theirs, ours = site(work / "source", secured=True), site(work / "target", secured=True)
    with stage(work, theirs, ours) as (source, target, mirror):
        for topic in ("ledger", "orders"):
            source.create(topic)
        deny = ("acls", "add", "--principal", "User:*", "--deny", "--operation", "write", "--topic")
        theirs.ottla(*deny, "ledger")
        theirs.allow("shop", "READ", "GROUP", "shop")
        theirs.allow("leaver", "READ", "TOPIC")
        mirror.start()
        theirs.ottla(*deny, "orders", "--host", "127.0.0.9")
        theirs.ottla(*deny, "orders")
        for topic in ("ledger", "orders"):
            mirror.stop("--topics", topic)
        denials = {(it.name, it.host) for it in _acls(target, "*")}
        assert denials == {("ledger", "*"), ("orders", "127.0.0.9")}, denials
        theirs.ottla("acls", "remove", "--yes", "--principal", "User:shop", "--operation", "read", "--group", "shop")
        ours.ottla("acls", "remove", "--yes", "--principal", "User:leaver", "--operation", "read", "--topic", "*")
        assert "is missing on the target; use --no-acls" in migrate(
            "compare", theirs.client_properties(), ours.client_properties())
        # A later topic makes the mirror copy ACLs again.
        theirs.allow("later", "READ", "TOPIC", "later")
        source.create("later")
        until("the ACL of a later topic", lambda: _acls(target, "later"))
        mirror.await_notice("principal=User:shop")
        mirror.await_notice("principal=User:leaver")
        mirror.define("--alter", "acls.exclude=*;*;*;*;User:(shop|leaver)")
        mirror.stop()
        mirror.define("--alter")
        assert _acls(target, "shop") and not _acls(target, "leaver")
        # In a second attempt of everything, they follow again.
        for topic in ("ledger", "orders", "later"):
            target.delete(topic)
        mirror.order("--start")
        mirror.stop()
        assert not _acls(target, "shop") and _acls(target, "leaver")


def _acls(side: Side, user: str) -> list[AclBindingFilter]:
    chosen = AclBindingFilter("ANY", None, "ANY", f"User:{user}", None, "ANY", "ANY")
    return list(side.admin().describe_acls(chosen).result(LIMIT_S))


def test_what_cannot_be_copied(work: Path) -> None:
    """A hidden topic, ACLs without an authorizer and a name that is taken each hold up the stop until excluded."""
    theirs = site(work / "source", secured=True)
    with stage(work, theirs) as (source, target, mirror):
        for topic in ("hidden", "taken", "open"):
            source.create(topic)
        target.create("taken")
        theirs.ottla("acls", "add", "--principal", "User:reader", "--deny", "--operation", "all", "--topic", "hidden")
        mirror.lines = theirs.client_properties("reader").read_text()
        mirror.define()
        mirror.order("--start", code=1)
        mirror.await_unhealthy()
        mirror.begin_stop()
        for words, excluded in (("a topic with this name already exists", "taken"),
                                ("not authorized to describe it", "taken,hidden")):
            mirror.await_obstacle(words)
            mirror.define("--alter", f"topics.exclude={excluded}")
        mirror.await_obstacle("has no authorizer")
        sides = (mirror.file, mirror.site.client_properties())
        assert "is missing on the target; use --no-acls" in migrate("compare", *sides)
        mirror.define("--alter", "topics.exclude=taken,hidden\nacls.exclude=*")
        assert "1 topic STOPPED" in mirror.stop()
        mirror.file.write_text(mirror.file.read_text() + "groups.exclude=behind\n")
        source.commit("behind", "open", Commit(0))
        assert "group behind" in migrate("compare", *sides, code=0)


def test_nothing_was_copied(work: Path) -> None:
    """A stop fails if the mirror has no topics. So does a comparison after the target has lost a whole topic."""
    with stage(work) as (source, target, mirror):
        source.create("orders")
        source.write("orders", 5)
        mirror.define()
        for words in (["--stop"], ["--stop", "--force"]):
            assert "has no topics" in mirror.order(*words, code=1)
        mirror.order("--start", "--topics", "misspelt", code=1)
        assert "has no topics" in mirror.order("--stop", code=1)
        mirror.order("--start", "--topics", "orders")
        mirror.stop()
        target.delete("orders")
        target.create("orders")
        assert "orders" in migrate("compare", mirror.file, mirror.site.client_properties(), "--after-stop")


def test_retention_overtakes_the_first_copy(work: Path) -> None:
    """The mirror would have deleted those records itself, so it goes on, and says so."""
    slow = site(work / "target", 1, {"mirror.replication.throttled.rate": "100000"})
    with stage(work, target=slow) as (source, target, mirror):
        source.create("orders")
        send(source.producer({"batch.num.messages": 1}), "orders", [NOISE[:20_000]] * 200)
        mirror.start("fetch.max.bytes=20000")
        until("a part", lambda: target.ends("orders")[0])
        source.delete_before("orders", 195)
        mirror.await_notice("during the initial copy", topic="orders")
        mirror.await_same("orders")


def test_retention_after_the_stop(work: Path) -> None:
    """The check and the mirror name the unread records that retention will delete, and it deletes just those."""
    rarely = site(work / "source", 1, {"log.initial.task.delay.ms": str(DAY_MS)})
    often = site(work / "target", 1, {"log.retention.check.interval.ms": "100"})
    with stage(work, rarely, often) as (source, target, mirror):
        source.create("quiet", 1, {"retention.ms": str(DAY_MS)})
        producer, now_ms = source.producer(), int(time.time() * 1000)
        for age_ms in (3 * DAY_MS, 0):
            send(producer, "quiet", [NOISE[:100_000]] * 30, timestamp=now_ms - age_ms)
        source.commit("billing", "quiet", Commit(10))
        said = migrate("check", rarely.bootstrap)
        assert "group billing would lose 20 records" in said and "retention.ms=-1" in said, said
        mirror.start()
        mirror.await_level("quiet")
        until("the forecast", lambda: mirror.progress("quiet")["expiring"])
        end = mirror.progress("quiet")["expiring"]["offsets"]["end"]
        assert f"retention will delete {end - 10} records of quiet" in mirror.stop() and 20 <= end <= 30
        until("retention", lambda: target.ends("quiet", EARLIEST) == [end])


def migrate(*words: object, code: int = 1) -> str:
    """The output of `ottla migrate`, which by default must find a blocker or a difference."""
    ended, said = run(os.environ["OTTLA_BIN"], "migrate", *words)
    assert ended == code, said
    return str(said)


def test_replication_factor(work: Path) -> None:
    """A source that reports one replica gets this cluster's default, or what the mirror's setting says."""
    with stage(work, target=site(work / "target", 3, {"default.replication.factor": "3"})) as (source, target, mirror):
        source.create("usual")
        mirror.start()
        mirror.define("--alter", "replication.factor=4")
        source.create("chosen")
        mirror.await_notice("replication.factor exceeds the number of eligible brokers (3)", topic="chosen")
        mirror.await_notice("its replication factor is 3, not 4", topic="usual")
        mirror.define("--alter", "replication.factor=2")
        assert [len(target.layout(topic)[0]["replica_nodes"]) for topic in ("usual", "chosen")] == [3, 2]


def test_settings_of_other_brokers(work: Path) -> None:
    """A value that asks for nothing is stored as it is. Another is rejected with the name of Ottla's setting."""
    harmless = {"redpanda.remote.write": "false", "write.caching": "false", "retention.local.target.ms": "86400000",
                "redpanda.iceberg.mode": "disabled", "confluent.tier.enable": "False"}
    with site(work) as only, closing(Side(only.nodes)) as side:
        side.create("moved", 1, harmless)
        side.alter_configs("moved", {"retention.ms": "1000"})
        assert harmless.items() <= side.configs("moved").items()
        rejected = {"redpanda.remote.read=true": "remote.storage.enable", "write.caching=true": "ottla.ack.from.memory",
                    "message.format.version=3.0": "Unknown topic config name"}
        for setting, words in rejected.items():
            assert words in only.ottla("topics", "create", "other", "--config", setting, code=1)
        only.ottla("configs", "set", "--cluster", "ottla.old.request.versions.enable=true")
        old = [NewTopic("old", 1, 1, config={"message.format.version": "3.0"})]
        until("the setting takes effect", lambda: not side.admin().create_topics(old)["old"].exception(LIMIT_S))
        assert side.configs("old")["message.format.version"] == "3.0"
