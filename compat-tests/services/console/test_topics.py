"""Topics, their settings, the settings of a broker, and quotas."""

import json
from pathlib import Path
from typing import Any

import pytest
from chaos.asks import reassign
from confluent_kafka import Consumer, TopicPartition
from harness.waiting import until
from harness.web import USERS, Site, password
from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import leave


def _fill(topic: str, records: int, partition: int = 0) -> None:
    site().produce(topic, [{"value": f"record {number}", "partition": partition} for number in range(records)])


def _create(topic: str, partitions: int) -> None:
    site().create_topic(topic, partitions, 3)
    until("the topic on the console's node", lambda: site().rest(2).get(f"/topics/{topic}").status == 200)


def _offsets(topic: str) -> list[tuple[int, int]]:
    partitions = json.loads(site().ottla("topics", "describe", topic, "--json"))["partitions"]
    return [(partition["start"], partition["end"]) for partition in partitions]


def _cells(tab: Tab, row: str) -> Any:
    return tab.row(row).get_by_role("cell")


def test_topic_creation() -> None:
    """A topic is created, also one called "new", gets partitions, and has a setting changed and reset."""
    with Tab() as tab:
        tab.go("topics")
        tab.press("Create topic")
        tab.fill({"Name": MARKUP, "Partitions": "2", "Replication factor": "3", "Retention time": "86400000",
                  "Additional settings": "\nmax.message.bytes = 2000000\n"})
        with tab.refused(400):
            tab.press("Create topic")
        tab.shows(MARKUP, "Topic name is invalid")
        tab.audit("new-topic")
        tab.fill({"Name": "new"})
        tab.press("Create topic")
        tab.shows("Created topic new", "2 partitions, 3 replicas per partition, all in sync")
        tab.press("Add partitions")
        tab.shows("cannot be reduced later")
        tab.audit("add-partitions")
        tab.fill({"Total partitions": "4"})
        tab.press("Add partitions")
        tab.shows("4 partitions, 3 replicas per partition")
        tab.press("Settings")
        tab.shows("overrides 2 settings")
        expect(_cells(tab, "max.message.bytes").nth(1)).to_have_text("20000001.9 MiB")
        tab.audit("topic-settings")
        tab.press("Edit retention.ms")
        tab.fill({"Value": MARKUP})
        with tab.refused(400):
            tab.press("Save")
        tab.shows(f"Invalid value {MARKUP}")
        tab.audit("topic-setting")
        tab.fill({"Value": "9007199254740993"})
        tab.press("Save")
        tab.shows("Updated retention.ms", "9007199254740993")
        tab.press("Edit retention.ms")
        tab.press("Remove override")
        tab.shows("This change shortens retention", "7 d (604800000)")
        tab.press("Shorten retention")
        tab.shows("Reset retention.ms", "overrides 1 setting.", "604800000")


def test_topic_deletion() -> None:
    """Records go as the preview has shown; the topic goes once its name is typed. A reader can do neither."""
    _create("receipts", 3)
    _fill("receipts", 10)
    _fill("receipts", 5, partition=1)
    group = f"invoicing {MARKUP}"
    consumer = Consumer({**site().kafka(), "group.id": group, "log_level": 0})
    consumer.commit(offsets=[TopicPartition("receipts", 0, 3)], asynchronous=False)
    consumer.close()
    with Tab("reader") as tab:
        tab.go("topics/receipts")
        tab.shows("3 partitions")
        expect(tab.page.get_by_role("link", name="Delete topic")).to_have_count(0)
        tab.go("topics/receipts/delete-records?preview=true")
        with tab.refused(403):
            tab.press("Delete 15 offsets")
    with Tab() as tab:
        tab.go("topics")
        expect(tab.row("__consumer_offsets")).to_have_count(0)
        tab.page.get_by_role("link", name="internal topic").press("Enter")
        tab.shows("__consumer_offsets")
        tab.audit("topics")
        tab.go("topics?q=receipts")
        leave(tab, "receipts")
        tab.shows("record 9")
        leave(tab, "Partitions")
        expect(tab.row("Healthy").get_by_role("cell").nth(6)).to_have_text("10")
        tab.audit("topic")
        tab.press("Consumers")
        tab.shows(group)
        tab.audit("topic-consumers")
        leave(tab, "Activity")
        tab.audit("topic-activity")
        tab.press("Partitions")
        tab.press("Delete records")
        tab.fill({"Partition": "0", "Before offset": "4"})
        tab.press("Preview")
        tab.press("Delete 4 offsets")
        tab.shows("Deleted records from 1 partition")
        assert _offsets("receipts") == [(4, 10), (0, 5), (0, 0)]
        tab.press("Delete records")
        tab.press("Preview")
        tab.shows("11 offsets in 2 partitions")
        tab.audit("delete-records")
        _fill("receipts", 2)
        tab.press("Delete 11 offsets")
        tab.shows("Deleted records from 2 partitions")
        assert _offsets("receipts") == [(10, 12), (5, 5), (0, 0)]
        tab.press("Delete topic")
        tab.shows(group)
        tab.fill({"Topic name": "invoice"})
        with tab.refused(400):
            tab.press("Delete topic")
        tab.shows("nothing was deleted")
        tab.audit("delete-topic")
        tab.fill({"Topic name": "receipts"})
        tab.press("Delete topic")
        tab.shows("Deleted topic receipts")
        with tab.refused(404):
            tab.go("topics/receipts")


@pytest.mark.full
def test_broker_settings() -> None:
    """Another node's settings are shown with their sources, and without its passwords."""
    with Tab("reader") as tab:
        tab.go("brokers/3?q=static")
        expect(_cells(tab, "node.id").nth(1)).to_have_text("3")
        tab.audit("broker")
        tab.go("brokers/3?q=jaas")
        tab.shows("hidden")
        assert not any(password(user) in tab.page.content() for user in USERS)
    with Tab("nobody") as tab:
        tab.go("topics")
        tab.shows("No topics to show")
        for path in ("brokers/3", "quotas"):
            with tab.refused(403):
                tab.go(path)


def test_quota_changes() -> None:
    """A quota is set, changed and removed."""
    with Tab() as tab:
        tab.go("quotas")
        tab.press("Add quota")
        tab.fill({"User": MARKUP, "Produce rate": "fast"})
        tab.page.get_by_label("Default for all client IDs").check()
        with tab.refused(400):
            tab.press("Set quota")
        tab.shows("Produce rate: 'fast' is not a valid number")
        tab.audit("new-quota")
        tab.fill({"Produce rate": "1048576", "Request time": "12.5"})
        tab.press("Set quota")
        tab.shows("1.0 MiB/s", "12.5 %")
        tab.audit("quotas")
        tab.press(f"User {MARKUP} with the default client ID")
        tab.fill({"Produce rate": "", "Fetch rate": "2048"})
        tab.audit("quota")
        tab.press("Save")
        expect(tab.row(MARKUP)).to_have_text(f"User {MARKUP} with the default client ID2.0 KiB/s12.5 %")
        tab.press(f"User {MARKUP} with the default client ID")
        tab.press("Remove quota")
        tab.shows("Removed quota")
        expect(tab.row(MARKUP)).to_have_count(0)


@pytest.mark.full
def test_topic_without_a_node(work: Path) -> None:
    """While a node is away, topics are still listed, and say what they lack. A move to that node does not end."""
    with Site(work, 3) as nodes, Tab(None, nodes.url("console") + "/") as tab:
        nodes.ottla("topics", "--create", "--topic", "lonely", "--replica-assignment", "1:3,3:2,1:2")
        nodes.ottla("topics", "--create", "--topic", "lost", "--replica-assignment", "3")
        nodes.node(3).stop()
        until("the loss of the leader", lambda: "offline" in nodes.ottla("topics", "list"))
        reassign(nodes.node(1), "lonely", {2: [1, 3]})
        tab.go("topics")
        tab.shows("2 topics with 4 partitions: 1 offline, 1 under-replicated")
        expect(_cells(tab, "lost").nth(5)).to_have_text("–")
        expect(_cells(tab, "lonely").nth(5)).to_have_text("0")
        tab.audit("topics-troubled")
        tab.go("topics/lonely")
        tab.shows("3 under-replicated", "adding 3; removing 2")
        tab.audit("topic-under-replicated")
        tab.go("topics/lost")
        tab.shows("1 offline (no leader", "unknown while a partition is unavailable")
