"""The record pages, on a desktop and on a phone: typed searches, tombstones, Protobuf, CSV and delay topics."""

import csv
import io
import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime

import pytest
from confluent_kafka.admin import NewPartitions
from harness.waiting import LIMIT_S, until
from playwright.sync_api import expect
from stage import MARKUP, WIDE, Tab, site
from topic_data import create, download, leave, read, reload_until, search_for, values, write

PHONE = {"width": 390, "height": 844}
EVENTS = """syntax = "proto3"; package shop;
    message Order { string id = 1; int32 amount = 2; } message Tick { int64 at = 1; }"""


@pytest.fixture(params=["desktop", "phone"])
def screen(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def tab(screen: str) -> Iterator[Tab]:
    with Tab(viewport=PHONE if screen == "phone" else WIDE, timezone_id="Europe/Berlin") as opened:
        yield opened


def _choose(tab: Tab, fields: dict[str, str]) -> None:
    """Applies fields that a phone shows only on request."""
    if (more := tab.page.get_by_label("More filters")).is_visible():
        more.check()
    search_for(tab, fields)


def _assert_first_record_is_on_screen(tab: Tab) -> None:
    expect(tab.page.locator("tr.record").first).to_be_in_viewport(ratio=1)
    assert tab.page.evaluate("[scrollY, document.documentElement.scrollWidth - innerWidth]") <= [0, 0]


def _audit(tab: Tab, name: str) -> None:
    """`Tab.audit` ends at desktop width."""
    size = tab.page.viewport_size
    tab.audit(name)
    tab.page.set_viewport_size(size)


def _produce(tab: Tab, topic: str, key: str, value: str | None) -> None:
    tab.go(f"topics/{topic}/records/new")
    tab.fill({"Key": key, "Value": value or ""})
    tab.page.get_by_label("Tombstone").set_checked(value is None)
    leave(tab, "Produce")
    tab.shows("Record produced to partition")


def test_typed_searches(tab: Tab, screen: str) -> None:
    topic = f"typed-{screen}"
    create(2, topic)
    write(topic, [{"key": str(amount), "value": json.dumps({
        "amount": amount, "at": datetime.fromtimestamp(at, UTC).isoformat(), "ms": int(at * 1000)})}
        for amount, at in ((12.5, 1770318840), (5000, time.time()))])
    tab.go(f"topics/{topic}/records")
    _assert_first_record_is_on_screen(tab)
    for name, operator, text, key in (("amount", "gt", "1,000", "5000"), ("amount", "equals", "5,000", "5000"),
                                      ("at", "gt", "-1h", "5000"), ("ms", "le", "2026-02-05 19:14:00.000", "12.5")):
        search_for(tab, {"Search in": "json", "Name": name, "Operator": operator, "Search": text})
        expect(tab.page.locator("td.key")).to_have_text([key])
    _choose(tab, {"Time zone": "local", "Operator": "equals", "Search": "2026-02-05 20:14:00.000"})
    expect(tab.page.locator("td.key")).to_have_text(["12.5"])
    with tab.refused(400):
        search_for(tab, {"Name": "amount", "Operator": "lt", "Search": "99,50"})
    tab.shows("the number 99,50 is ambiguous")
    search_for(tab, {"Search": MARKUP})
    tab.shows("Some records could not be compared", "with the number", "0 matches")
    _audit(tab, "records-mismatch")


def test_escaped_json(tab: Tab, screen: str) -> None:
    topic = f"escaped-{screen}"
    create(1, topic)
    escaped = json.dumps({"name": "Müller 😀 a/b \u202e"}).replace("/", r"\/")
    write(topic, [{"key": escaped, "value": escaped, "headers": [("who", escaped)]}, {"value": "other"}])
    tab.go(f"topics/{topic}/records")
    for place in ("header", "key", "value", ""):
        search_for(tab, {"Search in": place, "Search": "müller 😀 a/b"})
        assert values(tab) == [r'{"name": "Müller 😀 a/b \u202e"}']
    expect(tab.page.locator("mark")).to_have_text(["Müller 😀 a/b"] * 2)
    leave(tab, "0")
    assert tab.page.get_by_role("main").inner_text().count("Müller 😀 a/b") == 3
    assert download(tab, "Download value") == escaped.encode()
    tab.go(f"topics/{topic}/records?value-decoder=string")
    assert values(tab)[1] == escaped


def test_tombstones_reach_their_keys(tab: Tab, screen: str) -> None:
    """librdkafka hashes with CRC32. After partitions were added, a key can be in two of them."""
    topic = f"accounts-{screen}"
    keys = [f"k{it}" for it in range(30 if screen == "desktop" else 8)]
    create(6, topic, settings={"cleanup.policy": "compact"})
    write(topic, [{"key": key, "value": "old"} for key in keys])
    _produce(tab, topic, "new", "first")
    write(topic, [{"key": "new", "value": "second"}])
    site().admin().create_partitions([NewPartitions(topic, 7)])[topic].result(LIMIT_S)
    until("the new partition", lambda: all(len(site().rest(node).get(f"/topics/{topic}").ok()["partitions"]) == 7
                                           for node in (1, 2, 3)))
    _produce(tab, topic, "new", "third")
    write(topic, [{"key": keys[0], "value": "moved", "partition": 6}])
    for key in keys:
        _produce(tab, topic, key, None)
    stored = [[(it.key().decode(), it.value()) for it in read(topic, partition)] for partition in range(7)]
    assert [[value for key, value in records if key == "new"] for records in stored if "new" in dict(records)] == [
        [b"first", b"second", b"third"]]
    assert [key for records in stored for key, value in dict(records).items() if value] == ["new"]
    assert sum(value is None for records in stored for _, value in records) == len(keys) + 1
    _produce(tab, topic, "typo", None)
    tab.shows("No partition held a value for this key")


def test_protobuf_without_a_schema_id(tab: Tab, screen: str) -> None:
    topic = f"bare-{screen}"
    create(1, topic)
    write(topic, [{"key": b"\x08\x07", "value": b"\n\x03A-1\x10" + bytes([amount])} for amount in (5, 50)])
    tab.go(f"topics/{topic}/records")
    leave(tab, "Decode as Protobuf")
    tab.shows("Cannot decode values as Protobuf", f"subject {topic}-value")
    undecodable = site().web("console").get(f"/topics/{topic}/records/download?format=csv&value-decoder=protobuf")
    assert undecodable.status == 400
    site().registry().post(f"/subjects/{topic}-value/versions", {"schema": EVENTS, "schemaType": "PROTOBUF"}).ok()
    search_for(tab, {"Search in": "json", "Name": "amount", "Operator": "gt", "Search": "10"})
    assert values(tab) == ['{"id":"A-1","amount":50}']
    _choose(tab, {"Value message type": "Tick"})
    tab.shows("field 1 (at) has a different type")
    _choose(tab, {"Value message type": "Order", "Key decoder": "protobuf"})
    if screen == "phone":
        tab.page.get_by_label("More filters").check()
    leave(tab, "Use a .proto file for the key")
    tab.fill({"File content": f"message {MARKUP}"})
    with tab.refused(400):
        leave(tab, "Decode keys")
    file = 'syntax = "proto3"; message Key { int32 customer = 1; }'.encode("utf-16")
    tab.page.get_by_label("File", exact=True).set_input_files({"name": "key.proto", "mimeType": "text/plain",
                                                               "buffer": file})
    expect(tab.page.get_by_label("File content")).to_have_value(file.decode("utf-16"))
    _audit(tab, "records-proto-file")
    leave(tab, "Decode keys")
    expect(tab.page.locator("td.key")).to_have_text(['{"customer":7}'])
    _audit(tab, "records-protobuf")
    tab.page.locator("summary", has_text="Download").press("Enter")
    line = json.loads(download(tab, "Decoded"))
    assert (line["key"], line["value_message"], "value_schema_id" in line) == ({"customer": 7}, "shop.Order", False)
    leave(tab, "1")
    tab.shows("shop.Order", '"amount": 50', '"customer": 7')
    with Tab("reader") as other:
        other.page.goto(tab.page.url)
        other.shows("Upload it again")


def test_csv_download(tab: Tab, screen: str) -> None:
    topic = f"sheet-{screen}"
    create(1, topic)
    notes = ["=1+1", " @A1", "a;-A1", "Müller, \"M\""]
    write(topic, [{"value": "left out"}, *({"key": it, "value": json.dumps({"+note": it, "n": -1.5})} for it in notes)])
    tab.go(f"topics/{topic}/records?columns=%2Bnote,n&q=note")
    tab.page.locator("summary", has_text="Download").press("Enter")
    expect(tab.page.get_by_role("link", name="CSV")).to_be_in_viewport(ratio=1)
    text = download(tab, "CSV").decode()
    rows = list(csv.reader(io.StringIO(text, newline=""), strict=True))
    assert rows[0] == ["\ufefftopic", "partition", "offset", "timestamp", "key", "'+note", "n", "value", "headers"]
    assert [row[4:7] for row in rows[1:]] == [[it, it, "-1.5"] for it in ("'=1+1", "' @A1", "a;'-A1", notes[3])]


def test_delay_topic(tab: Tab, screen: str) -> None:
    """A record whose time has passed is still waiting while the delivery is paused."""
    target, topic = f"mail-{screen}", f"mail-{screen}.later"
    create(2, target)
    create(2, topic, settings={"ottla.delay.target": target, "ottla.delay.ms": "3600000"})
    now_ms = int(time.time()) * 1000
    past = [("ottla.deliver.at", "1770318840000")]
    write(topic, [{"value": "default", "timestamp": now_ms, "partition": 0},
                  {"value": "prompt", "headers": past, "partition": 0}])
    reload_until(tab, f"topics/{topic}/records", ">Delivered<")
    site().ottla("topics", "pause-delivery", topic)
    write(topic, [{"key": "k", "value": json.dumps({"note": "held"}), "headers": past, "partition": 0}])
    tab.go(f"topics/{topic}/records")
    tab.shows(f"Delay topic Due records are delivered to {target}. The delivery is paused.")
    in_an_hour = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(now_ms // 1000 + 3600))
    expect(tab.page.locator(".delivery")).to_have_text([
        "Waiting, overdue due 2026-02-05 19:14:00.000", "Delivered due 2026-02-05 19:14:00.000",
        f"Waiting due {in_an_hour}.000"])
    _assert_first_record_is_on_screen(tab)
    _audit(tab, "records-delayed")
    leave(tab, "2")
    tab.shows("Waiting, overdue", "1770318840000 (2026-02-05 19:14:00.000 UTC)")
    tab.go(f"topics/{target}/records")
    expect(tab.page.get_by_role("main")).not_to_contain_text("Delay topic")


def test_a_phone_shows_a_record_without_scrolling() -> None:
    """With a pager, many suggested columns and a long topic name; also without JavaScript."""
    topic = "shop.checkout.order-events.v2"
    create(3, topic)
    value = json.dumps({f"field_{it}": it for it in range(20)})
    write(topic, [{"key": f"order-{it}", "value": value} for it in range(120)])
    with Tab(viewport=PHONE) as tab, Tab(viewport=PHONE, java_script_enabled=False) as plain:
        for query in ("", "?q=order", "?partition=1&columns=field_1,field_2"):
            tab.go(f"topics/{topic}/records{query}")
            _assert_first_record_is_on_screen(tab)
        _audit(tab, "records-phone")
        plain.go(f"topics/{topic}/records")
        expect(plain.page.get_by_label("Partition", exact=True)).to_be_hidden()
        _choose(plain, {"Partition": "1"})
        plain.shows("More filters (1 in use)", "in partition 1")
