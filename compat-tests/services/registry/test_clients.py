"""Unmodified clients write and read all three formats, with a reference and two versions, on topics that validate.

Every client gets the same `FORMATS`, writes the topics `CLIENT-FORMAT`, and reads them. Python then reads them too.
"""

import base64
import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from common import Body, avro, consume, json_schema, produce, proto, same
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

from harness import load
from harness.report import Report, Unavailable
from harness.stores import must
from harness.waiting import LIMIT_S
from harness.web import Site, password

HERE = Path(__file__).resolve().parent
VALUES = [{"id": 1, "address": {"city": "Zürich"}}, {"id": 2, "address": {"city": "Łódź"}, "note": "ring twice"}]
# The two versions, and one that is incompatible: the type of `id`, and whether there is a `note`.
SHAPES = (("int", False), ("int", True), ("string", True))


def of_avro(kind: str, has_note: bool) -> Body:
    note = [{"name": "note", "type": "string", "default": ""}] * has_note
    return avro(f"id:{kind}", "address:shop.Address", *note, name="shop.Order")


def of_json(kind: str, has_note: bool) -> Body:
    fields = {"id": {"type": kind.replace("int", "integer")}, "address": {"$ref": "address.json"}}
    return json_schema({"title": "shop.Order", "type": "object", "additionalProperties": False,
                        "properties": fields | ({"note": {"type": "string"}} if has_note else {})})


def of_proto(kind: str, has_note: bool) -> Body:
    return proto('package shop; import "shop/address.proto"; import "google/protobuf/timestamp.proto";\n'
                 f"message First {{}} message Order {{ {kind.replace('int', 'int32')} id = 1; Address address = 2;\n"
                 f"google.protobuf.Timestamp at = 3; {'string note = 4;' * has_note} }}")


def descriptors(kind: str, has_note: bool) -> list[Any]:
    """What protoc makes of the same file, after its imports."""
    def field(name: str, number: int, of: str) -> str:
        typed = f'type: TYPE_MESSAGE type_name: "{of}"' if "." in of else f"type: TYPE_{of.upper()}"
        return f'field {{ name: "{name}" json_name: "{name}" number: {number} label: LABEL_OPTIONAL {typed} }}'
    fields = [field("id", 1, kind.replace("int", "int32")), field("address", 2, ".shop.Address"),
              field("at", 3, ".google.protobuf.Timestamp"), field("note", 4, "string") * has_note]
    texts = (f'name: "shop/address.proto" message_type {{ name: "Address" {field("city", 1, "string")} }}',
             'name: "shop/order.proto" dependency: ["shop/address.proto", "google/protobuf/timestamp.proto"] '
             f'message_type {{ name: "First" }} message_type {{ name: "Order" {" ".join(fields)} }}')
    file = descriptor_pb2.FileDescriptorProto
    return [file.FromString(timestamp_pb2.DESCRIPTOR.serialized_pb),
            *(text_format.Parse(f'syntax: "proto3" package: "shop" {text}', file()) for text in texts)]


def described(name: str, imported: Body, make: Callable[[str, bool], Body]) -> Body:
    return {"name": name, "imported": imported["schema"], "versions": [make(*shape)["schema"] for shape in SHAPES]}


FORMATS = {
    "AVRO": described("shop.Address", avro("city:string", name="shop.Address"), of_avro),
    "JSON": described("address.json", json_schema({"type": "object", "properties": {"city": {"type": "string"}}}),
                      of_json),
    "PROTOBUF": described("shop/address.proto", proto("package shop; message Address { string city = 1; }"), of_proto),
}


def order_class(number: int) -> Any:
    """The class that protoc would generate for a version."""
    pool = descriptor_pool.DescriptorPool()
    for file in descriptors(*SHAPES[number]):
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def connect(site: Site) -> Any:
    """A client with an empty cache."""
    return sr.SchemaRegistryClient({"url": site.url("registry"), "basic.auth.user.info": f"admin:{password('admin')}"})


def serialized(client: Any, topic: str, kind: str, number: int, settings: Body) -> Body:
    """A record in one version of the schema."""
    value, context = VALUES[min(number, 1)], SerializationContext(topic, MessageField.VALUE, [])
    if kind == "PROTOBUF":
        message = order_class(number)
        order = json_format.ParseDict(value, message()) if number < 2 else message()
        return {"value": ProtobufSerializer(message, client, settings)(order, context), "headers": context.headers}
    name = FORMATS[kind]["name"]
    client.register_schema(name, sr.Schema(FORMATS[kind]["imported"], kind))
    schema = sr.Schema(FORMATS[kind]["versions"][number], kind, [sr.SchemaReference(name, name, 1)])
    serializer = AvroSerializer if kind == "AVRO" else JSONSerializer
    write = serializer(schema_registry_client=client, schema_str=schema, conf=settings)
    return {"value": write(value, context), "headers": context.headers}


def values_of(site: Site, topic: str, kind: str) -> list[Body]:
    """What a consumer that knows no schema yet reads from a topic."""
    client = connect(site)
    read = {"AVRO": AvroDeserializer(client), "JSON": JSONDeserializer(None, schema_registry_client=client),
            "PROTOBUF": ProtobufDeserializer(order_class(1), schema_registry_client=client)}[kind]
    values = [read(one.value(), SerializationContext(topic, MessageField.VALUE, one.headers()))
              for one in consume(site, topic)]
    return [json_format.MessageToDict(value) for value in values] if kind == "PROTOBUF" else values


def create_topics(site: Site, client: str) -> None:
    for kind in FORMATS:
        load.create_topic(site.bootstrap, f"{client}-{kind}", 1, {"confluent.value.schema.validation": "true"})


def test_python(work: Path, report: Report) -> None:
    """confluent-kafka, with each way in which a serializer comes by its id."""
    with Site(work) as site:
        create_topics(site, "python")
        for kind in FORMATS:
            with report.check(f"python/{kind}"):
                topic, known = f"python-{kind}", {"auto.register.schemas": False}
                ways: list[tuple[int, Body]] = [(0, {}), (1, {}), (0, known), (1, known | {"use.latest.version": True}),
                                                (0, {"schema.id.serializer": sr.header_schema_id_serializer})]
                records = [serialized(connect(site), topic, kind, number, settings) for number, settings in ways]
                same(set(produce(site, topic, records)), {None})
                same(values_of(site, topic, kind), [VALUES[number] for number, _ in ways])
                try:
                    serialized(connect(site), topic, kind, 2, {})
                except sr.SchemaRegistryError as refusal:
                    same(refusal.error_code, 40901)
                client = connect(site)
                same(client.get_versions(f"{topic}-value"), [1, 2])
                same(client.set_compatibility(f"{topic}-value", "FULL"), {"compatibility": "FULL"})
                same(client.delete_subject(f"{topic}-value"), [1, 2])


def test_javascript(work: Path) -> None:
    drive(work, "javascript", ["node", str(HERE / "js" / "main.js")])


def test_go(work: Path) -> None:
    drive(work, "go", [os.environ["OTTLA_GO_CLIENT"]])


def test_java(work: Path) -> None:
    command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["OTTLA_JAVA_CLIENT"], "ottla.compat.Schemas"]
    drive(work, "java", command, ("AVRO",))


def drive(work: Path, name: str, command: list[str], formats: tuple[str, ...] = tuple(FORMATS)) -> None:
    """Runs a client that is a program. It gets the addresses, and a file with the formats and values."""
    sets = (descriptor_pb2.FileDescriptorSet(file=descriptors(*shape)).SerializeToString() for shape in SHAPES)
    given = {"formats": FORMATS, "values": VALUES, "descriptors": [base64.b64encode(one).decode() for one in sets]}
    (work / "given.json").write_text(json.dumps(given))
    with Site(work) as site:
        create_topics(site, name)
        subprocess.run([*command, site.bootstrap, site.url("registry"), work / "given.json"],
                       check=True, timeout=LIMIT_S)
        for kind in formats:
            same(values_of(site, f"{name}-{kind}", kind), VALUES)


@pytest.mark.on_request
def test_kcat(work: Path) -> None:
    """It only reads, only Avro, and knows no references. It must be built with libserdes, which Debian's is not."""
    if not shutil.which("kcat") or "Avro" not in must("kcat", "-V"):
        raise Unavailable("no kcat with Avro is installed")
    with Site(work) as site:
        values, context = [{"id": 1}, {"id": 2, "note": "n"}], SerializationContext("t", MessageField.VALUE)
        bodies = (avro("id:int"), avro("id:int", {"name": "note", "type": "string", "default": ""}))
        records = [{"value": AvroSerializer(connect(site), body["schema"])(value, context)}
                   for body, value in zip(bodies, values)]
        same(set(produce(site, "t", records)), {None})
        printed = must("kcat", "-C", "-e", "-q", "-b", site.bootstrap, "-t", "t",
                       "-s", "value=avro", "-r", site.url("registry"))
        same([json.loads(line) for line in printed.splitlines()], values)
