"""The schemas of a small shop, and Ottla's commands beside Confluent's serializers on one broker."""

import json
import os
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

from harness import cli
from harness.web import Site


def logical(base: str, name: str, **attributes: object) -> dict[str, object]:
    return {"type": base, "logicalType": name, **attributes}


def record(name: str, *fields: dict[str, object]) -> str:
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})


PAYMENT = record(
    "Payment",
    {"name": "id", "type": logical("string", "uuid")},
    {"name": "amount", "type": logical("bytes", "decimal", precision=18, scale=2)},
    {"name": "day", "type": logical("int", "date")},
    {"name": "at", "type": logical("long", "timestamp-micros")},
    {"name": "email", "type": ["null", "string"], "default": None},
    {"name": "currency", "type": "string", "default": "EUR"},
)


def order_events() -> tuple[Any, Any]:
    """The classes OrderPlaced and OrderCancelled, which have the same fields."""
    field = 'field { name: "order_id" json_name: "orderId" number: 1 label: LABEL_OPTIONAL type: TYPE_INT64 }'
    messages = "".join(f'message_type {{ name: "{name}" {field} }}' for name in ("OrderPlaced", "OrderCancelled"))
    file = text_format.Parse(f'name: "events.proto" package: "shop" syntax: "proto3" {messages}',
                             descriptor_pb2.FileDescriptorProto())
    types = descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString()).message_types_by_name
    return (message_factory.GetMessageClass(types["OrderPlaced"]),
            message_factory.GetMessageClass(types["OrderCancelled"]))


def of_value(topic: str, headers: list[Any] | None = None) -> SerializationContext:
    return SerializationContext(topic, MessageField.VALUE, headers)


@dataclass
class Ended:
    """What a command has printed."""

    out: str
    err: str

    @property
    def lines(self) -> list[Any]:
        return [json.loads(line) for line in self.out.splitlines()]


class Shop:
    """A site, as the commands and as confluent-kafka see it."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.registry = SchemaRegistryClient({"url": site.url("registry")})

    def ottla(self, *words: object, given: str = "", code: int = 0, profile: object = None) -> Ended:
        """Runs a command. By default, its profile has only the bootstrap servers."""
        env = {**os.environ, "OTTLA_PROFILE": str(profile or self.site.client_properties())}
        ended = cli.run(*words, given=given, code=code, env=env, cwd=self.site.work)
        return Ended(ended.stdout, ended.stderr)

    def create(self, topic: str, partitions: int = 1) -> None:
        self.site.create_topic(topic, partitions, 1, retention_ms="-1")

    def register(self, subject: str, schema: str, kind: str = "AVRO") -> int:
        return int(self.site.registry().post(f"/subjects/{subject}/versions",
                                             {"schema": schema, "schemaType": kind}).ok()["id"])

    def avro(self, schema: str, **settings: object) -> AvroSerializer:
        return AvroSerializer(self.registry, schema, conf=settings)

    def write(self, topic: str, records: Iterable[dict[str, Any]], partitioner: str = "consistent_random") -> None:
        """Stores records that are given as the arguments of `Producer.produce`."""
        assert self.site.produce(topic, records, partitioner=partitioner, queue_buffering_max_messages=0)
