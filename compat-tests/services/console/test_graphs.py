"""Graphs: their scales, the values under the pointer, and a group's lag over time."""

import json
from contextlib import closing

from confluent_kafka import Consumer, TopicPartition
from playwright.sync_api import expect
from stage import Tab, site

from harness.site_groups import commit, fill
from harness.waiting import until


def test_lag_graph() -> None:
    """The graph keeps the lag that a group had before it caught up."""
    fill(site(), "graph-orders", 1, 700)
    commit(site(), "graph", "graph-orders", [10])
    with Tab("reader") as tab:
        tab.go("groups/group?id=graph")
        plot, values = tab.page.get_by_role("img", name="Lag over time"), tab.page.locator(".chart-values")
        expect(tab.page.locator(".scale")).to_have_text("1,0005000")
        until("a sample", lambda: len(json.loads(plot.get_attribute("data-values"))) > 1)
        commit(site(), "graph", "graph-orders", [700])
        tab.shows("The group has no members and no lag")
        plot.press("ArrowLeft")
        expect(values).to_contain_text("offsets 0")
        for _ in range(5):
            plot.press("ArrowLeft")
        expect(values).to_contain_text("offsets 690")
        plot.press("Escape")
        expect(values).to_have_count(0)
        tab.audit("group-lag-graph")


def test_overview_graphs() -> None:
    with Tab() as tab:
        tab.go("")
        plot, values = tab.page.get_by_role("img", name="Produce latency"), tab.page.locator(".chart-values")
        tab.shows("excluding internal topics")
        plot.hover()
        expect(values).to_contain_text("sync p99")
        expect(values.locator("strong")).to_have_count(3)
        tab.page.get_by_role("heading", level=1).hover()
        expect(values).to_have_count(0)


def test_a_partition_without_a_commit_is_unknown_everywhere() -> None:
    """A member has finished one partition, and has committed nothing in another that holds records."""
    fill(site(), "unknown-orders", 2, 50)
    with closing(Consumer({**site().kafka(), "group.id": "unknown-lag", "enable.auto.commit": False})) as consumer:
        consumer.subscribe(["unknown-orders"])
        until("the assignment", lambda: consumer.poll(0.1) is None and consumer.assignment())
        consumer.commit(offsets=[TopicPartition("unknown-orders", 0, 50)], asynchronous=False)
        with Tab("reader") as tab:
            tab.go("groups?q=unknown-lag")
            expect(tab.row("unknown-lag")).to_contain_text("– – – classic Stable 1", use_inner_text=True)
            tab.press("unknown-lag")
            tab.shows("Lag is unknown for 1 partition without a committed offset")
            expect(tab.page.get_by_role("main").get_by_text("The group is caught up")).to_have_count(0)
            consumer.commit(offsets=[TopicPartition("unknown-orders", 0, 43)], asynchronous=False)
            tab.shows("≥ 7")
    commit(site(), "unknown-lag", "unknown-orders", [50])
    assert "no members. Its lag is unknown" in site().ottla("groups", "describe", "unknown-lag")
