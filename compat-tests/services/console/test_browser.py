"""The record browser: rows that expand, fields as columns, decoders, time zones, conditions and decoded downloads."""

import json
import struct
import uuid
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from functools import cache
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness.web import password
from playwright.sync_api import expect
from stage import MARKUP, Tab, site
from topic_data import create, download_records, leave, read, search_for, values, write

PAYMENT = json.dumps({"type": "record", "name": "Payment", "fields": [
    {"name": "id", "type": {"type": "string", "logicalType": "uuid"}},
    {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 18, "scale": 2}},
    {"name": "currency", "type": {"type": "enum", "name": "Currency", "symbols": ["EUR", "USD", "GBP"]}},
    {"name": "created", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "customer", "type": {"type": "record", "name": "Customer", "fields": [
        {"name": "name", "type": "string"}, {"name": "email", "type": ["null", "string"], "default": None}]}}]})
ORDERS = """syntax = "proto3"; package shop;
    message OrderPlaced { string id = 1; int32 quantity = 2; }
    message OrderCancelled { string id = 1; string reason = 2; }"""
NAMES = ["Amara Okafor", "Jonas Weber", "Mei Tanaka", "Lucía Romero"]
FOREVER = {"retention.ms": "-1"}


def _amount(number: int) -> Decimal:
    return Decimal(number * 3371 % 50_000 + 100).scaleb(-2)


@cache
def _payments() -> str:
    """Creates a topic with 60 Avro payments, and returns the path of its records."""
    create(3, "card-payments", settings=FOREVER)
    login = f"admin:{password('admin')}"
    serialize = AvroSerializer(SchemaRegistryClient({"url": site().url("registry"), "basic.auth.user.info": login}),
                               PAYMENT)
    records = []
    for number in range(60):
        name, created = NAMES[number % 4], datetime(2026, 3, 2, 9, tzinfo=UTC) + timedelta(seconds=number * 7.013)
        email = f"{name.split()[1].lower()}@example.com" if number % 5 else None
        payment = {"id": str(uuid.uuid5(uuid.NAMESPACE_OID, str(number))), "amount": _amount(number),
                   "currency": ["EUR", "USD", "GBP"][number % 3], "created": created,
                   "customer": {"name": name, "email": email}}
        records.append({"key": f"order-{number}", "partition": number % 3, "headers": [("source", "checkout")],
                        "value": serialize(payment, SerializationContext("card-payments", MessageField.VALUE)),
                        "timestamp": round(created.timestamp() * 1000)})
    write("card-payments", records)
    return "topics/card-payments/records"


def _texts(tab: Tab, selector: str) -> list[str]:
    return [text.strip() for text in tab.page.locator(selector).all_text_contents()]


def _add_condition(tab: Tab, number: int, fields: dict[str, str]) -> None:
    tab.page.get_by_text("Add condition").filter(visible=True).press("Enter")
    tab.fill({f"{label} (condition {number})": value for label, value in fields.items()})


def test_rows_expand_in_place() -> None:
    """A click on the value or a key press shows the whole record. A record that was deleted meanwhile says so."""
    create(1, "order-events")
    schema = {"schema": ORDERS, "schemaType": "PROTOBUF"}
    schema_id = site().registry().post("/subjects/order-events-value/versions", schema).ok()["id"]
    framing = b"\0" + schema_id.to_bytes(4)
    write("order-events", [
        {"key": "A-1", "value": framing + b"\0\x0a\x03A-1\x10\x02"},
        {"key": MARKUP, "value": json.dumps({MARKUP: MARKUP, "long": "x" * 400 + "the end"})},
        {"key": "A-1", "value": framing + b"\x02\x02\x0a\x03A-1\x12\x0cout of stock", "headers": [("trace", MARKUP)]},
    ])
    with Tab() as tab:
        tab.go("topics/order-events/records")
        address, expanded = tab.page.url, tab.page.locator("tr.expanded")
        tab.page.locator("td.value").first.click()
        for text in ('"reason": "out of stock"', "shop.OrderCancelled", f"schema ID {schema_id}", f"trace{MARKUP}"):
            expect(expanded).to_contain_text(text)
        expect(expanded.locator(".json-name")).to_have_text(['"id"', '"reason"'])
        tab.press("Details of offset 1 in partition 0")
        expect(expanded.nth(1)).to_contain_text("the end")
        expect(tab.page.get_by_role("button", expanded=True)).to_have_count(2)
        tab.audit("records-expanded")
        tab.press("Details of offset 1 in partition 0")
        expect(expanded).to_have_count(1)
        site().web("console").post("/topics/order-events/delete-records", b"starts=0:1",
                                   kind="application/x-www-form-urlencoded")
        with tab.refused(404):
            tab.press("Details of offset 0 in partition 0")
        expect(expanded.nth(1)).to_contain_text("records before offset 1 were deleted")
        assert tab.page.url == address
        leave(tab, "Produce a copy")
        expect(tab.page.get_by_label("Value message type")).to_have_value("shop.OrderCancelled")


def test_fields_become_columns() -> None:
    """Columns are suggested from decoded values, and stay through paging and searching, also without JavaScript."""
    with Tab(java_script_enabled=False) as plain, Tab() as tab:
        plain.go(_payments())
        expect(plain.page.get_by_role("button", name="Details of")).to_have_count(0)
        for field in ("amount", "id", "currency", "customer.name", "customer.email"):
            leave(plain, f"Add column {field}")
        leave(plain, "Remove column id")
        assert _texts(plain, "th")[4:-1] == ["amount", "currency", "customer.name", "customer.email"]
        assert _texts(plain, ".field-cell")[:4] == [str(_amount(59)), "GBP", "Lucía Romero", "romero@example.com"]
        tab.page.goto(plain.page.url)
        tab.audit("records-columns")
        leave(tab, "Older")
        assert _texts(tab, ".field-cell")[-4:] == ["1.00", "EUR", "Amara Okafor", "null"]
        search_for(tab, {"Search": "tanaka"})
        assert _texts(tab, ".field-cell")[2::4] == ["Mei Tanaka"] * 15
        tab.page.locator("td.key").first.click()
        expect(tab.page.locator("tr.expanded")).to_contain_text(f'"amount": {_amount(58)}')
        tab.audit("records-columns-expanded")
        leave(tab, "Clear")
        assert len(_texts(tab, ".field-cell")) == 200


def test_columns_of_unlike_records() -> None:
    """A field's name and value stay text. A record without any of the fields shows its value instead."""
    create(1, "unlike")
    write("unlike", [{"value": "plain text"}, {"value": None}, {"value": '{"list":[{"n":7}]}'},
                     {"value": json.dumps({MARKUP: MARKUP})}])
    with Tab() as tab:
        tab.go("topics/unlike/records")
        leave(tab, f"Add column {MARKUP}")
        tab.page.get_by_text("More", exact=True).press("Enter")
        tab.fill({"Column list": f"{MARKUP}, /list/0/n"})
        tab.audit("records-column-list")
        leave(tab, "Set columns")
        assert _texts(tab, ".field-cell") == [MARKUP, "", "", "7"] and values(tab) == ["tombstone", "plain text"]
        tab.audit("records-unlike")


def test_conditions_and_decoded_download() -> None:
    """All conditions must hold, also in a download, whose decoded lines are those of `ottla consume --decode`."""
    wanted = [it for it in range(60) if _amount(it) > 100 and it % 3 == 0 and it % 4 == 1]
    assert len(wanted) == 4
    with Tab() as tab:
        tab.go(_payments())
        tab.audit("records-payments")
        tab.fill({"Search in": "json", "Name": "amount", "Operator": "gt", "Search": "100"})
        _add_condition(tab, 2, {"Search in": "json", "Name": "/currency", "Operator": "equals", "Search": "EUR"})
        _add_condition(tab, 3, {"Search": "weber"})
        leave(tab, "Apply")
        assert _texts(tab, "td.key") == [f"order-{it}" for it in reversed(wanted)]
        tab.page.locator("summary", has_text="Download").press("Enter")
        tab.audit("records-conditions")
        tab.page.keyboard.press("Escape")
        lines = download_records(tab, "Decoded")
        assert [json.loads(it, parse_float=Decimal)["value"]["amount"] for it in lines] == list(map(_amount, wanted))
        registry = site().url("registry").replace("//", f"//admin:{password('admin')}@")
        printed = site().ottla("consume", "card-payments", "--json", "--decode", "--until", "end",
                               "--registry-url", registry)
        assert set(lines) <= set(printed.splitlines())
        with tab.refused(400):
            search_for(tab, {"Operator (condition 3)": "regex", "Search (condition 3)": "("})
        tab.shows("Condition 3: Search: invalid regular expression")


def test_decoders() -> None:
    """The chosen decoders apply to the list, the search, an expanded row and the download, and not to a copy."""
    create(1, "readings")
    identifier = uuid.UUID("8952f58b-c4c4-495e-ac16-874724f8afee")
    stored = [struct.pack(">d", 21.5), struct.pack(">i", -2), identifier.bytes, b'{"a": 1}', b"a\0\xff"]
    write("readings", ({"key": (2**53 + at).to_bytes(8), "value": value} for at, value in enumerate(stored)))
    with Tab() as tab:
        tab.go("topics/readings/records?order=oldest")
        expected: list[tuple[str, int, str, Any]] = [
            ("double", 0, "21.5", 21.5), ("int", 1, "-2", -2), ("uuid", 2, str(identifier), str(identifier)),
            ("json", 3, '{"a": 1}', {"a": 1}), ("string", 3, '{"a": 1}', '{"a": 1}'),
            ("string", 4, "a\\u{0}\ufffd", "a\0\ufffd"), ("hex", 4, "6100ff", "6100ff"), ("base64", 4, "YQD/", "YQD/")]
        for decoder, offset, shown, downloaded in expected:
            search_for(tab, {"Key decoder": "long", "Value decoder": decoder})
            assert values(tab)[4 - offset] == shown
            line = json.loads(download_records(tab, "Decoded")[offset])
            assert (line["key"], line["value"]) == (2**53 + offset, downloaded)
        search_for(tab, {"Value decoder": "schema"})
        tab.shows("Not decoded: the data does not carry the ID of a registered schema")
        search_for(tab, {"Value decoder": "int", "Search in": "key", "Operator": "le", "Search": str(2**53 + 1)})
        assert _texts(tab, "td.key") == [str(2**53 + 1), str(2**53)]
        assert "needs 4 bytes, not 8" in json.loads(download_records(tab, "Decoded")[0])["value_error"]
        assert json.loads(download_records(tab, "Raw")[0])["key"].encode() == (2**53).to_bytes(8)
        tab.press("Details of offset 1 in partition 0")
        expect(tab.page.locator("tr.expanded pre")).to_have_text([str(2**53 + 1), "-2"])
        tab.audit("records-decoders")
        leave(tab, "Produce a copy")
        expect(tab.page.get_by_label("Value", exact=True)).to_have_value("")
        tab.press("Produce")
        tab.shows("Record produced to partition 0 at offset 5")
        with tab.refused(400):
            tab.go("topics/readings/records?key-decoder=short")
        tab.shows("Select an option in the 'Key decoder' list")
    assert [(it.key(), it.value()) for it in read("readings")][5] == ((2**53 + 1).to_bytes(8), stored[1])


def test_local_time() -> None:
    """Each time has the UTC offset of its own date, whether it is shown, typed or picked."""
    create(1, "seasons", settings=FOREVER)
    times = [datetime(2025, month, 15, 2, 30, 0, 250_000, tzinfo=UTC) for month in (1, 7, 12)]
    write("seasons", ({"value": it.strftime("%B"), "timestamp": round(it.timestamp() * 1000)} for it in times))
    with Tab(timezone_id="America/New_York") as tab:
        tab.go("topics/seasons/records")
        assert _texts(tab, "#rows time")[1] == "2025-07-15 02:30:00.250"
        search_for(tab, {"Time zone": "local"})
        tab.shows("Timestamp (America/New_York)")
        assert _texts(tab, "#rows time")[1:] == ["2025-07-14 22:30:00.250", "2025-01-14 21:30:00.250"]
        tab.press("Details of offset 1 in partition 0")
        expect(tab.page.locator("tr.expanded")).to_contain_text("Created 2025-07-14 22:30:00.250 America/New_York")
        tab.page.locator("[type=datetime-local]").first.fill("2025-07-14T22:30")
        search_for(tab, {"Before": "2025-12-14 21:31"})
        assert values(tab) == ["July", "December"]
        expect(tab.page.get_by_label("From", exact=True)).to_have_value("2025-07-14 22:30:00-04:00")
        expect(tab.page.get_by_label("Before", exact=True)).to_have_value("2025-12-14 21:31:00-05:00")
        tab.audit("records-local")
        tab.page.get_by_role("button", name="Pick a date for From").click()
        expect(tab.page.locator("[type=datetime-local]:open")).to_have_count(1)


def test_live_tail_follows_the_choices() -> None:
    """New rows have the decoder, the columns, the conditions and the time zone, and wait while a row is expanded."""
    create(1, "sensors", settings=FOREVER)

    def send(*degrees: int) -> None:
        write("sensors", ({"key": it.to_bytes(4), "value": json.dumps({"degrees": it}), "timestamp": 1_750_000_000_000}
                          for it in degrees))

    with Tab(timezone_id="Asia/Kolkata") as tab:
        tab.go("topics/sensors/records?key-decoder=int&columns=degrees&zone=local"
               "&in=key&match=gt&q=10&in2=json&name2=degrees&match2=lt&q2=30")
        leave(tab, "Live tail")
        send(5, 35, 20)
        expect(tab.page.locator("#rows td")).to_have_text(["2", "0", "2025-06-15 20:36:40.000", "20", "20", "19 B"])
        tab.page.locator(".field-cell").click()
        expect(tab.page.get_by_text("The live view is paused")).to_be_visible()
        send(21)
        tab.shows("2 new records")
        assert _texts(tab, ".field-cell") == ["20"]
        tab.page.locator(".field-cell").click()
        expect(tab.page.locator(".field-cell")).to_have_text(["21", "20"])


def test_the_example_of_a_schema_can_be_produced() -> None:
    """The form's example is valid as it stands, with a UUID, a decimal, an enum, a timestamp and a nested record."""
    create(1, "examples")
    site().registry().post("/subjects/examples-value/versions", {"schema": PAYMENT}).ok()
    with Tab() as tab:
        tab.go("topics/examples/records/new")
        example = json.loads(tab.page.get_by_label("Value", exact=True).input_value())
        tab.audit("produce-example")
        leave(tab, "Produce")
        assert json.loads(tab.page.locator("pre.content").inner_text()) == example and len(example) == 5
