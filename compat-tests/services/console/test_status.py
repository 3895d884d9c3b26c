"""The overview, hot keys, and transactions that hold consumers back."""

import signal
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer
from harness import data_incidents
from harness.waiting import until
from harness.web import Site
from playwright.sync_api import expect
from stage import MARKUP, Tab, site


def opens_with(tab: Tab, path: str, text: str) -> None:
    """Opens a page until it has a text, which is sooner than its own refresh."""
    def look() -> bool:
        tab.go(path)
        return text in tab.page.get_by_role("main").inner_text()
    until(text, look)


def test_hot_key_and_open_transaction() -> None:
    """Each incident is explained by one page, and the overview has the three nodes with their quorum."""
    with data_incidents.open_transaction(site(), "transfers", f"pay{MARKUP}", f"billing{MARKUP}"), Tab() as tab:
        partition = data_incidents.hot_key(site(), "clicks", MARKUP)
        opens_with(tab, "", "The cluster is healthy: all 3 nodes are up")
        expect(tab.page.get_by_role("region", name="Disks").get_by_role("row")).to_have_count(4)
        expect(tab.page.get_by_role("region", name="Quorum").get_by_text("voter")).to_have_count(2)
        tab.audit("overview")

        tab.go("topics/clicks/activity")
        tab.shows(f"is hot: it accounts for about 60 % of the records, all in partition {partition}",
                  "Based on a sample")
        expect(tab.page.get_by_role("region", name="Most frequent keys")).to_contain_text(f"{MARKUP} hot")
        tab.audit("hot-key")

        held = f'is blocking group "billing{MARKUP}" in transfers-0'
        opens_with(tab, "transactions", held)
        tab.shows(f'Transaction "pay{MARKUP}" has been open for', "the coordinator will abort it in about 9 min")
        tab.shows("Client: checkout (User:admin at 127.0.0.1)")
        expect(tab.row("transfers-0")).to_contain_text("Ongoing")
        expect(tab.page.get_by_role("link", name="Abort…")).to_have_count(0)
        tab.audit("transactions")
        tab.go("topics/transfers/activity")
        tab.shows(held)

        # Without Describe on the transactional id it has no name, and does not seem to hang either.
        page = site().web("console", 1, "reader").get("/transactions").body.decode()
        assert "The transaction of producer" in page and "Ongoing" in page and "pay&lt;" not in page, page
        page = site().web("console", 1, "nobody").get("/").body.decode()
        assert "require Describe permission on the cluster" in page, page
        assert "transfers" not in page and "Disks" not in page, page


def test_hanging_transaction(work: Path) -> None:
    """An empty cluster says what to do. A transaction that hangs is aborted after a preview, and its group goes on."""
    with Site(work, 1, data_incidents.UNVERIFIED) as own, Tab(None, own.url("console") + "/") as tab:
        opens_with(tab, "", "The cluster is healthy: its node is up")
        tab.shows("The cluster has no topics yet", f"ottla produce orders --bootstrap-server {own.bootstrap}")
        tab.audit("overview-empty")
        tab.go("transactions")
        tab.shows("No open transactions")
        producer = data_incidents.hanging_transaction(own, "orders", "shipping")
        opens_with(tab, "transactions", f'producer {producer} is hanging and is blocking group "shipping" in orders-0')
        tab.press("Abort…")
        tab.shows("An abort marker will be written to 1 partition")
        tab.audit("transaction-abort")
        tab.press("Abort transaction")
        tab.shows(f"Aborted the transaction of producer {producer} in 1 partition", "No open transactions")
        assert data_incidents.read_committed(own, "orders", "shipping", 1) == [b"held"]


@pytest.mark.full
def test_overview_in_trouble(work: Path) -> None:
    """The graphs show traffic; the overview still answers while a node hangs, and when the quorum is lost."""
    with Site(work, 3) as own, Tab(None, own.url("console") + "/") as tab:
        own.create_topic("orders", 6)
        producer = Producer({**own.kafka(), "log_level": 0})
        consumer = Consumer({**own.kafka(), "group.id": "shipping", "auto.offset.reset": "earliest", "log_level": 0})
        consumer.subscribe(["orders"])

        def has_graphs() -> bool:
            for _ in range(200):
                producer.produce("orders", "x" * 500)
            producer.flush()
            consumer.consume(1000, 0.2)
            tab.go("")
            return tab.page.get_by_role("figure").count() == 4
        until("the graphs", has_graphs)
        consumer.close()
        expect(tab.page.get_by_role("figure").filter(has_text="Throughput")).to_contain_text("KiB/s")
        tab.audit("overview-graphs")

        own.node(3).signal(signal.SIGSTOP)
        opens_with(tab, "", "are under-replicated because node 3 is down")
        expect(tab.page.get_by_role("region", name="Quorum")).to_contain_text("no response")
        tab.audit("overview-degraded")
        own.node(2).kill()
        opens_with(tab, "", "The quorum is lost")
        expect(tab.row(own.node(2).bootstrap)).to_contain_text("unresponsive")
        expect(tab.row(own.node(3).bootstrap)).to_contain_text("broker, controller")
        tab.audit("overview-impaired")
