"""Producing through API v3: every type and way to name a schema, streams over a raw connection, and batches."""

import base64
import json
import select
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness.report import Report
from harness.web import Site
from v3_api import Api, Stream, same, stored, text

AVRO = {"type": "record", "name": "Point", "namespace": "geo", "fields": [{"name": "x", "type": "int"}]}
LATER = {**AVRO, "fields": [{"name": "x", "type": "int"}, {"name": "y", "type": "int", "default": 0}]}
JSON_SCHEMA = {"title": "Named", "type": "object", "properties": {"x": {"type": "integer"}}}
PROTO = 'syntax = "proto3"; package geo; message Spot { int32 x = 1; }'
REQUEST_BYTES_MAX = 4 << 20


def test_v3_produce(work: Path, report: Report) -> None:
    """All on one node."""
    with Site(work, settings={"ottla.http.request.bytes.max": str(REQUEST_BYTES_MAX)}) as site:
        api = Api(site.rest())
        for check in (types, schemas, bad_records, whole_stream, open_stream, broken_stream, unread_stream, batches):
            with report.check(f"v3_{check.__name__}"):
                api.create(check.__name__, 2)
                check(site, api, check.__name__)
        with report.check("v3_fast_stream"):
            report.figure("v3_stream", fast_stream(api), "records/s")


def framed(schema_id: int, payload: bytes) -> bytes:
    return struct.pack(">bi", 0, schema_id) + payload


def types(site: Site, api: Api, topic: str) -> None:
    first = {"partition_id": 0, "timestamp": "2026-02-05T20:14:42.5+01:00", "key": {"type": "BINARY", "data": "AP8="},
             "value": {"type": "JSON", "data": {"b": [1.5, None], "a": "ä"}},
             "headers": [{"name": "h", "value": "eA=="}, {"name": "é"}, {"name": "h", "value": ""}]}
    nulls = {"partition_id": "0", "key": {"type": "STRING", "data": None}, "value": None}
    answers = api.produce(topic, first, text("ü", partition_id=0), nulls)
    where = {"error_code": 200, "cluster_id": api.id, "topic_name": topic, "partition_id": 0}
    same(answers, [
        {**where, "offset": 0, "timestamp": "2026-02-05T19:14:42.500Z", "key": {"type": "BINARY", "size": 2},
         "value": {"type": "JSON", "size": 25}},
        {**where, "offset": 1, "timestamp": answers[1]["timestamp"], "value": {"type": "STRING", "size": 2}},
        {**where, "offset": 2, "timestamp": answers[2]["timestamp"], "key": {"type": "STRING", "size": -1}}])
    records = stored(site, topic, 3)
    same([(one.key(), one.value()) for one in records],
         [(b"\0\xff", '{"b":[1.5,null],"a":"ä"}'.encode()), (None, "ü".encode()), (None, None)])
    same((records[0].timestamp()[1], records[0].headers()), (1770318882500, [("h", b"x"), ("é", None), ("h", b"")]))
    assert abs(records[1].timestamp()[1] / 1000 - time.time()) < 600


def schemas(site: Site, api: Api, topic: str) -> None:
    expected = []

    def check(part: dict[str, Any], kind: str, subject: str, version: int, payload: bytes) -> int:
        (answer,) = api.produce(topic, {"partition_id": 0, "value": {"data": {"x": 1}, **part}})
        assert answer["error_code"] == 200, answer
        schema_id = site.registry().get(f"/subjects/{subject}/versions/{version}").ok()["id"]
        same(answer["value"], {"type": kind, "subject": subject, "schema_id": schema_id, "schema_version": version,
                               "size": 5 + len(payload)})
        expected.append(framed(schema_id, payload))
        return schema_id

    own, avro = f"{topic}-value", {"type": "AVRO", "schema": json.dumps(AVRO)}
    by_record, by_both = {"subject_name_strategy": "RECORD_NAME"}, {"subject_name_strategy": "TOPIC_RECORD_NAME"}
    first = check(avro, "AVRO", own, 1, b"\2")
    check({**avro, "schema": json.dumps(LATER), "data": {"x": 1, "y": 2}}, "AVRO", own, 2, b"\2\4")
    check({"data": {"x": 1, "y": 3}}, "AVRO", own, 2, b"\2\6")
    check({"schema_version": 1, "subject_name_strategy": "TOPIC_NAME"}, "AVRO", own, 1, b"\2")
    check({"schema_id": first}, "AVRO", own, 1, b"\2")
    check({**avro, **by_record}, "AVRO", "geo.Point", 1, b"\2")
    check({"schema_id": first, **by_record}, "AVRO", "geo.Point", 1, b"\2")
    check({"type": "JSONSCHEMA", "schema": json.dumps(JSON_SCHEMA), "subject": "j"}, "JSONSCHEMA", "j", 1, b'{"x":1}')
    check({"subject": "j"}, "JSONSCHEMA", "j", 1, b'{"x":1}')
    check({"type": "PROTOBUF", "schema": PROTO, **by_both}, "PROTOBUF", f"{topic}-geo.Spot", 1, b"\0\x08\1")
    same([record.value() for record in stored(site, topic, len(expected))], expected)
    (answer,) = api.produce(topic, {"key": {"type": "AVRO", "schema": '"string"', "data": "k"}})
    same((answer["key"]["subject"], answer["key"]["size"]), (f"{topic}-key", 7))
    (answer,) = api.produce(topic, {"value": {"type": "AVRO", "schema": '["null", "string"]', "subject": "maybe"}})
    same(answer["value"]["size"], -1)
    refusals(api, topic, [
        ({"value": {**avro, "data": {"x": "one"}}}, 400, "value.data"),
        ({"value": {**avro, "data": None}}, 400, "value.data"),
        ({"value": {"subject": "j", "data": {"x": "one"}}}, 400, "value.data"),
        ({"value": {**avro, "schema": "{"}}, 422, "Error: 42205 : "),
        ({"value": {**avro, "schema": '"int"', "data": 1}}, 422, "incompatible"),
        ({"value": {"schema_id": 999}}, 422, "Error: 42207 : "),
        ({"value": {"schema_id": first, "subject": "j"}}, 422, "Error: 42207 : "),
        ({"value": {"schema_version": 9}}, 400, "schema_version"),
        ({"value": {"subject": "none"}}, 422, "none"),
        ({"value": by_record}, 400, "subject_name_strategy"),
    ])


def refusals(api: Api, topic: str, rows: list[tuple[dict[str, Any], int, str]]) -> None:
    """Each bad record gets its own error, and the good ones between them are stored one after the other."""
    answers = api.produce(topic, *[one for record, _, _ in rows for one in (record, text("good", partition_id=1))])
    same(len(answers), 2 * len(rows))
    for (record, code, word), answer in zip(rows, answers[::2]):
        assert set(answer) == {"error_code", "message"}, (str(record)[:200], answer)
        assert answer["error_code"] == code and word in answer["message"], (str(record)[:200], answer)
    same([answer["offset"] - answers[1]["offset"] for answer in answers[1::2]], list(range(len(rows))))


def bad_records(site: Site, api: Api, topic: str) -> None:
    refusals(api, topic, [
        ({"records": []}, 400, "Unrecognized field: records"),
        ({"partition_id": "one"}, 400, "partition_id"),
        ({"partition_id": -1}, 40402, "-1"),
        ({"partition_id": 2}, 40402, "2"),
        ({"timestamp": "yesterday"}, 400, "timestamp"),
        ({"headers": {}}, 400, "headers"),
        ({"headers": [{"name": "a", "value": "?"}]}, 400, "headers[0].value"),
        ({"key": "k"}, 400, "key"),
        ({"key": {"type": "XML"}}, 400, "key.type"),
        ({"key": {"type": "BINARY", "data": 1}}, 400, "key.data"),
        ({"key": {"type": "STRING", "data": 1}}, 400, "key.data"),
        ({"key": {"type": "JSON", "schema_id": 1}}, 400, "key.schema_id"),
        ({"key": {"type": "AVRO"}}, 400, "key.type"),
        ({"key": {"schema": '"int"'}}, 400, "key.schema"),
        ({"key": {"schema_id": 1, "schema_version": 1}}, 400, "key.schema_id"),
        ({"key": {"subject": "s", "subject_name_strategy": "TOPIC_NAME"}}, 400, "key.subject"),
        (text("x" * (2 << 20), partition_id=1), 413, ""),
    ])
    path = f"/topics/{topic}/records"
    api.call("POST", path, b"").refused(422, "empty")
    api.call("POST", path, text("x"), kind="text/plain").refused(415)
    api.call("POST", "/topics/a%20b/records", text("x")).refused(40002, "name")
    same(api.produce("__consumer_offsets", text("x"))[0]["error_code"], 40002)


def whole_stream(site: Site, api: Api, topic: str) -> None:
    """A client that reads no answer before it has sent everything, as nginx, gets them all."""
    answer = api.call("POST", f"/topics/{topic}/records", json.dumps(text("a" * 200)).encode() * 50_000)
    same((answer.status, answer.body.count(b'"error_code":200')), (200, 50_000))


def open_stream(site: Site, api: Api, topic: str) -> None:
    """The status comes before the first record, and each answer before the next record."""
    record = json.dumps(text('}"{\\', partition_id=0)).encode()
    for first, expect in ((0, False), (3, True)):
        with Stream(api, topic, expect) as stream:
            stream.send(record)
            same(stream.answer()["offset"], first)
            stream.send(b'\r\n{"key": 1}' + record[:9])
            same(stream.answer()["error_code"], 400)
            for byte in record[9:]:
                stream.send(bytes([byte]))
            same(stream.answer()["offset"], first + 1)
            stream.send(record + b"\n")
            stream.send(b"")
            same((stream.answer()["offset"], stream.answer()), (first + 2, None))


def broken_stream(site: Site, api: Api, topic: str) -> None:
    """What came before broken JSON is stored, and nothing after it. The end does not wait for the sender."""
    good = json.dumps(text("x", partition_id=0)).encode()
    endless = b'{"key": "' + b"x" * (REQUEST_BYTES_MAX + (1 << 20))
    rows = [b'{"key": nul}', b'{"key": "open}\n', b'{"key": null ', b",", b"[", b'{"\xff": 1}', endless]
    for offset, broken in enumerate(rows):
        with Stream(api, topic) as stream:
            stream.send(good + broken + good)
            same((stream.answer()["offset"], stream.answer()["error_code"], stream.answer()), (offset, 400, None))
    with Stream(api, topic) as stream:
        stream.send(good[:-1])
        stream.send(b"")
        same((stream.answer()["error_code"], stream.answer()), (400, None))
    same(api.get(f"/topics/{topic}/partitions/0/offset")["latest_offset"], len(rows))


def unread_stream(site: Site, api: Api, topic: str) -> None:
    """A client that takes no answers is not read from any more."""
    records = json.dumps({"x" * 1000: 1}).encode() * 16
    pieces, sent = b"%x\r\n%s\r\n" % (len(records), records), 0
    with Stream(api, topic) as stream:
        stream.socket.setblocking(False)
        while select.select([], [stream.socket], [], 2)[1]:
            sent += stream.socket.send(pieces[sent % len(pieces):])
            assert sent < 100 << 20, "the proxy reads on"


def batches(site: Site, api: Api, topic: str) -> None:
    path = f"/topics/{topic}/records:batch"
    entries = [text("x", id="a", partition_id=1, timestamp=1), {"id": "b", "key": {"type": "BINARY", "data": 1}},
               {"id": "c-_9", "partition_id": 1, "timestamp": 2}]
    where = {"cluster_id": api.id, "topic_name": topic, "partition_id": 1}
    same(api.call("POST", path, {"entries": entries}).ok(207), {
        "successes": [
            {"id": "a", **where, "offset": 0, "timestamp": "1970-01-01T00:00:01Z",
             "value": {"type": "STRING", "size": 1}},
            {"id": "c-_9", **where, "offset": 1, "timestamp": "1970-01-01T00:00:02Z"}],
        "failures": [{"id": "b", "error_code": 400, "message": "Bad Request: key.data is not a base64 string."}]})
    for body, code, word in [
        (b"", 42208, "empty"),
        ({"records": []}, 422, "Unrecognized field: records"),
        ({}, 400, "entries"),
        ({"entries": []}, 42208, "Empty"),
        ({"entries": [{"id": "a"}] * 2}, 42208, "distinct"),
        ({"entries": [{"id": str(number)} for number in range(10_001)]}, 42208, "Too many"),
        ({"entries": [{"id": "a"}, {"id": 1}]}, 42208, "entries[1].id"),
        ({"entries": [{"id": "a b"}]}, 42208, "entries[0].id"),
        ({"entries": [{"id": "a"}, {"id": "b", "key": {"type": "XML"}}]}, 400, "entries[1].key.type"),
    ]:
        api.call("POST", path, body).refused(code, word)
    same([api.get(f"/topics/{topic}/partitions/{n}/offset")["latest_offset"] for n in (0, 1)], [0, 2])


def fast_stream(api: Api, count: int = 20_000) -> int:
    """Records of 1 KiB, each in a chunk of its own, are answered in order. Returns how many in a second."""
    api.create("fast")
    record = json.dumps({"value": {"type": "BINARY", "data": base64.b64encode(bytes(1024)).decode()}}).encode()

    def send() -> None:
        for piece in [record] * count + [b""]:
            stream.send(piece)

    began = time.monotonic()
    with ThreadPoolExecutor(1) as pool, Stream(api, "fast") as stream:
        sent = pool.submit(send)
        answers = list(iter(stream.answer, None))
        sent.result()
    rate = count / (time.monotonic() - began)
    assert [answer["offset"] for answer in answers] == list(range(count))
    # The records that are stored together have one timestamp.
    windows = len({answer["timestamp"] for answer in answers})
    assert windows < count / 10, f"{windows} batches"
    return round(rate)
