"""A mirror as the operator sees it: in the command, on the page, in `ottla status` and in the metrics."""

import json
from pathlib import Path

from confluent_kafka import TopicPartition
from harness.volume import ask
from harness.waiting import LIMIT_S, until
from harness.web import Site
from playwright.sync_api import expect
from stage import Tab
from topic_data import create

QUICK = {"mirror.metadata.refresh.interval.ms": "200", "ottla.mirror.stop.quiet.ms": "200"}


def _mirrors(site: Site, *words: str, code: int = 0) -> str:
    return site.ottla("cluster-mirrors", "--mirror", "old", *words, code=code)


def _row(site: Site, topic: str) -> list[str]:
    """The state, both ends and the lag of a topic."""
    rows = [line.split() for line in _mirrors(site, "--describe").splitlines()]
    return next(row[3:7] for row in rows if row[:2] == [topic, "all"])


def _metrics(site: Site) -> str:
    return "".join(ask(node, "/metrics") for node in site.nodes)


def _write(source: Site, topic: str, count: int) -> None:
    source.ottla("produce", topic, "--partition", "0", given=b"value\n" * count)


def _begin(source: Site, site: Site, tab: Tab) -> None:
    """The file of the source names a trust store, and has a password."""
    create(2, "orders", "payments", "taken", on=source)
    create(1, "taken", on=site)
    _write(source, "orders", 5)
    tab.go("mirrors")
    tab.shows("No mirrors")
    for _ in range(2):
        _mirrors(site, "--create", "--mirror-config", str(source.client_properties()))
    assert "1 of 3 topics did not appear.\n  taken: not copied" in _mirrors(site, "--start", code=1)
    until("the copy", lambda: _row(site, "orders") == ["MIRRORING", "5", "5", "0"])
    assert 'ottla_mirror_lag_records{mirror="old",topic="orders",partition="0"} 0\n' in _metrics(site)
    assert 'ottla_mirror_sync_errors{mirror="old",area="topics"} 1\n' in _metrics(site)
    assert "mirror" in site.ottla("produce", "orders", given=b"value\n", code=1)
    assert "secret" not in _mirrors(site, "--describe", "--json")
    tab.go("mirrors")
    tab.shows("2 topics MIRRORING", "topic taken: not copied")
    tab.audit("mirrors")
    site.ottla("topics", "delete", "taken", "--yes")
    assert "3 topics MIRRORING" in _mirrors(site, "--start")


def _fail_and_recover(source: Site, site: Site, tab: Tab) -> None:
    """The source deletes records during a pause."""
    assert 'matches "order"' in _mirrors(site, "--pause", "--topics", "payments,order", code=1)
    assert _mirrors(site, "--pause", "--topics", "payments") == "1 topic PAUSED.\n"
    until("the pause", lambda: _row(site, "payments")[::3] == ["PAUSED", "unknown"])
    _write(source, "payments", 4)
    source.admin().delete_records([TopicPartition("payments", 0, 3)])[TopicPartition("payments", 0)].result(LIMIT_S)
    _mirrors(site, "--resume")
    until("the failure", lambda: "1 topic FAILED" in _mirrors(site, "--list"))
    assert "Mirroring has failed in 1 partition" in _mirrors(site, "--describe", "--failed", code=1)
    until("the condition", lambda: 'ottla_health_condition{condition="mirror_failed"} 1' in _metrics(site))
    _hides_the_topic(site)
    waited = _mirrors(site, "--stop", "--topics", "payments", "--timeout", "3s", code=1)
    assert "mirroring failed" in waited and "The cutover continues" in waited, waited
    tab.go("mirrors")
    tab.shows("mirroring failed (1 partition)", "cutover is waiting")
    tab.audit("mirrors-failed")
    _mirrors(site, "--resume")
    assert _mirrors(site, "--recover").startswith("payments-0: ")
    until("the copy", lambda: _row(site, "payments") == ["MIRRORING", "4", "4", "0"])


def _hides_the_topic(site: Site) -> None:
    """A user who may describe only the cluster learns of the failure, and not of its topic."""
    site.allow("nobody", "DESCRIBE", "CLUSTER")
    until("the failure", lambda: b"payments-0: " in site.web("console").get("/").body)
    console = site.web("console", user="nobody")
    until("the right", lambda: b"a mirrored partition has failed" in console.get("/").body)
    assert b"payments" not in console.get("/").body + console.get("/mirrors").body


def _stop(source: Site, site: Site, tab: Tab) -> None:
    """Records come late for one topic, and the source goes away from the others."""
    assert json.loads(_mirrors(site, "--stop", "--topics", "orders", "--json"))["topics"] == ["orders"]
    assert "Nothing is left to stop" in _mirrors(site, "--stop", "--topics", "orders")
    assert "cannot be undone" in _mirrors(site, "--resume", "--topics", "orders", code=1)
    _write(source, "orders", 2)
    late = "orders-0: offsets 5 to 6 reached the source after the cutover"
    tab.go("mirrors")
    tab.shows(late)
    tab.press("orders")
    expect(tab.row("reached the source")).to_contain_text("STOPPED")
    tab.audit("mirrors-topic")
    tab.go("mirrors")  # the page renews itself, and that of a topic goes with its mirror
    assert "The source received records after the cutover" in _mirrors(site, "--describe", code=1)
    assert 'ottla_mirror_late_records{mirror="old",stop="drained"} 2\n' in _metrics(site)
    until("the alarm", lambda: late in site.web("console").get("/").body.decode())
    source.node().stop()
    until("the condition", lambda: 'ottla_health_condition{condition="mirror_source_silent"} 1' in _metrics(site))
    until("the lag", lambda: json.loads(_mirrors(site, "--describe", "--topics", "payments", "--json"))
          ["mirrors"][0]["topics"][0]["partitions"][0]["progress"]["lag"] is None)
    forced = _mirrors(site, "--stop", "--force")
    assert "is unknown" in forced and "2 topics STOPPED by force" in forced, forced
    assert late in _mirrors(site, "--delete")
    until("the end of the series", lambda: "ottla_mirror_" not in _metrics(site))


def test_mirror(work: Path) -> None:
    """Three nodes copy one that has TLS and logins, through a failure, a stop, late records and a forced stop."""
    with Site(work / "source", tls=True) as source, Site(work / "copy", 3, QUICK, secured=True) as site:
        with Tab(url=site.url("console", 2) + "/") as tab:
            for step in (_begin, _fail_and_recover, _stop):
                step(source, site, tab)
