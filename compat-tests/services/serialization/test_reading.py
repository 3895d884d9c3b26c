"""Typed operands in `--where`, JSON escapes, Protobuf without a schema ID, and CSV."""

import csv
import io
import json
import os
import pty
import subprocess
import time
from datetime import UTC, datetime
from typing import Any

import pytest
from google.protobuf.timestamp_pb2 import Timestamp
from shop import Shop, order_events

from harness.waiting import LIMIT_S

EVENTS = """syntax = "proto3"; package shop;
message OrderPlaced { int64 order_id = 1; }
message OrderCancelled { int64 order_id = 1; }
message Note { string text = 1; }"""
FORMULAS = ["=1+1", "+1", "-1+1", "@SUM(A1)", "\t=1", "\r=1", "  =1", "a;=1+1", "a\n=1+1", 'a;"=1+1"', "a\t-A1"]


def _on_terminal(shop: Shop, *words: str) -> tuple[str, str]:
    """What a command shows on a terminal, and its standard error."""
    screen, terminal = pty.openpty()
    env = {**os.environ, "OTTLA_PROFILE": str(shop.site.client_properties())}
    with open(screen, "rb", 0) as seen, open(terminal, "wb") as shown:
        ended = subprocess.run([os.environ["OTTLA_BIN"], *words], env=env, stdout=shown, stderr=subprocess.PIPE,
                               text=True, timeout=LIMIT_S, check=True)
        return seen.readline().decode().strip(), ended.stderr


def test_operands_mean_what_they_look_like(shop: Shop) -> None:
    now = time.time()
    shop.write("typed", [{"value": json.dumps({
        "n": n, "amount": amount, "price": f"{amount:.2f}", "at": datetime.fromtimestamp(at, UTC).isoformat(),
        "seconds": at, "ms": int(at * 1000)})} for n, (amount, at) in enumerate([(12.5, 1770318840), (5000, now)])])
    read = ("consume", "typed", "--until", "end", "--where")
    for condition, expected in (("amount > 1,000", 1), ("price > 1,000", 1), ("price = 12.5", 0), ("at > -1h", 1),
                                ("amount != 5,000", 0), ("ms > -1h", 1), ("seconds < -1h", 0), ("at < 1770318841", 0),
                                ("at = 2026-02-05 19:14:00.000", 0), ("ms = 2026-02-05 19:14", 0)):
        found = shop.ottla(*read, condition)
        assert ([line["n"] for line in found.lines], found.err) == ([expected], ""), condition
    assert "99,50 is ambiguous" in shop.ottla(*read, "amount < 99,50", code=2).err
    for condition in ("amount != 99,50", "price = 12,50", "at < yesterday", "amount > -1h"):
        found = shop.ottla(*read, condition)
        assert found.out == "" and found.err.count("cannot compare") == 1 and "typed-0, offset 0" in found.err


def test_escaped_json_is_found_and_stays_exact_in_a_pipe(shop: Shop) -> None:
    escaped = json.dumps({"name": "Müller 😀", "path": "a/b"}).replace("/", r"\/")
    shop.write("escaped", [{"key": escaped, "value": escaped, "headers": {"who": escaped}}, {"value": "other"}])
    for place in ("key", "value", "header.who"):
        for test in ("contains müller 😀", "contains a/b", "~ M.ller"):
            found = shop.ottla("consume", "escaped", "--until", "end", "--where", f"{place} {test}")
            assert found.out == escaped + "\n"
    assert _on_terminal(shop, "get", "escaped", escaped)[0] == '{"name": "Müller 😀", "path": "a/b"}'


def test_protobuf_without_a_schema_id(shop: Shop) -> None:
    placed, _ = order_events()
    shop.write("bare", [{"key": placed(order_id=n).SerializeToString(), "timestamp": 1000 + n,
                         "value": placed(order_id=n * 1000).SerializeToString()} for n in (1, 2)])
    schema_id = shop.register("bare-value", EVENTS, "PROTOBUF")
    (shop.site.work / "events.proto").write_text(EVENTS, encoding="utf-16")
    read = ("consume", "bare", "--until", "end")
    assert shop.ottla(*read, "--decode", "--json").err.count("add --subject bare-value or --proto FILE") == 1
    orders = [{"order_id": 1000}, {"order_id": 2000}]
    for source in (["--subject", "bare-value"], ["--proto", "events.proto"], ["--schema-version", "1"]):
        first = shop.ottla(*read, *source)
        assert first.lines == orders and "read as shop.OrderPlaced" in first.err
        chosen = shop.ottla(*read, *source, "--message", "OrderCancelled", "--where", "order_id > 1,000", "--json")
        assert [(it["value"], it["value_message"]) for it in chosen.lines] == [(orders[1], "shop.OrderCancelled")]
        assert "value_schema_id" not in chosen.lines[0] and "--key-proto" in chosen.err
        assert shop.ottla("get", "bare", "--hex", "0802", *source, "--message", "OrderPlaced").lines == orders[1:]
    assert "add --encode" in shop.ottla("produce", "bare", "--json", given=chosen.out, code=1).err
    for keys in (["--key-proto", "events.proto"], ["--key-subject", "bare-value"], ["--key-message", "OrderPlaced"]):
        found = shop.ottla("get", "bare", '{"order_id": 2}', "--proto", "events.proto", *keys, "--keys")
        assert found.out == '{"order_id":2}\t{"order_id":2000}\n'
        assert shop.ottla(*read, "--proto", "events.proto", *keys, "--keys").out.endswith(found.out)
    wrong = shop.ottla(*read, "--message", "Note", "--json")
    assert "field 1 (text) has a different type" in wrong.err and "value_error" in wrong.lines[0]
    shop.write("bare", [{"value": b"\0" + schema_id.to_bytes(4) + b"\x02\x04\n\x02hi"}])
    assert shop.ottla(*read, "--message", "OrderPlaced").lines == [*orders, {"text": "hi"}]


def test_a_proto_file_finds_its_imports(shop: Shop) -> None:
    directory = shop.site.work / "protos" / "shop"
    directory.mkdir(parents=True)
    (directory / "events.proto").write_text(EVENTS)
    (directory / "envelope.proto").write_text("""syntax = "proto3"; import "shop/events.proto";
        import "google/protobuf/timestamp.proto";
        message Envelope { shop.Note note = 1; google.protobuf.Timestamp at = 2; }""")
    at = Timestamp(seconds=1770318840).SerializeToString()
    shop.write("envelopes", [{"value": b"\n\x04\n\x02hi\x12" + bytes([len(at)]) + at}])
    found = shop.ottla("consume", "envelopes", "--until", "end", "--proto", directory / "envelope.proto")
    assert (found.lines, found.err) == ([{"note": {"text": "hi"}, "at": "2026-02-05T19:14:00Z"}], "")


@pytest.mark.parametrize(("flags", "said"), [
    (["--proto", "missing.proto"], "missing.proto: No such file"), (["--proto", "broken.proto"], "broken.proto: "),
    (["--subject", "missing"], "subject missing does not exist"), (["--subject", "text"], "no Protobuf message type"),
    (["--subject", "events", "--message", "Typo"], "the schema defines shop.OrderPlaced")])
def test_a_wrong_choice_is_an_error(shop: Shop, flags: list[str], said: str) -> None:
    shop.write("chosen", [{"value": "v"}])
    shop.register("text", '"string"')
    shop.register("events", EVENTS, "PROTOBUF")
    (shop.site.work / "broken.proto").write_text("message {")
    assert said in shop.ottla("consume", "chosen", "--until", "end", *flags, code=1).err


@pytest.mark.parametrize("flag", ["--proto", "--subject", "--key-proto"])
def test_raw_output_takes_no_schema(shop: Shop, flag: str) -> None:
    assert "'--raw' cannot be used with" in shop.ottla("get", "chosen", "key", "--raw", flag, "x", code=2).err


def test_a_terminal_is_told_of_decode(shop: Shop) -> None:
    shop.register("hinted-value", '"string"')
    shop.ottla("produce", "hinted", "--encode", given="a\nb\n")
    read = ("consume", "hinted", "--until", "end")
    assert _on_terminal(shop, *read)[1].count("add --decode") == 1
    assert _on_terminal(shop, *read, "--decode") == ('"a"', "") and shop.ottla(*read).err == ""
    shop.write("short", [{"value": bytes.fromhex("0000000002043a98")}])
    assert "add --decode" in _on_terminal(shop, "consume", "short", "--until", "end")[1]
    shop.write("counts", [{"key": (2 << 24).to_bytes(8), "value": (1770318840000).to_bytes(8)}])
    assert _on_terminal(shop, "consume", "counts", "--until", "end")[1] == ""


def test_csv_has_no_formula_in_any_locale(shop: Shop) -> None:
    records: list[dict[str, Any]] = [{"key": it, "value": json.dumps({"=x": it, "n": -12.5}), "headers": {it: it}}
                                     for it in FORMULAS]
    shop.write("sheet", [*records, {"key": "Müller, \"M\"", "value": None}])
    env = {**os.environ, "OTTLA_PROFILE": str(shop.site.client_properties())}
    line = [os.environ["OTTLA_BIN"], "consume", "sheet", "--until", "end", "--csv", "--columns", "=x,n"]
    text = subprocess.run(line, env=env, capture_output=True, timeout=LIMIT_S, check=True).stdout.decode()
    assert text.startswith("\ufefftopic,") and text.endswith("\r\n")
    rows = list(csv.DictReader(io.StringIO(text[1:], newline=""), strict=True))
    assert [row["'=x"].replace("'", "") for row in rows[:-1]] == FORMULAS
    assert [row["n"] for row in rows] == ["-12.5"] * len(FORMULAS) + [""] and rows[-1]["key"] == 'Müller, "M"'
    for delimiter in ",;\t":
        cells = [cell for row in csv.reader(io.StringIO(text, newline=""), delimiter=delimiter) for cell in row]
        assert {cell for cell in cells if cell.lstrip().startswith(tuple("=+-@"))} <= {"-12.5"}, delimiter
    assert "--columns requires --csv" in shop.ottla("consume", "sheet", "--columns", "n", code=2).err
