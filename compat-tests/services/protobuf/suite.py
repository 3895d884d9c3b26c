"""What the registry prints for a Protobuf schema compiles with protoc to the descriptor of what was sent.

Each file is sent as text and as a descriptor, plain and normalised. `descriptors.py` says which order may change.
The argument is the number of generated files.
"""

import base64
import difflib
import json
import os
import sys
from pathlib import Path
from typing import Any

from descriptors import Meaning, compiled, messages_of, pool_of
from generated import Generator
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from harness.report import Report
from harness.seed import SEED
from harness.web import Site, Web, segment

FILES = Path(__file__).resolve().parent / "files"
BUILT_IN = ("google/protobuf/", "google/type/")
# For a descriptor, Confluent prints the entries of a map as a message with this option, which protoc does not take.
MAP_ENTRY = "option map_entry = true;"
STAND_IN = "option no_standard_descriptor_accessor = true;"


class Registry:
    """Registers each form of a file under a subject of its own."""

    def __init__(self, web: Web) -> None:
        self.web = web

    def stored(self, subject: str, schema: str, imports: list[str], normalize: bool) -> tuple[str, str]:
        """The text and the serialized form that the registry gives back."""
        references = [{"name": path, "subject": path, "version": 1} for path in imports]
        body = {"schemaType": "PROTOBUF", "schema": schema, "references": references}
        path, query = f"/subjects/{segment(subject)}/versions", f"?normalize={normalize}"
        self.web.post(path + query, body).ok()
        verdict = self.web.post(f"/compatibility{path}/1?verbose=true", body).ok()
        assert verdict["is_compatible"], f"{subject} does not read itself: {verdict}"
        text, serialized = (self.web.get(f"{path}/1{form}").ok()["schema"] for form in ("", "?format=serialized"))
        return text, serialized


def check_file(registry: Registry, path: str, folders: list[Path], work: Path) -> None:
    """A file whose imports are registered. It becomes the subject `path`."""
    *imported, original = compiled(path, folders, work)
    meaning = Meaning([*imported, original])
    imports = [name for name in original.dependency if not name.startswith(BUILT_IN)]
    text = next(folder / path for folder in folders if (folder / path).exists()).read_bytes().decode()
    forms = {"": text, "-descriptor": base64.b64encode(original.SerializeToString()).decode()}
    for form, schema in forms.items():
        for normalize in (False, True):
            subject = path + form + ("-normalised" if normalize else "")
            printed, serialized = registry.stored(subject, schema, imports, normalize)
            loaded = FileDescriptorProto.FromString(base64.b64decode(serialized))
            pool_of([*imported, loaded])
            expected = meaning.of(original, normalize)
            assert_same(expected, meaning.of(recompiled(printed, path, folders, work), normalize), subject)
            assert_same(expected, meaning.of(loaded, normalize), f"{subject}, serialized")


def recompiled(printed: str, path: str, folders: list[Path], work: Path) -> Any:
    """The descriptor of a printed text."""
    copy = work / "printed" / path
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_bytes(printed.replace(MAP_ENTRY, STAND_IN).encode())
    try:
        file = compiled(path, [work / "printed", *folders], work)[-1]
    finally:
        copy.replace(work / "last.proto")
    for message in messages_of(file):
        if message.options.no_standard_descriptor_accessor and message.name.endswith("Entry"):
            message.ClearField("options")
            message.options.map_entry = True
    return file


def assert_same(expected: Any, found: Any, what: str) -> None:
    """Shows the lines that differ."""
    if expected != found:
        old, new = (json.dumps(one, indent=1, sort_keys=True).splitlines() for one in (expected, found))
        raise AssertionError("\n".join([what, *difflib.unified_diff(old, new, lineterm="")][:40]))


def run(registry: Registry, count: int, work: Path) -> int:
    """The files that were written by hand, then the generated ones."""
    report, made = Report(), work / "generated"
    made.mkdir(parents=True, exist_ok=True)
    for name in ("options", "old", "built_in"):
        with report.check(name.replace("_", "-")):
            check_file(registry, f"{name}.proto", [FILES], work)
    with report.check("generated"):
        for seed in range(SEED - 1, SEED - 1 + count):
            (made / f"seed{seed}.proto").write_bytes(Generator(seed).file().encode())
            check_file(registry, f"seed{seed}.proto", [made, FILES], work)
    return report.exit_code()


def main() -> int:
    work = Path(os.environ["OTTLA_WORK"])
    with Site(work / "site") as site:
        return run(Registry(site.registry()), int(sys.argv[1]), work)


if __name__ == "__main__":
    sys.exit(main())
