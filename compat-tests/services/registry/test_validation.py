"""The broker refuses records whose schema is not registered for their topic."""

import uuid
from pathlib import Path

from common import Body, Registry, avro, check_each, consume, guid, json_schema, produce, proto, restart, same
from confluent_kafka import KafkaError, KafkaException

from harness import load
from harness.report import Report

A, B = avro("a", name="shop.Order"), avro("b", name="shop.Other")
CONFLUENT = "io.confluent.kafka.serializers.subject."
ON = {"confluent.value.schema.validation": "true"}


def framed(schema_id: int, rest: bytes = b"\0") -> bytes:
    """A key or value that names its schema."""
    return b"\0" + schema_id.to_bytes(4) + rest


def judge(web: Registry, topic: str, good: list[Body], bad: list[Body]) -> None:
    """Sends each record in a batch of its own. Only the good ones may arrive."""
    errors = produce(web.site, topic, good + bad, {"batch.num.messages": 1, "max.in.flight": 1})
    same((topic, [error and error.code() for error in errors]),
         (topic, [None] * len(good) + [KafkaError.INVALID_RECORD] * len(bad)))


def names_and_strategies(web: Registry) -> None:
    other = web.add("elsewhere", B)
    for vendor, switch, prefix in (("confluent", "schema.validation", CONFLUENT),
                                   ("redpanda", "schema.id.validation", "")):
        for side, opposite in (("key", "value"), ("value", "key")):
            for strategy in ("", "TopicName", "RecordName", "TopicRecordName"):
                topic = f"{vendor}-{side}-{strategy}"
                settings = {f"{vendor}.{side}.{switch}": "true"}
                if strategy:
                    settings[f"{vendor}.{side}.subject.name.strategy"] = f"{prefix}{strategy}Strategy"
                load.create_topic(web.site.bootstrap, topic, 1, settings)
                subjects = {"TopicName": f"{topic}-{side}", "RecordName": "shop.Order",
                            "TopicRecordName": f"{topic}-shop.Order"}
                ids = {name: web.add(subject, avro("a", f"by{name}", name="shop.Order"))
                       for name, subject in subjects.items()}
                right = ids.pop(strategy or "TopicName")
                judge(web, topic, [{side: framed(right), opposite: b"free"}, {side: None, opposite: b"free"}],
                      [{side: framed(wrong)} for wrong in (*ids.values(), other)])
    try:
        load.create_topic(web.site.bootstrap, "wrong", 1, {"confluent.value.subject.name.strategy": "com.example.Own"})
    except KafkaException as refusal:
        same(refusal.args[0].code(), KafkaError.INVALID_CONFIG)
    else:
        raise AssertionError("an unknown strategy was accepted")


def framing(web: Registry) -> None:
    load.create_topic(web.site.bootstrap, "t", 1, ON)
    judge(web, "t", [], [{"value": framed(1)}])
    known, other = web.offer("t-value", A).ok(), web.offer("elsewhere", B).ok()
    same([web.add(":.x:t-value", avro(*"abc"[:count])) for count in (1, 2, 3)], [1, 2, 3])
    good, bad, unknown = (b"\1" + uuid.UUID(one).bytes for one in (known["guid"], other["guid"], guid("x")))

    def with_headers(*values: bytes, name: str = "__value_schema_id") -> Body:
        return {"value": b"bare", "headers": [(name, value) for value in values]}
    judge(web, "t",
          [{"value": framed(1, b"not Avro")}, {"value": framed(1, b"")}, {"value": good}, with_headers(good),
           with_headers(bad, good), with_headers(framed(1, b""))],
          [*({"value": value} for value in (b"", b"\0\0\0\0", b"plain", b"\2\0\0\0\1", framed(0), framed(3), bad,
                                            framed(2**32 - 1))),
           with_headers(good, bad), with_headers(unknown), with_headers(good[:9]),
           with_headers(good, name="__key_schema_id")])
    web.purge("/subjects/t-value")
    judge(web, "t", [], [{"value": framed(1)}])


def other_formats(web: Registry) -> None:
    strategy = {"confluent.value.subject.name.strategy": f"{CONFLUENT}RecordNameStrategy"}
    load.create_topic(web.site.bootstrap, "t", 1, ON | strategy)
    titled = web.add("shop.Titled", json_schema({"title": "shop.Titled", "type": "object"}))
    file = web.add("shop.Second.Inner", proto("package shop; message First {} message Second { message Inner {} }"))
    many = b"\xfe\xff\xff\xff\x0f"
    judge(web, "t", [{"value": framed(titled, b"{}")}, {"value": framed(file, b"\4\2\0")}],
          [{"value": framed(file, indexes)}
           for indexes in (b"\0", b"\2\2", b"\2\x7e", b"\4\2", b"\1", many, b"\xff" * 20)])


def whole_batches(web: Registry) -> None:
    load.create_topic(web.site.bootstrap, "t", 1)
    good, bad = {"value": framed(web.add("t-value", A), b"x" * 200)}, {"value": b"plain"}
    judge(web, "t", [bad], [])
    load.alter_topic(web.site.bootstrap, "t", ON)
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        same(produce(web.site, "t", [good] * 3, {"compression.type": codec, "enable.idempotence": True}), [None] * 3)
        errors = produce(web.site, "t", [good, bad, good], {"compression.type": codec})
        assert all(errors) and errors[1] and errors[1].code() == KafkaError.INVALID_RECORD, errors
    produce(web.site, "t", [bad], {"acks": 0})
    judge(web, "t", [good], [])
    same(len(consume(web.site, "t")), 17)
    restart(web, {"ottla.registry.listener": "", "ottla.rest.listener": ""})
    judge(web, "t", [good], [bad])
    load.alter_topic(web.site.bootstrap, "t", {"confluent.value.schema.validation": "false"})
    judge(web, "t", [bad], [])


def test_validation(work: Path, report: Report) -> None:
    check_each(work, report, names_and_strategies, framing, other_formats, whole_batches)
