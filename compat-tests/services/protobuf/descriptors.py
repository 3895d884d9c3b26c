"""protoc, and what makes two of its descriptors the same.

The order of the messages that a file or message declares must stay, because records name them by position; so must
that of enums, enum values, oneofs, services and methods. Confluent's layout moves the rest, so these are compared in
any order: imports, fields, extensions, and the messages that protoc makes for maps and groups. A normalised file may
also reorder enum values, oneofs and ranges.
"""

import struct
from pathlib import Path
from typing import Any

import grpc_tools
from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from grpc_tools import protoc

TOOLS = Path(grpc_tools.__file__).parent
# google/protobuf comes with protoc, google/type with googleapis-common-protos.
INCLUDES = [TOOLS / "_proto", TOOLS.parent]


def compiled(path: str, folders: list[Path], work: Path) -> list[Any]:
    """The descriptors of a file's imports, and last its own."""
    out = work / "descriptors"
    options = [f"-I{folder}" for folder in folders + INCLUDES] + ["--include_imports", "--retain_options", f"-o{out}"]
    assert protoc.main(["protoc", *options, path]) == 0, f"protoc refuses {path}"
    return list(FileDescriptorSet.FromString(out.read_bytes()).file)


def pool_of(files: list[Any]) -> Any:
    """Loads descriptors into Python's runtime, as a client does."""
    pool = descriptor_pool.DescriptorPool()
    for file in files:
        pool.Add(file)
    return pool


class Meaning:
    """Turns descriptors of one file into values that are equal if the descriptors mean the same."""

    def __init__(self, files: list[Any]) -> None:
        self.pool, self.kind = pool_of(files), FileDescriptorProto
        if any(file.name == "google/protobuf/descriptor.proto" for file in files):
            message_factory.GetMessageClassesForFiles([file.name for file in files], self.pool)
            described = self.pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto")
            self.kind = message_factory.GetMessageClass(described)

    def of(self, file: Any, is_normalised: bool) -> Any:
        """With its custom options decoded."""
        file = self.kind.FromString(file.SerializeToString())
        plain = json_format.MessageToDict(file, preserving_proto_field_name=True, descriptor_pool=self.pool)
        imports = plain.get("dependency", [])
        for kind in ("public_dependency", "weak_dependency"):
            plain[kind] = sorted(imports[at] for at in plain.get(kind, []))
        plain.update(name="", dependency=sorted(imports), syntax=plain.get("syntax", "proto2"))
        return _arranged(plain, is_normalised)


def _arranged(node: dict[str, Any], is_normalised: bool) -> dict[str, Any]:
    fields = node.get("field", []) + node.get("extension", [])
    for field in fields:
        first, *others = field["name"].split("_")
        field.setdefault("json_name", first + "".join(part[:1].upper() + part[1:] for part in others))
        if "oneof_index" in field:
            field["oneof_index"] = node["oneof_decl"][field["oneof_index"]]["name"]
        if "default_value" in field and field["type"] in ("TYPE_FLOAT", "TYPE_DOUBLE"):
            width = "f" if field["type"] == "TYPE_FLOAT" else "d"
            field["default_value"] = struct.pack(width, float(field["default_value"])).hex()
    groups = {field["type_name"].split(".")[-1] for field in fields if field["type"] == "TYPE_GROUP"}
    for kind in ("message_type", "nested_type"):
        node.get(kind, []).sort(
            key=lambda one: one["name"] if one["name"] in groups or one.get("options", {}).get("map_entry") else "")
    unordered = ["field", "extension"]
    if is_normalised:
        unordered += ["value", "oneof_decl", "reserved_range", "reserved_name", "extension_range"]
    arranged = {}
    for key, value in node.items():
        if isinstance(value, list):
            value = [_arranged(one, is_normalised) if isinstance(one, dict) else one for one in value]
            if key in unordered:
                value.sort(key=lambda one: (one.get("name", ""), one.get("start")) if isinstance(one, dict) else one)
        if value not in ({}, []):
            arranged[key] = value
    return arranged


def messages_of(file: Any) -> list[Any]:
    """The messages of a file at every depth."""
    found = list(file.message_type)
    for message in found:
        found.extend(message.nested_type)
    return found
