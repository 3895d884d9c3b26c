"""The items of rustdoc's JSON output, with re-exports resolved across the crates of the workspace."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field

from rust_build import Json

# The format of the Rust release that Cargo.toml names.
FORMAT_VERSION = 57
TYPES = ("struct", "enum", "trait", "type_alias")


@dataclass(frozen=True)
class Item:
    """A module, type, function, field or other item in the crate that defines it."""

    crate: str
    id: int
    data: Json = field(compare=False, repr=False)

    @property
    def name(self) -> str:
        return self.data["name"]

    @property
    def kind(self) -> str:
        return next(iter(self.data["inner"]))

    @property
    def inner(self) -> Json:
        return self.data["inner"][self.kind]

    @property
    def is_public(self) -> bool:
        return self.data["visibility"] == "public"

    @property
    def is_exhaustive(self) -> bool:
        return "non_exhaustive" not in self.data["attrs"]


class Crates:
    """The documented crates. An id has a meaning only together with the crate that uses it."""

    def __init__(self, documents: dict[str, Json]) -> None:
        self.documents = dict(sorted(documents.items()))
        self._definitions = {
            (summary["kind"], *summary["path"]): self.item(crate, int(id))
            for crate, document in documents.items()
            for id, summary in document["paths"].items()
            if summary["crate_id"] == 0 and id in document["index"]
        }

    def item(self, crate: str, id: int) -> Item:
        return Item(crate, id, self.documents[crate]["index"][str(id)])

    def children(self, parent: Item, ids: list[int]) -> list[Item]:
        return [self.item(parent.crate, id) for id in ids if str(id) in self.documents[parent.crate]["index"]]

    def of_kind(self, kind: str) -> Iterator[Item]:
        for crate, document in self.documents.items():
            found = (it for it in document["index"].values() if kind in it["inner"] and it["crate_id"] == 0)
            yield from (Item(crate, it["id"], it) for it in found)

    def resolve(self, crate: str, id: int) -> Item | str:
        """The definition of an item, or its path if that is outside the workspace."""
        document = self.documents[crate]
        if document["index"].get(str(id), {}).get("crate_id") == 0:
            return self.item(crate, id)
        summary = document["paths"][str(id)]
        return self._definitions.get((summary["kind"], *summary["path"])) or "::".join(summary["path"])

    def exports(self, crate: str) -> list[tuple[str, Item | str]]:
        """Every public path of a crate without the crate's name, the shortest first."""
        found = self._below(self.item(crate, self.documents[crate]["root"]), "")
        return sorted(found, key=lambda it: (it[0].count("::"), it[0]))

    def _below(self, module: Item, prefix: str) -> Iterator[tuple[str, Item | str]]:
        for (name, _), item in self._names(module).items():
            yield prefix + name, item
            if isinstance(item, Item) and item.kind == "module":
                yield from self._below(item, f"{prefix}{name}::")

    def _names(self, module: Item) -> dict[tuple[str, str], Item | str]:
        if module.kind == "enum":
            return {(it.name, it.kind): it for it in self.children(module, module.inner["variants"])}
        named: dict[tuple[str, str], Item | str] = {}
        globbed: dict[tuple[str, str], Item | str] = {}
        for item in self.children(module, module.inner["items"]):
            if not item.is_public:
                continue
            if item.kind != "use":
                named[item.name, item.kind] = item
                continue
            target = self.resolve(item.crate, item.inner["id"])
            if isinstance(target, str):
                named[item.inner["name"], "external"] = target
            elif item.inner["is_glob"]:
                globbed |= self._names(target)
            elif target.is_public or target.kind == "variant":
                named[item.inner["name"], target.kind] = target
        return globbed | named
