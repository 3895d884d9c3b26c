"""The tier and encryption, on the overview and on the pages of topics."""

from pathlib import Path

from harness import load, tiered
from harness.web import Site
from playwright.sync_api import expect
from stage import Tab
from test_status import opens_with


def test_tiered_topic(work: Path) -> None:
    """Each page says what is in the tier, and a plain topic has nothing about it."""
    settings = tiered.tier_settings(work) | tiered.root_key(work)
    with Site(work, 1, settings) as own, Tab(None, own.url("console") + "/") as tab:
        load.create_topic(own.bootstrap, "plain", 1)
        tiered.uploaded_topic(own.bootstrap, "orders", {"ottla.encrypt": "true"})
        opens_with(tab, "", " old")
        tab.shows("Tiered storage", "up to date", "Restore point")
        tab.audit("overview-tier")
        tab.go("topics")
        expect(tab.row("orders")).to_contain_text("Tiered Encrypted")
        expect(tab.row("orders")).to_contain_text("KiB")
        expect(tab.row("plain")).not_to_contain_text("Encrypted")
        tab.audit("topics-tier")
        tab.go("topics/orders")
        tab.shows("Tiered Encrypted", "single copy", "Local start offset")
        cells = tab.page.get_by_role("row").last.get_by_role("cell").all_inner_texts()
        assert cells[-8:-4] == ["0", str(tiered.RECORDS), "0 B", str(tiered.RECORDS)], cells
        tab.audit("topic-tier")
        tab.press("Delete topic")
        tab.shows("cannot be undone", "Tiered storage")
        tab.go("topics/plain")
        expect(tab.page.get_by_role("main")).not_to_contain_text("tier", ignore_case=True)
