"""The page of draining and balancing."""

from pathlib import Path

from harness.web import Site
from playwright.sync_api import expect
from stage import Tab
from test_status import opens_with

THROTTLE = "ottla.balance.throttle.bytes.per.second"


def _drain(tab: Tab, broker: int) -> None:
    """Opens the preview of a drain from the row of its broker."""
    tab.go("balancing")
    tab.row(f"Broker {broker}").get_by_role("link", name="Drain…").press("Enter")
    expect(tab.page.get_by_role("heading", name=f"Drain broker {broker}")).to_be_visible()


def test_drain_and_run(work: Path) -> None:
    """A drain empties a broker and a run fills it again. Each shows its plan first, and can be cancelled."""
    with Site(work, 3) as own, Tab(None, own.url("console") + "/") as tab:
        own.ottla("topics", "--create", "--topic", "orders", "--replica-assignment", "1:2,2:3,3:1,1:3,2:1,3:2")
        for partition in range(6):
            own.ottla("produce", "orders", "--partition", str(partition), given=(b"x" * 999 + b"\n") * 3000)
        tab.go("")
        tab.press("Balance or drain")
        tab.shows("The cluster is balanced.")
        _drain(tab, 3)
        expect(tab.row("Broker 3")).to_contain_text("4 → 0")
        tab.press("Start drain")
        tab.shows("Started draining broker 3")
        opens_with(tab, "balancing", "ottla drain 3 --remove")

        _drain(tab, 2)
        tab.shows("Cannot move orders-", "off broker 2")
        tab.audit("balancing-stuck")
        tab.press("Cancel")
        tab.press("Cancel drain")
        tab.shows("Broker 3 is no longer draining", "The cluster is unbalanced, and balancing is not running.")
        tab.audit("balancing-idle")

        # At this rate the run does not end before it is cancelled.
        own.ottla("configs", "set", "--cluster", f"{THROTTLE}=1024")
        tab.press("Start balancing run…")
        tab.fill({"Minimum replication factor": "4"})
        with tab.refused(400):
            tab.press("Preview plan")
        tab.shows("Replication factor 4 is too high")
        tab.fill({"Minimum replication factor": "3"})
        tab.press("Preview plan")
        expect(tab.row("Broker 3")).to_contain_text("0 → 6")
        tab.audit("balancing-run")
        tab.press("Start run")
        tab.shows("Balancing run started")
        opens_with(tab, "balancing", "Active reassignments")
        tab.shows("A balancing run is in progress.", "6 replicas")
        tab.audit("balancing-moving")
        tab.press("Cancel run")
        tab.shows("Balancing run stopped", "The cluster is unbalanced")
