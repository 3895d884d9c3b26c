"""The pages of groups: all four types and Kafka Connect's, resetting offsets, deleting."""

import time
from urllib.parse import quote

import pytest
from harness.site_groups import add_worker, append, commit, committed, consumer, fill, sharer, streamer
from playwright.sync_api import expect
from stage import MARKUP, Tab, site


def group_page(group: str, page: str = "group") -> str:
    """The path of a page of a group."""
    return f"groups/{page}?id={quote(group, safe='')}"


def test_groups_shown() -> None:
    """The list, the page of each type, and the groups of a topic."""
    nodes, odd = site(), f"shown/../{MARKUP}"
    fill(nodes, "shown-orders", 3, 40, int(time.time() * 1000) - 9_000_000)
    commit(nodes, odd, "shown-orders", [15, 40, 38])
    commit(nodes, "shown-new", "shown-orders", [40, 40, 40])
    add_worker(nodes, "shown-connect")
    with (consumer(nodes, odd, "shown-orders", name=MARKUP), consumer(nodes, "shown-new", "shown-orders", "consumer"),
          streamer(nodes, "shown-app", "shown-orders"), Tab() as tab):
        tab.go("groups?q=shown")
        for group, cells in (("shown-new", "0 caught up 0 s consumer Stable 1"), ("shown-app", "streams Stable 1"),
                             ("shown-connect", "classic (connect) Stable 1"), (odd, "classic Stable 1"),
                             (odd, "shown-orders 27 ")):
            expect(tab.row(group)).to_contain_text(cells, use_inner_text=True)
        tab.audit("groups")
        tab.press(odd)
        tab.shows("The group is 27 offsets (2 h", "shown-orders:0,1,2", "joined")
        expect(tab.row("shown-orders")).to_contain_text(f"0 {MARKUP} 15 40 25 2 h", use_inner_text=True)
        tab.audit("group")
        tab.press("Reset offsets")
        with tab.refused(409):
            tab.press("Preview")
        tab.shows("The group has 1 member. Stop its consumers")
        tab.go(group_page(odd, "delete"))
        tab.shows("The group has 1 member. Stop its consumers")
        expect(tab.page.get_by_role("button", name="Delete group")).to_have_count(0)
        for group, text in (("shown-new", "The group is caught up"), ("shown-app", "shown-orders:0,1,2"),
                            ("shown-connect", "Kafka Connect cluster has 1 worker")):
            tab.go(group_page(group))
            tab.shows(text)
        tab.go("topics/shown-orders/consumers")
        expect(tab.page.get_by_role("region", name="Consumer groups")).to_contain_text("shown-new")
        with tab.refused(404):
            tab.go(group_page(MARKUP))
        tab.shows(f"Group {MARKUP} not found")


def test_groups_reset() -> None:
    """What is applied is what was previewed, and only while the group stands where it stood."""
    nodes, group = site(), f"reset {MARKUP}"
    fill(nodes, "reset-orders")
    commit(nodes, group, "reset-orders", [4, 8])
    with Tab() as tab:
        tab.go(group_page(group))
        tab.shows("The group has no members and is 8 offsets")
        tab.press("Reset offsets")
        tab.fill({"Reset to": "time", "Value": MARKUP})
        with tab.refused(400):
            tab.press("Preview")
        tab.shows("Value: expected a timestamp")
        expect(tab.page.get_by_label("Value", exact=True)).to_have_value(MARKUP)
        tab.fill({"Value": "2026-01-01T00:00:06Z"})
        tab.press("Preview")
        tab.shows("The group will reprocess 2 offsets and skip 2 offsets")
        tab.audit("group-reset")
        commit(nodes, group, "reset-orders", [5, 8])
        with tab.refused(409):
            tab.press("Reset 2 partitions")
        tab.shows("has changed since the preview, so nothing was reset")
        tab.fill({"Reset to": "latest", "Value": "", "Topic": "reset-orders", "Partitions": "0"})
        tab.press("Preview")
        tab.shows("The group will skip 5 offsets")
        assert committed(nodes, group, "reset-orders") == [5, 8]
        append(nodes, "reset-orders")
        tab.press("Reset 1 partition")
        tab.shows("Reset offsets for 1 partition")
        assert committed(nodes, group, "reset-orders") == [10, 8]


@pytest.mark.full
def test_groups_deleted() -> None:
    """The offsets of one topic, and then the group; a reader has no button for either."""
    nodes, group = site(), f"deleted {MARKUP}"
    for topic in ("deleted-a", "deleted-b"):
        fill(nodes, topic, 1)
        commit(nodes, group, topic, [4])
    with Tab("reader") as tab:
        tab.go(group_page(group, "delete"))
        tab.shows("requires Delete permission on the group")
        expect(tab.page.get_by_role("main").get_by_role("button", name="Delete")).to_have_count(0)
    with Tab() as tab:
        tab.go(group_page(group))
        tab.press("Delete")
        tab.shows("This deletes the group and its committed offsets for 2 partitions")
        tab.audit("group-delete")
        tab.press("Delete only these offsets")
        tab.shows("This deletes the group's committed offsets for topic deleted-a (1 partition)")
        tab.press("Delete offsets")
        tab.shows("Deleted offsets for topic deleted-a")
        assert [committed(nodes, group, topic, 1) for topic in ("deleted-a", "deleted-b")] == [[None], [4]]
        tab.press("Delete")
        tab.press("Delete group")
        tab.shows(f"Deleted group {group}")
        expect(tab.page.get_by_role("link", name=group)).to_have_count(0)
        assert committed(nodes, group, "deleted-b", 1) == [None]


@pytest.mark.full
def test_groups_shared() -> None:
    """A share group has start offsets, and is reset by an API of its own."""
    nodes = site()
    fill(nodes, "shared-jobs", 1)
    with Tab() as tab:
        with sharer(nodes, "shared-queue", "shared-jobs"):
            tab.go(group_page("shared-queue"))
            tab.shows("share group", "Start offset", "shared-jobs:0")
        tab.shows("The group has no members")
        tab.press("Reset offsets")
        tab.fill({"Reset to": "offset", "Value": "3"})
        tab.press("Preview")
        tab.press("Reset 1 partition")
        tab.shows("Reset offsets for 1 partition", "share group")
        expect(tab.row("shared-jobs")).to_contain_text("shared-jobs 0 – 3 ", use_inner_text=True)
