"""Records: browsing, searching, following, producing and downloading, with and without schemas."""

import json
import os
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from html import unescape
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from harness.report import Report
from harness.waiting import LIMIT_S, until
from harness.web import Site, password
from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import (
    create,
    download,
    download_records,
    leave,
    producer,
    read,
    reload_until,
    search_for,
    values,
    write,
)

LONG_MAX = 9223372036854775807
AVRO = json.dumps({"type": "record", "name": "Payment", "fields": [{"name": "id", "type": "long"},
                                                                   {"name": "note", "type": "string"}]})
# What `search_beside_a_producer` reads. The aim is stated for 10240.
SEARCHED_MIB = int(os.environ.get("OTTLA_SEARCHED_MIB", "256"))


def _order(number: int) -> bytes:
    items = [{"sku": f"A-{number * 7 % 90 + 10}", "count": number % 4 + 1}]
    return json.dumps({"order": number, "total": number * 37 % 500 + 0.5, "items": items}).encode()


def _numbers(tab: Tab) -> list[int]:
    return [json.loads(text)["order"] for text in values(tab)]


def _walk(tab: Tab, link: str) -> list[list[int]]:
    """The orders of this page, and of all that a link leads to."""
    pages = [_numbers(tab)]
    while tab.page.get_by_role("link", name=link, exact=True).count():
        leave(tab, link)
        pages.append(_numbers(tab))
    return pages


def test_record_pages() -> None:
    """Pages of three partitions with markers and aborted records skip and repeat nothing; a range is downloaded."""
    create(3, "shop.orders")
    # A marker has the time of the broker, and a search by time must not end at one.
    first_s = int(time.time()) + 1800
    sender = producer({"transactional.id": "shop-orders", "compression.type": "lz4"})
    sender.init_transactions(LIMIT_S)
    for numbers, commits in ((range(70), True), (range(1000, 1060), False), (range(70, 130), True)):
        sender.begin_transaction()
        write("shop.orders", ({"key": f"customer-{it % 17}", "value": _order(it), "partition": it % 5 % 3,
                               "timestamp": first_s * 1000 + it % 1000 * 1001} for it in numbers), sender)
        (sender.commit_transaction if commits else sender.abort_transaction)(LIMIT_S)
    with Tab("reader") as tab:
        reload_until(tab, "topics/shop.orders/records", "199 offsets")
        expect(tab.page.get_by_role("link", name="Produce")).to_have_count(0)
        tab.audit("records")
        newest_first = list(range(129, -1, -1))
        assert _walk(tab, "Older") == [newest_first[:50], newest_first[50:100], newest_first[100:]]
        assert [page for page in _walk(tab, "Newer") if page][1:] == [newest_first[50:100], newest_first[:50]]
        search_for(tab, {"From": time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(first_s + 60)),
                    "Before": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(first_s + 120))})
        assert _walk(tab, "Newer") == [list(range(60, 110)), list(range(110, 120))]
        lines = download_records(tab, "Raw")
        assert sorted(json.loads(json.loads(line)["value"])["order"] for line in lines) == list(range(60, 120))
        assert set(lines) <= set(site().ottla("consume", "shop.orders", "--json", "--from-beginning",
                                              "--max-messages", "130").splitlines())
        search_for(tab, {"Partition": "2", "From": "12", "Before": ""})
        assert _numbers(tab) == list(range(62, 130, 5))
        with tab.refused(400):
            search_for(tab, {"From": MARKUP})
        tab.shows("From: expected start, end, an offset")
        with tab.refused(404):
            tab.go("topics/shop.orders/records/2/15")
        tab.shows("it is a transaction marker, was aborted, or was compacted")


def test_record_contents() -> None:
    """Markup stays text, numbers stay exact, binary is hex, and 512 KB are cut in the list and whole on their page."""
    create(1, "contents")
    exact = f'{{"z":{LONG_MAX},"z":1.10,"note":{json.dumps(MARKUP)},"tags":["a",null]}}'
    large = json.dumps([{"line": it, "text": "x" * 100} for it in range(4096)])[:-1] + ',"the end"]'
    write("contents", [
        {"key": b"\0\0\0\0\0\0\0\7", "value": bytes(range(256))},
        {"key": "gone", "value": None},
        {"key": "turned", "value": "safe\u202eexe.txt and a bell\7"},
        {"key": "large", "value": large},
        {"key": MARKUP, "value": exact, "headers": [(MARKUP, MARKUP), ("trace", b"\xff\0"), ("none", None)]},
    ])
    with Tab() as tab:
        tab.go("topics/contents/records")
        tab.shows(exact, "hex 00 01 02", "tombstone", r"safe\u{202e}exe.txt and a bell\u{7}")
        assert len(large) > 512_000 and len(tab.page.content()) < 30_000
        tab.audit("records-of-all-kinds")
        tab.press("4")
        tab.shows(f'"z": {LONG_MAX},', '"z": 1.10,', "hex ff 00")
        tab.audit("record")
        leave(tab, "Older")
        tab.shows('"line": 4095', "the end")
        assert download(tab, "Download value") == large.encode()
        tab.go("topics/contents/records/0/0")
        tab.shows("0040  40 41 42", "@ABC")


def _protobuf_payment() -> Any:
    file = descriptor_pb2.FileDescriptorProto(name="payment.proto", package="shop", syntax="proto3")
    message = file.message_type.add(name="Payment")
    message.field.add(name="id", number=1, type=descriptor_pb2.FieldDescriptorProto.TYPE_INT64)
    message.field.add(name="note", number=2, type=descriptor_pb2.FieldDescriptorProto.TYPE_STRING)
    added = descriptor_pool.Default().AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(added.message_types_by_name["Payment"])


def test_records_with_schemas() -> None:
    """What Confluent's serializers write is decoded and searched; the form produces what their deserializer reads."""
    create(1, "refunds")
    login = f"admin:{password('admin')}"
    registry = SchemaRegistryClient({"url": site().url("registry"), "basic.auth.user.info": login})
    payment = _protobuf_payment()
    headers: list[Any] = []

    def context(subject_topic: str) -> SerializationContext:
        return SerializationContext(subject_topic, MessageField.VALUE, headers)

    in_header = AvroSerializer(registry, AVRO, conf={"schema.id.serializer": header_schema_id_serializer})
    framed = [
        AvroSerializer(registry, AVRO)({"id": LONG_MAX, "note": "avro"}, context("refunds")),
        ProtobufSerializer(payment, registry)(payment(id=LONG_MAX, note="protobuf"), context("refunds-protobuf")),
        JSONSerializer('{"title":"Payment"}', registry)({"id": LONG_MAX, "note": "json"}, context("refunds-json")),
    ]
    bare = in_header({"id": LONG_MAX - 1, "note": "header"}, context("refunds"))
    write("refunds", [*({"value": it} for it in framed), {"value": bare, "headers": headers},
                       {"value": framed[0][:-2]}, {"value": b"\0\0\x10\0\0unknown"}])
    with Tab() as tab:
        tab.go("topics/refunds/records")
        tab.shows("Not decoded: Schema 1048576 not found", "Not decoded: the data does not match schema",
                  '"note":"header"')
        search_for(tab, {"Search": str(LONG_MAX), "Search in": "json", "Name": "/id", "Operator": "equals"})
        assert [json.loads(text)["note"] for text in values(tab)] == ["json", "protobuf", "avro"]
        tab.shows("3 matches in all 6 offsets", "were searched as raw bytes")
        tab.press("0")
        tab.shows("Avro", "refunds-value, version 1", f'"id": {LONG_MAX}')
        leave(tab, "Produce a copy")
        tab.fill({"Key": MARKUP, "Value": '{"id": "seven"}', "Headers": f"a: {MARKUP}"})
        with tab.refused(400):
            tab.press("Produce")
        tab.shows("Value: cannot serialize with schema refunds-value")
        tab.audit("produce")
        tab.fill({"Value": f'{{"id": {LONG_MAX},\n"note": "typed"}}'})
        tab.press("Produce")
        tab.shows("Record produced to partition 0 at offset 6")
    typed = read("refunds")[6]
    assert AvroDeserializer(registry)(typed.value(), None) == {"id": LONG_MAX, "note": "typed"}
    assert (typed.key(), typed.headers()) == (MARKUP.encode(), [("a", MARKUP.encode())])


def test_amounts_are_typed_shown_and_searched_as_numbers() -> None:
    """The form starts from an example. A pointer finds a nullable field with and without the name of its branch."""
    create(1, "amounts")
    login = f"admin:{password('admin')}"
    registry = SchemaRegistryClient({"url": site().url("registry"), "basic.auth.user.info": login})
    schema = json.dumps({"type": "record", "name": "Amount", "fields": [
        {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}},
        {"name": "email", "type": ["null", "string"], "default": None}]})
    context = SerializationContext("amounts", MessageField.VALUE)
    stored = AvroSerializer(registry, schema)({"amount": Decimal("339.06"), "email": None}, context)
    write("amounts", [{"value": stored}])
    with Tab() as tab:
        tab.go("topics/amounts/records/new")
        assert json.loads(tab.page.get_by_label("Value", exact=True).input_value()) == {"amount": 0, "email": ""}
        tab.fill({"Value": '{"amount": "12.50", "email": "a@b.c"}'})
        tab.press("Produce")
        tab.shows('"amount": 12.50')
        for pointer, operator, text, found in (("/amount", "gt", "100", "339.06"),
                                               ("/email", "equals", "a@b.c", "12.50"),
                                               ("/email/string", "equals", "a@b.c", "12.50")):
            tab.go("topics/amounts/records")
            search_for(tab, {"Search": text, "Search in": "json", "Name": pointer, "Operator": operator})
            assert [json.loads(it, parse_float=str)["amount"] for it in values(tab)] == [found]
    typed = AvroDeserializer(registry)(read("amounts")[1].value(), None)
    assert typed == {"amount": Decimal("12.50"), "email": "a@b.c"}


def test_an_unedited_copy_is_exact() -> None:
    """A second message type, a binary key, value and header, and a tombstone keep their bytes and their partition."""
    create(3, "copies")
    text = 'syntax = "proto3"; message OrderPlaced { string id = 1; } message OrderCancelled { string id = 1; }'
    found = site().registry().post("/subjects/copies-value/versions", {"schema": text, "schemaType": "PROTOBUF"}).ok()
    cancelled = b"\0" + found["id"].to_bytes(4) + b"\x02\x02\x0a\x01"
    headers = [("binary", b"\0\0\0\x07"), ("null", None), ("lines", b"a\n b ")]
    write("copies", [{"partition": 2, "key": key, "value": value, "headers": headers}
                     for key, value in ((b"\xff", cancelled + b"a"), (b"", (7).to_bytes(8)), (b"k", None))])
    with Tab() as tab:
        for offset in range(3):
            tab.go(f"topics/copies/records/2/{offset}")
            leave(tab, "Produce a copy")
            tab.press("Produce")
            tab.shows(f"Record produced to partition 2 at offset {3 + offset}")
        tab.go("topics/copies/records/2/3")
        tab.shows("OrderCancelled")
        leave(tab, "Produce a copy")
        tab.fill({"Value": '{"id": "b"}'})
        tab.press("Produce")
        tab.shows("Record produced to partition 2 at offset 6")
    stored = [(it.key(), it.value(), it.headers()) for it in read("copies", 2)]
    assert stored[3:] == [*stored[:3], (b"\xff", cancelled + b"b", headers)]


def test_producing_and_following() -> None:
    """A live view shows what the form produces, says what it skips, and stops. The form's CRLF reaches no record."""
    create(2, "visits")
    with Tab() as live, Tab(java_script_enabled=False) as tab:
        live.go("topics/visits/records")
        live.shows("No records yet")
        leave(live, "Live tail")
        for fields, is_tombstone in (({"Value": "\nfirst\nsecond\n", "Headers": "a: 1\n\nb: x:y"}, False), ({}, True)):
            tab.go("topics/visits/records/new")
            tab.fill({"Key": "k", "Partition": "1", **fields})
            tab.page.get_by_label("Tombstone").set_checked(is_tombstone)
            tab.press("Produce")
            tab.shows("Record produced")
        assert [(it.key(), it.value(), it.headers()) for it in read("visits", 1)] == [
            (b"k", b"\nfirst\nsecond\n", [("a", b"1"), ("b", b"x:y")]), (b"k", None, None)]
        live.shows("2 new records", r"\nfirst\nsecond\n", "tombstone")
        write("visits", ({"value": f"click {it} {MARKUP}", "partition": 0} for it in range(300)),
              producer({"linger.ms": 1000}))
        live.shows("click 299", "275 offsets skipped", "27 new records, 275 skipped")
        live.audit("records-live")
        live.press("Stop")
        expect(live.page.get_by_text("Stopped")).to_be_visible()
        live.press("Show skipped")
        expect(live.page.locator("#rows tr").first).to_contain_text("click 274")


def test_record_search() -> None:
    """A search that is too long for one step goes on by itself, or by a link, and ends where the topic ended."""
    create(2, "logs")
    filler = {"value": b"." * 900_000, "partition": 0}
    sender = producer({"compression.type": "zstd"})
    write("logs", [{"value": f"{'.' * 500} the oldest Needle {MARKUP}", "partition": 0}], sender)
    write("logs", [filler] * 160, sender)
    write("logs", ({"key": f"k{it}", "value": f"needle {it}", "partition": 1} for it in range(120)), sender)
    with Tab() as tab, Tab(java_script_enabled=False) as plain:
        plain.go("topics/logs/records?q=needle&partition=0")
        plain.shows("0 matches in", "left to search")
        write("logs", [{"value": "a late needle", "partition": 0}], sender)
        while plain.page.get_by_role("link", name="Continue").count():
            leave(plain, "Continue")
        plain.shows("1 match in all 161 offsets", "the oldest Needle")
        tab.go("topics/logs/records")
        search_for(tab, {"Search": "needle"})
        tab.shows("100 matches in", "left to search")
        first = values(tab)
        leave(tab, "Continue")
        tab.shows("122 matches in all 282 offsets")
        assert len(set(first + values(tab))) == 122
        expect(tab.page.locator("mark").last).to_have_text("Needle")
        tab.audit("records-search")
        search_for(tab, {"Search": r"^k1\d$", "Search in": "key", "Operator": "regex", "Partition": "1"})
        tab.shows("10 matches in all 120 offsets")
        with tab.refused(400):
            search_for(tab, {"Search": "(" + MARKUP})
        tab.shows("invalid regular expression")


@pytest.mark.full
def test_compacted_pages(work: Path) -> None:
    """The pages of a compacted topic have each record that is left once."""
    with Site(work, settings={"log.cleaner.backoff.ms": "100"}) as nodes, Tab(None, nodes.url("console") + "/") as tab:
        eager = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
        create(1, "state", settings=eager, on=nodes)
        sender = producer(on=nodes)
        states = ({"key": str(it) if it % 100 == 0 else "hot", "value": _order(it)} for it in range(12_000))
        write("state", states, sender)

        def is_compacted() -> bool:
            write("state", [{"key": "hot", "value": _order(-1)}], sender)
            tab.go("topics/state/records?until=12000")
            return _numbers(tab)[:2] == [11_900, 11_800]

        until("the compaction", is_compacted)
        assert [number for page in _walk(tab, "Older") for number in page] == list(range(11_900, -1, -100))


@pytest.mark.full
def test_readers_that_leave(work: Path) -> None:
    """A node runs 40 live views and searches at once; one whose browser has left ends, and makes room."""
    with Site(work) as nodes:
        create(1, "watched", on=nodes)
        views, other = [nodes.web("console") for _ in range(40)], nodes.web("console")
        for view in views:
            view.connection.request("GET", "/topics/watched/records/live", headers={"Accept": "application/x-ndjson"})
        streams = [view.connection.getresponse() for view in views]
        assert {stream.status for stream in streams} == {200}
        assert [other.get(f"/topics/watched/records{query}").status for query in ("?q=a", "")] == [429, 200]
        streams[0].close()
        views[0].close()
        until("room for a search", lambda: other.get("/topics/watched/records?q=a").status == 200)


@pytest.mark.full
def test_partition_without_a_leader(work: Path) -> None:
    """The other partitions are shown and searched, the page names the one that is missing, and a download fails."""
    with Site(work, 3) as nodes, Tab(None, nodes.url("console") + "/") as tab:
        create(3, "spread", on=nodes)
        write("spread", ({"value": _order(it), "partition": it} for it in range(3)), producer(on=nodes))
        nodes.node(3).kill()
        tab.go("topics/spread/records?q=order")
        tab.shows("1 partition could not be read", "2 matches in 2 offsets")
        assert nodes.web("console").get("/topics/spread/records/download").status == 503


@pytest.mark.full
def test_search_beside_a_producer(work: Path, report: Report) -> None:
    """Measures the p99 of a producer during a search, as a multiple of that without one."""
    with Site(work) as nodes:
        create(4, "haystack", "steady", on=nodes)
        bulk, steady = producer({"linger.ms": 20}, nodes), producer({"linger.ms": 0}, nodes)
        piece = [{"value": os.urandom(500).hex().encode() + b"." * 24} for _ in range(16 * 1024)]
        for _ in range(SEARCHED_MIB // 16):
            write("haystack", piece, bulk)
        web, is_measured = nodes.web("console"), threading.Event()

        def p99_ms(until_done: Any) -> float:
            waits: list[float] = []
            while len(waits) < 2000 or not until_done():
                began = time.perf_counter()
                write("steady", [{"value": b"x" * 100, "partition": 0}], steady)
                waits.append(time.perf_counter() - began)
            is_measured.set()
            return sorted(waits)[len(waits) * 99 // 100] * 1000

        def search() -> None:
            path, progress = "/topics/haystack/records?q=needle", ""
            while "in all" not in progress:
                answer = web.get(path, headers={"Accept": "application/x-ndjson"})
                progress = json.loads(answer.body.splitlines()[-1])["html"]
                path = unescape("".join(re.findall('href="([^"]*)"', progress)))
            assert f"0 matches</strong> in all {SEARCHED_MIB // 16 * len(piece):,} offsets" in progress, progress

        def search_until_measured() -> None:
            while not is_measured.is_set():
                began = time.monotonic()
                search()
                speeds.append(SEARCHED_MIB / (time.monotonic() - began))

        speeds: list[float] = []
        alone_ms = p99_ms(lambda: True)
        is_measured.clear()
        with ThreadPoolExecutor() as pool:
            searching = pool.submit(search_until_measured)
            beside_ms = p99_ms(lambda: speeds or searching.done())
            searching.result()
    report.figure("search_speed", round(speeds[0]), "MiB/s")
    report.figure("produce_p99_alone", round(alone_ms, 2), "ms")
    report.figure("produce_p99_beside_search", round(beside_ms / alone_ms, 2), "times")
