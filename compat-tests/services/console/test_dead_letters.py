"""Dead letters: their topics, their causes, the original of one, and the redrive."""

import re
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from harness.waiting import LIMIT_S, until
from harness.web import Site
from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import create, leave, producer, read, reload_until, values, write


def _letter(source: str, offset: int, error: str) -> dict[str, Any]:
    named = {"topic": source, "partition": "0", "offset": str(offset), "connector.name": MARKUP,
             "exception.message": error}
    headers = [("trace", "t"), *((f"__connect.errors.{name}", value) for name, value in named.items())]
    return {"key": f"k{offset}", "value": f'{{"invoice":{offset}}}', "headers": headers, "partition": 0}


def test_dead_letters() -> None:
    """Letters are grouped by cause; one cause goes back, and not the letter that came after the dry run."""
    create(1, "invoices", "invoices-dlq")
    sender = producer()
    write("invoices", ({"key": f"k{it}", "value": f'{{"invoice":{it}}}'} for it in range(5)), sender)
    write("invoices-dlq", [*(_letter("invoices", it, f"No customer {it}7\n at Billing") for it in range(3)),
                           _letter("invoices", 3, MARKUP), _letter(MARKUP, 0, "Timeout")], sender)
    with Tab() as tab:
        tab.go("dead-letters")
        expect(tab.row("invoices-dlq")).to_contain_text("5")
        tab.audit("dead-letters")
        tab.press("invoices-dlq")
        tab.shows("5 records pending, with 3 causes", "No customer …")
        tab.audit("dead-letter-causes")
        leave(tab, "Show records")
        assert values(tab) == [f'{{"invoice":{it}}}' for it in (2, 1, 0)]
        tab.press("2")
        tab.shows("No customer 27", "Original value", "invoices, partition 0, offset 2")
        tab.audit("dead-letter")
        tab.press("Redrive")
        tab.shows("1 record would be sent back")
        tab.go("dead-letters/topic?name=invoices-dlq")
        tab.page.get_by_label("No customer").check()
        tab.page.get_by_label("Timeout").check()
        tab.press("Preview redrive")
        tab.shows("3 records would be sent back to the source topic; 1 cannot be sent")
        tab.audit("redrive")
        write("invoices-dlq", [_letter("invoices", 4, "No customer 9")], sender)
        tab.press("Send 3 records")
        tab.shows("3 of 3 records sent")
        assert not re.search("dry run|would be sent", tab.page.get_by_role("main").inner_text())
        tab.press("Back to dead-letter topic")
        tab.shows("3 records pending", "3 already redriven")
    sent = [(it.key(), it.headers()) for it in read("invoices")[5:]]
    assert sent == [(f"k{it}".encode(), [("trace", b"t"), ("ottla.redrive.attempts", b"1")]) for it in range(3)], sent


@pytest.mark.full
def test_redrive_by_hand() -> None:
    """Any topic can be chosen. A run that is stopped is finished without the script, and sends no letter twice."""
    create(1, "parcels", "parked")
    write("parked", ({"value": str(it)} for it in range(60)))
    with Tab("reader") as reader:
        reader.go("dead-letters/redrive?name=parked&to=parcels")
        reader.shows("you need Write permission on topic parcels")
    with Tab() as tab, Tab(java_script_enabled=False) as plain:
        tab.go("dead-letters")
        tab.fill({"Topic": "parked"})
        tab.press("Open")
        tab.press("Preview redrive")
        tab.shows("60 records cannot be sent", "the headers do not identify the original topic")
        tab.fill({"Destination topic": "parcels"})
        leave(tab, "Update preview")
        tab.fill({"Rate limit": "2"})
        tab.press("Send 60 records")
        tab.shows(" of 60 sent")
        tab.press("Stop")
        until("the end of the run", lambda: "redrive ended" in "".join(
            line for line in site().node(2).log.read_text().splitlines() if "parked" in line))
        left = 60 - len(read("parcels"))
        plain.go("dead-letters/redrive?name=parked&to=parcels")
        plain.press(f"Send {left} records")
        plain.shows(f"{left} of {left} records sent", "No pending records")
    assert [it.value() for it in read("parcels")] == [str(it).encode() for it in range(60)]


@pytest.mark.full
def test_letters_of_a_share_group(work: Path) -> None:
    """The topic that a share group names is found whatever its name, and a letter without a copy has its original."""
    settings = {"errors.deadletterqueue.topic.name.prefix": "", "share.coordinator.state.topic.num.partitions": "1"}
    with Site(work, settings=settings) as nodes, Tab(None, nodes.url("console") + "/") as tab:
        create(1, "jobs", "given-up", settings={"errors.deadletterqueue.group.enable": "true"}, on=nodes)
        wanted = {"errors.deadletterqueue.topic.name": "given-up", "share.auto.offset.reset": "earliest"}
        entries = [ConfigEntry(*pair, incremental_operation=AlterConfigOpType.SET) for pair in wanted.items()]
        group = ConfigResource(ResourceType.GROUP, "workers", incremental_configs=entries)
        nodes.admin().incremental_alter_configs([group])[group].result(LIMIT_S)
        write("jobs", [{"value": "a poisoned job"}], producer(on=nodes))
        with ShareConsumer({**nodes.kafka(), "group.id": "workers", "share.acknowledgement.mode": "explicit"}) as it:
            it.subscribe(["jobs"])
            it.acknowledge(until("the job", lambda: list(it.poll(0.2)))[0], AcknowledgeType.REJECT)
            it.commit_sync()
        reload_until(tab, "dead-letters", "1 with records")
        expect(tab.row("given-up")).to_contain_text("share group workers")
        tab.go("topics/given-up/records/0/0")
        tab.shows("Original value", "a poisoned job")
