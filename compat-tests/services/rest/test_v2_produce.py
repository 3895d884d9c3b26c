"""Version 2: metadata, producing, and each format both ways beside Confluent's serializers."""

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from v2_common import PLAIN, Body, Instance, b64, create, kind, same, send

from harness.report import Report
from harness.web import Site

AVRO = json.dumps({"type": "record", "name": "User", "fields": [
    {"name": "name", "type": "string"}, {"name": "age", "type": ["null", "long"], "default": None}]})
JSON_SCHEMA = json.dumps({"title": "User", "type": "object", "required": ["name"],
                          "properties": {"name": {"type": "string"}, "age": {"type": "integer"}}})
PROTO = 'syntax = "proto3"; message User { string name = 1; int64 age = 2; }'


def user_message() -> Any:
    """The class of the message in PROTO."""
    file = descriptor_pb2.FileDescriptorProto(name="user.proto", syntax="proto3")
    message = file.message_type.add(name="User")
    message.field.add(name="name", number=1, type="TYPE_STRING", label="LABEL_OPTIONAL")
    message.field.add(name="age", number=2, type="TYPE_INT64", label="LABEL_OPTIONAL")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("User"))


def test_metadata(work: Path) -> None:
    """Brokers, topics, partitions and their ends."""
    with Site(work) as site:
        web = site.rest()
        create(site, "t", 2, retention_ms="12345")
        send(web, "t/partitions/1", [{"value": 1}, {"value": 2}]).ok()
        same((web.get("/").ok(), web.get("/brokers").ok()), ({}, {"brokers": [1]}))
        same([name for name in web.get("/topics").ok() if name != "_schemas"], ["t"])
        same(web.get("/topics").headers["Content-Type"], PLAIN)
        second = {"partition": 1, "leader": 1, "replicas": [{"broker": 1, "leader": True, "in_sync": True}]}
        topic = web.get("/topics/t").ok()
        same((topic["name"], topic["configs"]["retention.ms"], topic["partitions"][1]), ("t", "12345", second))
        same(web.get("/topics/t/partitions").ok(), topic["partitions"])
        same(web.get("/topics/t/partitions/1").ok(), second)
        same(web.get("/topics/t/partitions/1/offsets").ok(), {"beginning_offset": 0, "end_offset": 2})
        for path, code in {"/topics/u": 40403, "/topics/t/partitions/2": 40402, "/topics/t/partitions/x": 40402,
                           "/topics/t/partitions/-1/offsets": 40402, "/topics/a%20b": 40002, "/nothing": 404}.items():
            web.get(path).refused(code)
        web.delete("/topics/t").refused(405)
        web.get("/topics", headers={"Accept": "text/html"}).refused(406)


def test_plain_formats(work: Path) -> None:
    """Binary and JSON, to and from librdkafka, with every codec."""
    with Site(work) as site:
        web, data = site.rest(), bytes(range(256))
        answer = send(web, "b", [{"key": b64(b"k"), "value": b64(data)}, {"key": "aw", "value": None}], "binary").ok()
        offsets = [{"partition": 0, "offset": offset, "error_code": None, "error": None} for offset in (0, 1)]
        same(answer, {"offsets": offsets, "key_schema_id": None, "value_schema_id": None})
        same([(one.key(), one.value()) for one in site.consume("b")], [(b"k", data), (b"k", None)])
        codecs = ("none", "gzip", "snappy", "lz4", "zstd")
        for codec in codecs:
            site.produce("b", [{"value": codec.encode() * 1000}] * 3, compression_type=codec, linger_ms=50)
        found = Instance(web, "g", "binary").subscribe("b").read(17)
        same(found[0], {"topic": "b", "key": b64(b"k"), "value": b64(data), "partition": 0, "offset": 0})
        same([one["value"] for one in found[1:]], [None, *(b64(it.encode() * 1000) for it in codecs for _ in "123")])

        text = '{"z":1.10,"a":[12345678901234567890123,"ü\\n"]}'
        spaced = b'\xef\xbb\xbf{"records": [{"key": "k", "value": %s}]}' % text.replace(":", " : ").encode()
        web.post("/topics/j", spaced, kind=kind("json") + "; charset=utf-8").ok()
        same([(one.key(), one.value()) for one in site.consume("j")], [(b'"k"', text.encode())])
        site.produce("j", [{"value": b" [1, true] "}])
        same(Instance(web, "h").subscribe("j").values(2), [json.loads(text), [1, True]])


def test_schema_formats(work: Path) -> None:
    """Each format with a schema: through the proxy, from it to a deserializer, and from a serializer to it."""
    with Site(work) as site:
        web, registry = site.rest(), SchemaRegistryClient({"url": site.url("registry")})
        user, message = {"name": "Zoë", "age": 7}, user_message()
        formats: list[tuple[str, str, Body, Any, Any, Any]] = [
            ("avro", AVRO, {"name": "Zoë", "age": {"long": 7}}, user, AvroDeserializer(registry),
             lambda conf: AvroSerializer(registry, AVRO, conf=conf)),
            ("jsonschema", JSON_SCHEMA, user, user, JSONDeserializer(None, schema_registry_client=registry),
             lambda conf: JSONSerializer(JSON_SCHEMA, registry, conf=conf)),
            ("protobuf", PROTO, {"name": "Zoë", "age": "7"}, message(**user), ProtobufDeserializer(message),
             lambda conf: ProtobufSerializer(message, registry, conf)),
        ]
        for form, schema, shown, native, deserializer, serializer in formats:
            both = [{"key": shown, "value": shown}]
            first = send(web, form, both, form, key_schema=schema, value_schema=schema).ok()
            same(site.registry().get(f"/subjects/{form}-value/versions/1").ok()["id"], first["value_schema_id"])
            second = send(web, form, [{"value": shown}], form, value_schema_id=first["value_schema_id"]).ok()
            same((second["key_schema_id"], second["value_schema_id"]), (None, first["value_schema_id"]))
            send(web, form, [{"key": shown}], form, key_schema_id=str(first["key_schema_id"])).ok()
            context = SerializationContext(form, MessageField.VALUE)
            same([deserializer(one.value(), context) for one in site.consume(form)], [native, native, None])
            site.produce(form, [{"value": serializer({})(native, context)}])
            context = SerializationContext(form, MessageField.VALUE, [])
            bare = serializer({"schema.id.serializer": header_schema_id_serializer})(native, context)
            site.produce(form, [{"value": bare, "headers": context.headers}])
            found = Instance(web, form, form).subscribe(form).read(5)
            same([(one["key"], one["value"]) for one in found],
                 [(shown, shown), (None, shown), (shown, None), (None, shown), (None, shown)])
            wrong = [{"value": shown}, {"value": {"name": "x", "age": "old"}}]
            send(web, form, wrong, form, value_schema=schema).refused(400, "records[1].value")
            same(len(site.consume(form)), 5)
        Instance(web, "other", "avro").subscribe("protobuf").refusal().refused(40801, "PROTOBUF")


def test_bad_records(work: Path) -> None:
    """What is wrong with a body is named, and nothing of it is stored."""
    with Site(work, settings={"auto.create.topics.enable": "false"}) as site:
        web, one = site.rest(), [{"value": 1}]
        create(site, "t")
        known = send(web, "t", one, "avro", value_schema='"int"').ok()["value_schema_id"]
        table: list[tuple[str, object, int, str]] = [
            ("json", b"", 422, "records"), ("json", b'{"records": [', 400, "line 1"), ("json", b"\xff", 400, "UTF-8"),
            ("json", b"[" * 5000, 400, "levels"), ("json", [], 422, "object"),
            ("json", {"records": []}, 422, "records"), ("json", {"records": 1}, 400, "records"),
            ("json", {"records": [None]}, 422, "records[0]"), ("json", {"records": one, "more": 1}, 422, "more"),
            ("json", {"records": [{}, {"headers": []}]}, 422, "records[1].headers"),
            ("json", {"records": [{"partition": 2**31}]}, 422, "records[0].partition"),
            ("json", {"records": [{}] * 100_001}, 413, "records"),
            ("binary", {"records": [{"key": "?"}]}, 400, "records[0].key"), ("binary", {"records": one}, 400, "value"),
            ("avro", {"records": [{"key": 1}]}, 42201, "key"), ("avro", {"records": one}, 42202, "value"),
            ("avro", {"records": one, "value_schema": "{"}, 42205, "value_schema"),
            ("avro", {"records": one, "value_schema": {"type": "int"}}, 422, "value_schema"),
            ("avro", {"records": one, "value_schema": '"string"'}, 42207, "value_schema"),
            ("avro", {"records": one, "value_schema_id": 999}, 42207, "value_schema_id"),
            ("avro", {"records": [{}], "value_schema_id": known}, 400, "null"),
            ("protobuf", {"records": one, "value_schema_id": known}, 42207, "AVRO"),
            ("xml", {"records": one}, 415, kind("json")),
        ]
        for form, body, code, word in table:
            web.post("/topics/t", body, kind=kind(form)).refused(code, word)
        send(web, "t/partitions/1", one).refused(40402)
        send(web, "a%20b", one).refused(40002)
        send(web, "unknown", one).refused(40401, "unknown")
        same(len(site.consume("t")), 1)


def test_outcomes(work: Path) -> None:
    """Keys go where Java puts them; a record that the broker refuses fails alone; the others keep their order."""
    with Site(work) as site:
        web = site.rest()
        create(site, "t", 7, max_message_bytes="5000", cleanup_policy="compact")
        keys = [f"key-{number}".encode() for number in range(300)]
        records: list[Body] = [{"key": b64(key), "value": b64(b"v" * 500)} for key in keys]
        records[10]["value"], records[150]["key"], records[299]["partition"] = b64(b"v" * 6000), None, 7
        offsets = send(web, "t", records, "binary").ok()["offsets"]
        failed = {place: (one["error_code"], one["offset"]) for place, one in enumerate(offsets) if one["error"]}
        same(failed, dict.fromkeys((10, 150, 299), (50002, None)))
        assert "TOO_LARGE" in offsets[10]["error"] and "key" in offsets[150]["error"], offsets
        told = {key: (one["partition"], one["offset"]) for key, one in zip(keys, offsets) if not one["error"]}
        same(sorted((one.key(), (one.partition(), one.offset())) for one in site.consume("t", 7)), sorted(told.items()))
        for partition in range(7):
            in_order = [offset for its, offset in told.values() if its == partition]
            same(in_order, list(range(len(in_order))))
        by_java = site.produce("t", [{"key": key, "value": b""} for key in told], partitioner="murmur2")
        same({one.key(): one.partition() for one in by_java}, {key: place[0] for key, place in told.items()})
        create(site, "spread", 3)
        same({send(web, "spread", [{}]).ok()["offsets"][0]["partition"] for _ in range(3)}, {0, 1, 2})


@pytest.mark.full
def test_produce_rate(work: Path, report: Report) -> None:
    """Records of 1 KiB a second: four connections, 500 records in a request, for five seconds in each format."""
    with Site(work, settings={"num.partitions": "6"}) as site:
        text = "x" * 1024
        for form, value, more in (("binary", b64(text.encode()), {}), ("json", {"name": text}, {}),
                                  ("avro", {"name": text, "age": None}, {"value_schema": AVRO})):
            body = json.dumps({"records": [{"value": value}] * 500, **more}).encode()
            send(site.rest(), form, [{}]).ok()
            began, cpu_s = time.monotonic(), site.node().cpu_s()

            def load(_: int) -> int:
                web, count = site.rest(), 0
                while time.monotonic() < began + 5:
                    answer = web.post(f"/topics/{form}", body, kind=kind(form))
                    same((answer.status, answer.body.count(b'"error":null')), (200, 500))
                    count += 500
                return count

            with ThreadPoolExecutor(4) as pool:
                total = sum(pool.map(load, range(4)))
            report.figure(f"produce_{form}", round(total / (time.monotonic() - began)), "records/s")
            report.figure(f"produce_{form}_cpu", round((site.node().cpu_s() - cpu_s) / total * 1e6, 1), "us/record")
            site.admin().delete_topics([form])[form].result()
