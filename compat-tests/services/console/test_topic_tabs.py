"""The topic list's counts and policies, a topic's tabs, units and previews in its settings, and false notices."""

import json
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle, islice
from pathlib import Path

from confluent_kafka import Consumer
from confluent_kafka.admin import ConfigResource, ResourceType
from harness.waiting import LIMIT_S, until
from harness.web import Site
from playwright.sync_api import expect
from stage import WIDE, Tab, site
from topic_data import create, leave, producer, reload_until, write

DAY_MS = 86_400_000


def _setting(topic: str, key: str) -> str:
    resource = ConfigResource(ResourceType.TOPIC, topic)
    return str(site().admin().describe_configs([resource])[resource].result(LIMIT_S)[key].value)


def _save(tab: Tab, key: str, value: str) -> None:
    tab.go(f"topics/retained/settings/{key}")
    tab.fill({"Value": value})
    leave(tab, "Save")


def test_topic_list_has_counts_and_policies() -> None:
    """The list can be sorted by the number of records, and leads to them."""
    create(2, "listed-log")
    create(1, "listed-table", settings={"cleanup.policy": "compact"})
    write("listed-table", ({"key": "k", "value": str(it)} for it in range(1200)))
    with Tab() as tab:
        tab.go("topics?q=listed-&sort=-records--at-most-")
        rows = [it.get_by_role("cell").all_inner_texts() for it in tab.page.get_by_role("row").all()[1:]]
        assert [(it[0], it[2], it[5]) for it in rows] == [("listed-table", "compact", "1,200"),
                                                          ("listed-log", "delete", "0")]
        leave(tab, "listed-table")
        expect(tab.page.locator(".tabs [aria-current]")).to_have_text("Records")


def test_topic_list_of_a_user_with_few_permissions(work: Path) -> None:
    """The list does not claim that there are no topics. With Describe alone, a topic has no policy and no records."""
    with Site(work, secured=True) as nodes, Tab("nobody", nodes.url("console") + "/") as tab:
        create(1, "described", on=nodes)
        tab.go("topics")
        tab.shows("No topics to show", "Only topics you have permission to describe")
        nodes.allow("nobody", "DESCRIBE", "TOPIC", "described")
        reload_until(tab, "topics", "1 topic with")
        expect(tab.row("described").get_by_role("cell").nth(2)).to_have_text("–")
        leave(tab, "described")
        expect(tab.page.locator(".tabs a")).to_have_text(["Partitions", "Consumers", "Activity", "Settings"])


def test_tabs_stay_in_place() -> None:
    """On every tab, at every width, each tab is where it was on the first."""
    create(1, "tabbed")
    with Tab() as tab:
        for width in (WIDE["width"], 1000, 390):
            tab.page.set_viewport_size({"width": width, "height": 860})
            tab.go("topics/tabbed/records")
            tabs = tab.page.locator(".tabs a")
            names, places = tabs.all_inner_texts(), [it.bounding_box() for it in tabs.all()]
            assert names == ["Records", "Partitions", "Consumers", "Activity", "Settings", "ACLs"]
            for name in names[1:]:
                leave(tab, name)
                assert [it.bounding_box() for it in tabs.all()] == places, (width, name)


def test_acls_of_a_topic() -> None:
    """The tab has the ACLs that apply by name, prefix and wildcard, and no others."""
    create(1, "guarded-orders")
    with Tab() as tab:
        for user, pattern, name in (("prefix", "PREFIXED", "guarded-"), ("other", "LITERAL", "guarded-other"),
                                    ("exact", "LITERAL", None)):
            tab.go("topics/guarded-orders/acls")
            leave(tab, "Add ACLs")
            tab.fill({"Principal": f"User:{user}", "Pattern type": pattern})
            tab.fill({"Resource name": name} if name else {})
            tab.page.get_by_label("read", exact=True).check()
            leave(tab, "Add")
        reload_until(tab, "topics/guarded-orders/acls", "User:exact")
        tab.shows("User:prefix", "User:reader")
        expect(tab.row("User:other")).to_have_count(0)
        tab.audit("topic-acls")


def test_units_and_the_preview_of_shorter_retention() -> None:
    """Settings take the units that the console shows. Nothing that deletes more records is saved without a preview."""
    create(1, "retained")
    now_ms = int(time.time() * 1000)
    write("retained", ({"key": "k", "value": "x" * 1000, "timestamp": now_ms - days * DAY_MS} for days in (5, 4, 1, 0)))
    with Tab() as tab:
        _save(tab, "retention.ms", "3")
        tab.shows("has not been saved", "Records older than 3 ms will be deleted", "4 of 4 records")
        leave(tab, "Cancel")
        assert _setting("retained", "retention.ms") == str(7 * DAY_MS)
        _save(tab, "retention.bytes", "1 KiB")
        tab.shows("When a partition exceeds 1.0 KiB", "KiB from 1 partition")
        _save(tab, "cleanup.policy", "compact,delete")
        tab.shows("Compaction will delete")
        _save(tab, "retention.ms", "3 d")
        tab.shows("2 of 4 records", "7 d (604800000)", "3 d (259200000)")
        tab.audit("retention-preview")
        leave(tab, "Shorten retention")
        tab.shows("Updated retention.ms", "259200000")
        for key, text, stored in (("retention.ms", "30 d 12 h", 732 * 3_600_000), ("retention.ms", "no limit", -1),
                                  ("segment.bytes", "1.5 GiB", 3 << 29)):
            _save(tab, key, text)
            tab.shows(f"Updated {key}")
            expect(tab.page.get_by_role("row", name=re.compile(f"^{key}"))).to_contain_text(str(stored))
        tab.go("new-topic")
        tab.fill({"Name": "with-units", "Additional settings": "retention.bytes = 1 GiB"})
        leave(tab, "Create topic")
        until("the setting", lambda: _setting("with-units", "retention.bytes") == str(1 << 30))


def test_a_healthy_busy_cluster_shows_no_notice(work: Path) -> None:
    """200 loads of the pages that have notices, while two producers write and a group keeps up."""
    pages = ["", "topics", "groups", "groups/group?id=steady", "transactions", "clients", "topics/busy",
             "topics/busy/consumers", "topics/busy/activity", "topics/busy/records?q=none&from=-1s",
             "topics/busy/records/live", *["topics/busy/records"] * 5]
    is_done = threading.Event()
    with Site(work, 3) as nodes, ThreadPoolExecutor(3) as pool, Tab(None, nodes.url("console") + "/") as tab:
        nodes.create_topic("busy", 3, 3)

        def produce() -> int:
            sender, sent = producer(on=nodes), 0
            while not is_done.is_set():
                write("busy", ({"key": str(sent + it), "value": "x"} for it in range(3)), sender)
                sent += 3
            return sent

        def consume() -> None:
            consumer = Consumer({**nodes.kafka(), "group.id": "steady", "auto.offset.reset": "earliest",
                                 "auto.commit.interval.ms": 100, "log_level": 0})
            consumer.subscribe(["busy"])
            while not is_done.is_set():
                consumer.consume(1000, 0.05)
            consumer.close()

        def has_committed() -> bool:
            groups = json.loads(nodes.ottla("groups", "list", "--json"))
            return re.search(r'"offsets": ?\d', json.dumps(groups)) is not None

        consuming, producing = pool.submit(consume), [pool.submit(produce) for _ in range(2)]
        try:
            until("the group's offsets", has_committed)
            reload_until(tab, "", "The cluster is healthy")
            for path in islice(cycle(pages), 200):
                tab.go(path)
                assert not tab.page.locator(".banner:is(.warn, .bad), .badge:is(.warn, .bad):visible").all_inner_texts()
                assert "Not shown yet" not in tab.page.content()
        finally:
            is_done.set()
        consuming.result()
        assert sum(it.result() for it in producing) > 200
