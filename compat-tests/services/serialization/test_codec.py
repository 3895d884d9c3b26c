"""What Confluent's serializers write, Ottla prints as the same values, and the reverse."""

import json
import random
import uuid
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any

import pytest
from confluent_kafka.schema_registry import header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from shop import PAYMENT, Shop, of_value, order_events, record

from harness.seed import SEED

TYPED = {"id": str(uuid.UUID(int=7)), "amount": "12.50", "day": "2026-02-05", "at": "2026-02-05T20:14:00.5+01:00"}


def payments(count: int) -> list[dict[str, Any]]:
    chance = random.Random(SEED)
    return [{"id": uuid.UUID(int=chance.getrandbits(128)),
             "amount": Decimal(chance.randint(-10 ** (digits := chance.randint(1, 17)), 10 ** digits)).scaleb(-2),
             "day": date.fromordinal(chance.randint(1, date.max.toordinal())),
             "at": datetime(1970, 1, 1, tzinfo=UTC) + timedelta(microseconds=chance.randint(-10 ** 15, 10 ** 16)),
             "email": chance.choice([None, "zoë@example.com"]), "currency": "EUR"} for _ in range(count)]


def test_avro_both_ways(shop: Shop) -> None:
    values, serialize = payments(300), shop.avro(PAYMENT)
    shop.write("payments", [{"value": serialize(value, of_value("payments"))} for value in values])
    printed = shop.ottla("consume", "payments", "--until", "end", "--decode").out
    read = [json.loads(line, parse_float=Decimal) for line in printed.splitlines()]
    parsers: dict[str, Any] = {"id": uuid.UUID, "day": date.fromisoformat, "at": datetime.fromisoformat}
    assert [{key: parsers.get(key, lambda it: it)(value) for key, value in one.items()} for one in read] == values
    shop.ottla("produce", "typed", "--subject", "payments-value", given=printed + json.dumps(TYPED))
    deserialize = AvroDeserializer(shop.registry)
    *copies, typed = [deserialize(message.value(), of_value("payments")) for message in shop.site.consume("typed")]
    assert copies == values
    assert typed == {"id": uuid.UUID(int=7), "amount": Decimal("12.50"), "day": date(2026, 2, 5), "email": None,
                     "at": datetime(2026, 2, 5, 19, 14, 0, 500_000, UTC), "currency": "EUR"}


@pytest.mark.parametrize(("change", "error"), [
    ({"amount": 12.505}, "at /amount: expected at most 2 decimal places"),
    ({"amount": 1e17}, "at /amount: expected at most 16 digits"),
    ({"amount": "12,50"}, "at /amount: expected a decimal number"),
    ({"day": "2026-02-30"}, "at /day: expected a date"),
    ({"at": "2026-02-05T19:14:00"}, "at /at: expected a timestamp with a time zone"),
    ({"at": "2026-02-05T19:14:00.0000001Z"}, "at most 6 decimal places"),
    ({"id": "7"}, "at /id: expected a UUID"),
    ({"emial": "a@b.c"}, 'unknown field "emial"'),
], ids=lambda value: "".join(value) if isinstance(value, dict) else "")
def test_rejected(shop: Shop, change: dict[str, object], error: str) -> None:
    shop.register("strict-value", PAYMENT)
    said = shop.ottla("produce", "strict", "--encode", given="\n" + json.dumps(TYPED | change), code=1).err
    assert "line 2: " in said and error in said
    assert shop.site.consume("strict") == []


def test_unions_name_a_branch_only_if_several_fit(shop: Shop) -> None:
    shop.register("unions-value", record("Unions", {"name": "n", "type": ["null", "string", "int", "long"]}))
    shop.ottla("produce", "unions", "-e", given='{"n":"a"}\n{"n":{"int":1}}\n{"n":5000000000}\n{"n":{"string":"b"}}\n')
    assert shop.ottla("consume", "unions", "--until", "end", "-d").lines == [
        {"n": "a"}, {"n": {"int": 1}}, {"n": {"long": 5_000_000_000}}, {"n": "b"}]
    said = shop.ottla("produce", "unions", "-e", given='{"n":1}', code=1).err
    assert "at /n: 1 fits several types (int, long)" in said


def test_protobuf_message_types(shop: Shop) -> None:
    placed, cancelled = order_events()
    value = ProtobufSerializer(cancelled, shop.registry)(cancelled(order_id=2 ** 63 - 1), of_value("events"))
    shop.write("events", [{"value": value}])
    (line,) = shop.ottla("consume", "events", "--until", "end", "--decode", "--json").lines
    assert (line["value"], line["value_message"]) == ({"order_id": 2 ** 63 - 1}, "shop.OrderCancelled")
    said = shop.ottla("produce", "events", "--encode", given='{"order_id":1}', code=1).err
    assert "--message" in said and "shop.OrderPlaced, shop.OrderCancelled" in said
    said = shop.ottla("produce", "events", "--message", "OrderPlaced", given='{"order_id":"x"}', code=1).err
    assert "at /order_id: " in said
    shop.ottla("produce", "events", "--message", "OrderCancelled", given=json.dumps(line["value"]))
    shop.ottla("produce", "events", "--message", "shop.OrderPlaced", given='{"orderId":7}')
    _, again, other = shop.site.consume("events")
    assert again.value() == value
    assert ProtobufDeserializer(placed)(other.value(), of_value("events")) == placed(order_id=7)


def test_json_schema(shop: Shop) -> None:
    schema = json.dumps({"title": "Note", "type": "object", "properties": {"n": {"type": "integer"}}})
    shop.write("notes", [{"value": JSONSerializer(schema, shop.registry)({"n": 2 ** 70}, of_value("notes"))}])
    assert shop.ottla("consume", "notes", "--until", "end", "--decode").lines == [{"n": 2 ** 70}]
    assert "/n" in shop.ottla("produce", "notes", "--encode", given='{"n":"1"}', code=1).err
    shop.ottla("produce", "notes", "--encode", given='{"n": 1}')
    assert JSONDeserializer(schema)(shop.site.consume("notes")[1].value(), of_value("notes")) == {"n": 1}


def test_a_decoded_copy_has_the_same_bytes(shop: Shop) -> None:
    """Also with a schema ID in a header, a second message type, a tombstone, and data that cannot be deserialized."""
    for topic in ("mixed", "mixed-copy"):
        shop.create(topic, 3)
    headers: list[Any] = []
    _, cancelled = order_events()
    first, second = payments(2)
    framed = shop.avro(PAYMENT)(first, of_value("mixed"))
    in_header = shop.avro(PAYMENT, **{"schema.id.serializer": header_schema_id_serializer})
    bare = in_header(second, of_value("mixed", headers))
    event = ProtobufSerializer(cancelled, shop.registry)(cancelled(order_id=1), of_value("mixed-events"))
    values = [framed, event, framed[:-3], b"\0\0\x10\0\0unknown", None]
    shop.write("mixed", [*({"key": f"k{at}", "value": it} for at, it in enumerate(values)),
                         {"value": bare, "headers": headers}])
    printed = shop.ottla("consume", "mixed", "--until", "end", "--decode", "--json")
    assert sum("value_error" in line for line in printed.lines) == printed.err.count("cannot deserialize") == 2
    said = shop.ottla("produce", "refused", "--json", "--ignore-partitions", given=printed.out, code=1).err
    assert "add --encode" in said
    shop.ottla("produce", "mixed-copy", "--json", "--encode", given=printed.out)
    original, copy = ([(it.partition(), it.key(), it.value(), it.headers()) for it in shop.site.consume(topic)]
                      for topic in ("mixed", "mixed-copy"))
    assert copy == original


def test_an_unavailable_registry_is_an_error(shop: Shop) -> None:
    shop.write("unread", [{"value": shop.avro(PAYMENT)(payments(1)[0], of_value("unread"))}])
    wrong = ["--registry-url", shop.site.url("rest")]
    for flags in (["--decode"], ["--where", "amount != 0"]):
        assert "schema registry" in shop.ottla("consume", "unread", "--until", "end", *flags, *wrong, code=1).err


@pytest.mark.parametrize(("tool", "schema", "line"), [
    ("avro", record("Line", {"name": "note", "type": ["null", "string"]}), '{"note":{"string":"a"}}'),
    ("protobuf", 'syntax = "proto3"; message Line { int64 line_no = 1; }', '{"lineNo":"7"}'),
    ("json-schema", '{"type":"object"}', '{"note":"a"}'),
], ids=["avro", "protobuf", "json"])
def test_confluent_console_tools(shop: Shop, tool: str, schema: str, line: str) -> None:
    common = ["--bootstrap-server", shop.site.bootstrap, "--topic", tool, "--property",
              f"schema.registry.url={shop.site.url('registry')}"]
    keys = ["--property", "parse.key=true", "--property", "key.separator=|", "--property",
            "key.serializer=org.apache.kafka.common.serialization.StringSerializer"]
    shop.ottla(f"kafka-{tool}-console-producer", *common, *keys, "--property", f"value.schema={schema}",
               given=f"k|{line}")
    schema_id = shop.site.registry().get(f"/subjects/{tool}-value/versions/1").ok()["id"]
    read = [f"kafka-{tool}-console-consumer", *common, "--from-beginning", "--max-messages", 1]
    assert shop.ottla(*read, "--property", "print.schema.ids=true").out == f"{line}\t{schema_id}\n"
    assert "Unknown magic byte" in shop.ottla(*read, "--property", "print.key=true", code=1).err
    as_text = "key.deserializer=org.apache.kafka.common.serialization.StringDeserializer"
    assert shop.ottla(*read, "--property", "print.key=true", "--property", as_text).out == f"k\t{line}\n"


def test_confluent_console_properties(shop: Shop) -> None:
    def tool(name: str, topic: str, *properties: str, given: str = "", code: int = 0) -> Any:
        words = [word for it in (f"schema.registry.url={shop.site.url('registry')}", *properties)
                 for word in ("--property", it)]
        ending = ["--from-beginning", "--max-messages", 1] if name == "consumer" else []
        return shop.ottla(f"kafka-protobuf-console-{name}", "--bootstrap-server", shop.site.bootstrap, "--topic", topic,
                          *words, *ending, given=given, code=code)

    schema = 'value.schema=syntax = "proto3"; message A { string id = 1; } message B { string id = 1; }'
    tool("producer", "second", schema, "value.schema.full.name=B", given='{"id":"1"}')
    (line,) = shop.ottla("consume", "second", "--until", "end", "--decode", "--json").lines
    assert line["value_message"] == "B"
    number = line["value_schema_id"]
    assert tool("consumer", "second", "print.key=true", "print.schema.ids=true",
                "value.deserializer=any").out == f'null\tnull\t{{"id":"1"}}\t{number}\n'
    tool("producer", "by-id", f"value.schema.id={number}", given='{"id":"1"}')
    assert shop.site.registry().get("/subjects/by-id-value/versions/1").ok()["id"] == number
    for unsupported in ("value.subject.name.strategy=io.confluent.RecordNameStrategy", "value.rule.set={}"):
        assert "is not supported" in tool("producer", "never", schema, unsupported, given="{}", code=1).err
    assert "never-value" not in shop.site.registry().get("/subjects").ok()


def test_a_field_that_must_be_encrypted_is_not_stored_in_clear_text(shop: Shop) -> None:
    rule = {"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]}
    schema = record("Person", {"name": "ssn", "type": "string", "confluent:tags": ["PII"]})
    shop.site.registry().post("/subjects/people-value/versions",
                              {"schema": schema, "ruleSet": {"domainRules": [rule]}}).ok()
    assert 'rule "hide"' in shop.ottla("produce", "people", "--encode", given='{"ssn":"1"}', code=1).err
    assert shop.site.consume("people") == []


def test_json_keys_are_found_in_any_spelling(shop: Shop) -> None:
    shop.create("spelled", 3)
    prefix = b"\0" + shop.register("spelled-key", '{"type":"object"}', "JSON").to_bytes(4, "big")
    shop.write("spelled", [{"key": prefix + key, "value": key} for key in (b'{"id": 7, "tenant": "a"}', b'{"id": 8}')])
    typed = '{"tenant":"a","id":7}'
    assert shop.ottla("get", "spelled", typed).out == '{"id": 7, "tenant": "a"}\n'
    shop.ottla("erase", "--topic", "spelled", "--key", typed, "--yes")
    assert shop.ottla("consume", "spelled", "--until", "end").out == '{"id": 8}\n'


def test_a_key_is_found_under_a_version_that_lacks_a_field(shop: Shop) -> None:
    shop.create("evolved")
    name, region = {"name": "id", "type": "string"}, {"name": "r", "type": "int", "default": 0}
    first, second = (b"\0" + shop.register("evolved-key", record("Key", *fields)).to_bytes(4, "big")
                     for fields in ([name], [name, region]))
    shop.write("evolved", [{"key": key, "value": value} for key, value in (
        (second + b"\x0aalice\0", b"new"), (first + b"\x0aalice", b"old"), (second + b"\x0aalice\2", b"other"))])
    assert shop.ottla("get", "evolved", '{"id":"alice","r":0}').out == "old\n"
    shop.ottla("erase", "--topic", "evolved", "--key", '{"id":"alice","r":0}', "--yes")
    assert shop.ottla("consume", "evolved", "--until", "end").out == "other\n"


def test_a_copied_key_of_eight_bytes_is_erased(shop: Shop) -> None:
    shop.create("copied")
    prefix = b"\0" + shop.register("original-key", '"long"').to_bytes(4, "big")
    shop.write("copied", [{"key": prefix + b"\xc2\x9a\x0c", "value": b"erased"},
                          {"key": prefix + b"\xc4\x9a\x0c", "value": b"kept"}])
    shop.ottla("erase", "--topic", "copied", "--key", "100001", "--yes")
    assert shop.ottla("consume", "copied", "--until", "end").out == "kept\n"
