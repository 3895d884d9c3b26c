"""Delay topics with restores, mirrors, quotas and streams groups."""

import os
import subprocess
from contextlib import closing
from pathlib import Path

from delayed import TARGET, WEEK_MS, Reader, await_waiting, create, now_ms, pair, produce, record

from harness import admin_requests, cli
from harness.raw_client import RawClient, streams_join_fields
from harness.stores import must
from harness.waiting import LIMIT_S, until
from harness.web import Site


def test_a_restored_topic_delivers_only_what_was_waiting(site: Site, work: Path) -> None:
    pair(site)
    assert produce(site, [record("waits", now_ms() + WEEK_MS), record("delivered", 0)]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["delivered"]
        must(os.environ["OTTLA_BIN"], "backup", "--data-dir", site.node().data, work / "backup")
        site.ottla("topics", "delete", "later", "--yes")
        restore = ("restore-topic", str(work / "backup"), "--topic", "later", "--as", "again")
        assert "after the restore" in site.ottla(*restore, "--set", f"{TARGET}=orders", code=2)
        site.ottla(*restore)
        assert TARGET not in admin_requests.own_settings(site.bootstrap, "again")
        site.ottla("configs", "set", "--topic", "again", f"{TARGET}=orders")
        assert "would end that delivery" in site.ottla(*restore, code=1)
        assert produce(site, [record("new", 1)], "again") == []
        assert reader.values(2) == ["delivered", "new"]


def test_a_target_is_restored_while_its_delivery_is_paused(site: Site, work: Path) -> None:
    pair(site)
    assert produce(site, [record("restored")], "orders") == []
    must(os.environ["OTTLA_BIN"], "backup", "--data-dir", site.node().data, work / "backup")
    site.ottla("topics", "delete", "orders", "--yes")
    assert produce(site, [record("due", 0)]) == []
    await_waiting(site, 1)
    restore = ("restore-topic", str(work / "backup"), "--topic", "orders")
    assert "the delay topic later would deliver records to orders" in site.ottla(*restore, code=1)
    assert "orders" not in admin_requests.partitions(site.bootstrap)

    site.ottla("topics", "pause-delivery", "later")
    site.ottla(*restore)
    site.ottla("topics", "resume-delivery", "later")
    with closing(Reader(site)) as reader:
        assert reader.values(2) == ["restored", "due"]
    assert "progress of the delay topic later" in site.ottla("groups", "describe", "__ottla_delay.later")


def test_ending_a_delivery_warns_of_waiting_records(site: Site) -> None:
    pair(site)
    assert produce(site, [record("waits", now_ms() + WEEK_MS)]) == []
    await_waiting(site, 1)
    ended = cli.run("topics", "alter", "later", "--delete-config", TARGET, "-B", site.bootstrap)
    assert "has 1 undelivered record" in ended.stderr
    until("the warning", lambda: "retention can delete the waiting records" in site.node().log.read_text())


def test_an_export_warns_of_delay_topics(site: Site, work: Path) -> None:
    pair(site)
    # The first delivery creates internal topics. An export refuses partitions whose logs do not exist yet.
    assert produce(site, [record("delivered", 0)]) == []
    with closing(Reader(site)) as reader:
        assert reader.values(1) == ["delivered"]
    site.node().stop()
    command = [os.environ["OTTLA_BIN"], "export", str(site.node().data), "--data-dir", str(work / "kafka")]
    command += [f"--override={setting}" for setting in (
        "node.id=1", "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
        "listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://127.0.0.1:2", "controller.quorum.voters=1@127.0.0.1:2")]
    exported = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, check=True)
    assert "delay topic later will not be delivered" in exported.stdout + exported.stderr


def test_a_mirror_delivers_after_the_cutover(site: Site, work: Path) -> None:
    def mirror(*words: str, code: int = 0) -> str:
        return site.ottla("cluster-mirrors", "--mirror", "m", *words, code=code)

    with Site(work / "source") as source:
        pair(source)
        assert produce(source, [record("waits", now_ms() + WEEK_MS), record("delivered", 0)]) == []
        await_waiting(source, 1)
        (work / "source.properties").write_text(f"bootstrap.servers={source.bootstrap}\ngroups.include=app.*\n")
        mirror("--create", "--mirror-config", str(work / "source.properties"))
        mirror("--start", "--topics", ".*")
        until("the copy has a target", lambda: TARGET in admin_requests.own_settings(site.bootstrap, "later"))
        source.ottla("topics", "pause-delivery", "later")
        assert produce(source, [record("after the cutover", 1)]) == []
        assert "stop both topics together" in mirror("--stop", "--topics", "orders", "--timeout", "3s", code=1)
        mirror("--stop")
    with closing(Reader(site)) as reader:
        assert reader.values(2) == ["delivered", "after the cutover"]
    await_waiting(site, 1)


def test_default_quotas_do_not_throttle_deliveries(site: Site) -> None:
    create(site, "later", {TARGET: "orders"})
    assert produce(site, [record("x" * 10_000, 0)] * 300) == []
    site.ottla("configs", "set", "--default-user", "producer_byte_rate=1000")
    create(site, "orders")
    with closing(Reader(site)) as reader:
        assert len(reader.values(300)) == 300


def test_a_streams_group_cannot_declare_a_target(site: Site) -> None:
    """The broker creates the changelog with the settings that a member declares in StreamsGroupHeartbeat."""
    def heartbeat() -> str:
        changelog = {"name": "app-log", "partitions": 0, "replication_factor": 0,
                     "topic_configs": [{"key": TARGET, "value": "orders"}]}
        fields = streams_join_fields("process", "input", 30_000, [changelog])
        return str(RawClient(site.bootstrap).call("StreamsGroupHeartbeat", 0, group_id="app", member_id="member",
                                                  member_epoch=0, instance_id=None, rack_id=None, **fields))

    create(site, "orders")
    create(site, "input")
    site.ottla("configs", "set", "--group", "app", "streams.initial.rebalance.delay.ms=0")
    client = RawClient(site.bootstrap)
    until("the coordinator", lambda: not client.call("FindCoordinator", 0, key="app")["error_code"])
    until("the topic is rejected", heartbeat, lambda response: "cannot have ottla.delay.target" in response)
    assert "app-log" not in admin_requests.partitions(site.bootstrap)
