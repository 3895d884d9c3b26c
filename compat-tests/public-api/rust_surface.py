"""Lists everything that a program can reach through `ottla::`.

A type is *indirect* if it has no path below `ottla::` but appears in a signature. A program can use its methods and
fields, but cannot construct or match it.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace

from rust_build import Json
from rust_items import TYPES, Crates, Item
from rust_program import Entry
from rust_syntax import Syntax, angled, public_path

# Unstable, or dependent on private fields in a way that is not promised.
IGNORED_TRAITS = {"Freeze", "UnsafeUnpin", "UnwindSafe", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "Drop"}
NO_GENERICS: Json = {"params": [], "where_predicates": []}


class Surface:
    """Types are written by their bare names, which `name` and `indirect` entries import."""

    def __init__(self, crates: Crates, listed_paths: set[str]) -> None:
        """A type with several paths is named after the one in `listed_paths`, or else after its declaration."""
        self.crates = crates
        self.exports = [(f"ottla::{path}", item) for path, item in crates.exports("ottla")]
        self.paths: dict[Item, str] = {}
        types = [(path, item) for path, item in self.exports if isinstance(item, Item) and item.kind in TYPES]
        types.sort(key=lambda it: (it[0] not in listed_paths, not it[0].endswith(f"::{it[1].name}")))
        for path, item in types:
            self.paths.setdefault(item, path)
        self.reached = set(self.paths)

    def entries(self) -> list[Entry]:
        found = [self._export(path, item) for path, item in self.exports]
        internal: dict[Item | str, str] = {}
        for crate in self.crates.documents:
            for path, export in self.crates.exports(crate):
                if isinstance(export, Item) and export.crate == crate:
                    internal.setdefault(export, f"{crate}::{path}")
        # Rendering a signature adds the indirect types in it to `reached`.
        listed: set[Item] = set()
        while unlisted := self.reached - listed:
            item = unlisted.pop()
            listed.add(item)
            if item in self.paths:
                found.append(Entry("name", self._name(item), self.paths[item]))
            else:
                found.append(Entry("indirect", item.name, internal.get(item, "")))
            found += self._members(item)
        return sorted({*found, *self._trait_impls()}, key=lambda it: (it.name, it))

    def wildcards(self) -> Iterator[str]:
        """The re-exports through which a new item of an inner crate would become public."""
        for item in self.crates.of_kind("use"):
            if item.crate == "ottla" and item.is_public:
                target = self.crates.resolve(item.crate, item.inner["id"])
                is_module = isinstance(target, Item) and target.kind == "module" and target.crate != "ottla"
                if item.inner["is_glob"] or is_module:
                    yield item.inner["source"]

    def _export(self, path: str, item: Item | str) -> Entry:
        if isinstance(item, str) or item.kind in ("module", "macro", "trait", "variant"):
            return Entry("path", path)
        syntax = self._syntax(item)
        if item.kind == "function":
            return _function(Entry("fn", path), item, syntax, NO_GENERICS)
        if item.kind in ("constant", "static"):
            type = replace(syntax, elided="'static").type(item.inner["type"])
            return Entry("static" if item.kind == "static" else "const", path, "", type)
        target = syntax.type(item.inner["type"]) if item.kind == "type_alias" else self._name(item) + _arguments(item)
        return Entry("type", path, _arguments(item), target, *syntax.generics(item.inner["generics"]))

    def _members(self, item: Item) -> Iterator[Entry]:
        if item.kind == "trait":
            yield from self._trait(item)
        elif item.kind != "type_alias":
            yield from self._data(item)
            for block in self.crates.children(item, item.inner["impls"]):
                if block.inner["trait"] is None:
                    yield from self._inherent(self._name(item), block)

    def _data(self, item: Item) -> Iterator[Entry]:
        name = self._name(item)
        syntax = replace(self._syntax(item), self_type=name + _arguments(item))

        def entry(kind: str, member: str, output: str) -> Entry:
            owner = syntax.self_type if _arguments(item) else ""
            return Entry(kind, name + member, owner, output, *syntax.generics(item.inner["generics"]))

        if item.kind == "struct":
            fields = self._fields(item)
            yield from (entry("field", f"::{it.name}", syntax.type(it.inner)) for it in fields if it.is_public)
            if item in self.paths and item.is_exhaustive and all(it.is_public for it in fields):
                yield entry("literal", "", _literal(item, {it.name: "any()" for it in fields}))
        elif item in self.paths:
            variants = self.crates.children(item, item.inner["variants"])
            for variant in variants:
                values = {it.name: f"any::<{syntax.type(it.inner)}>()" for it in self._fields(variant)}
                yield entry("variant", f"::{variant.name}", _literal(variant, values))
            if item.is_exhaustive:
                yield entry("match", "", " ".join(it.name for it in variants))

    def _fields(self, item: Item) -> list[Item]:
        if isinstance(item.inner["kind"], str):
            return []
        ((shape, content),) = item.inner["kind"].items()
        return self.crates.children(item, content if shape == "tuple" else content["fields"])

    def _inherent(self, owner: str, block: Item) -> Iterator[Entry]:
        members = [it for it in self.crates.children(block, block.inner["items"]) if it.is_public]
        for member in members:
            self_type = replace(self._syntax(block), elided="'i").type(block.inner["for"])
            callee = f"<{self_type}>::{member.name}" if self_type != owner else ""
            entry = Entry("fn", f"{owner}::{member.name}", generics="'i" * ("'i" in self_type), callee=callee)
            yield _member(entry, member, replace(self._syntax(block), self_type=self_type), block.inner["generics"])

    def _trait(self, item: Item) -> Iterator[Entry]:
        bound = self._name(item) + _arguments(item)
        syntax = replace(self._syntax(item), self_type="This")
        if supertraits := syntax.bounds(item.inner["bounds"]):
            yield Entry("required", f"{self._name(item)}::Self: {supertraits}")
        for member in self.crates.children(item, item.inner["items"]):
            name = f"{self._name(item)}::{member.name}"
            if not member.inner.get("has_body") and not member.inner.get("value"):
                yield Entry("required", name)
            if member.kind != "assoc_type":
                entry = Entry("fn", name, generics=f"This: {bound}", callee=f"<This as {bound}>::{member.name}")
                yield _member(entry, member, syntax, item.inner["generics"])

    def _trait_impls(self) -> Iterator[Entry]:
        traits = defaultdict(set)
        for block in self.crates.of_kind("impl"):
            it = block.inner
            if not it["trait"] or it["is_negative"]:
                continue
            if it["trait"]["path"].rpartition("::")[2] in IGNORED_TRAITS:
                continue
            mentioned: set[Item] = set()
            syntax = replace(self._syntax(block, mentioned), elided="'i")
            syntax = replace(syntax, self_type=syntax.type(it["for"]))
            types = [member for member in self.crates.children(block, it["items"]) if member.kind == "assoc_type"]
            bound = syntax.path(it["trait"], [f"{type.name} = {syntax.type(type.inner['type'])}" for type in types])
            scope = it["generics"]
            if it["is_synthetic"]:
                # rustdoc omits the type's own bounds from the implementation of an auto trait.
                type = self.crates.item(block.crate, it["for"]["resolved_path"]["id"])
                scope = scope | {"params": type.inner["generics"]["params"]}
            generics = syntax.generics(scope, extra=["'i"] * ("'i" in syntax.self_type + bound))
            if mentioned and mentioned <= self.reached:
                traits[syntax.self_type, generics].add(bound)
        for (name, generics), bounds in traits.items():
            yield Entry("impl", name, " + ".join(sorted(bounds)), "", *generics)

    def _syntax(self, context: Item, mentioned: set[Item] | None = None) -> Syntax:
        seen = self.reached if mentioned is None else mentioned

        def name_of(id: int) -> str:
            item = self.crates.resolve(context.crate, id)
            if isinstance(item, str):
                return public_path(item)
            seen.add(item)
            return self._name(item)

        return Syntax(name_of)

    def _name(self, item: Item) -> str:
        return self.paths.get(item, item.name).rpartition("::")[2]


def _member(entry: Entry, item: Item, syntax: Syntax, scope: Json) -> Entry:
    if item.kind == "function":
        return _function(entry, item, syntax, scope)
    generics, where = syntax.generics(scope, extra=filter(None, [entry.generics]))
    output = replace(syntax, elided="'static").type(item.inner["type"])
    return entry._replace(kind="const", output=output, generics=generics, where=where)


def _function(entry: Entry, item: Item, syntax: Syntax, scope: Json) -> Entry:
    """Writes a function or method as a free function. An `async fn` returns `impl Future`."""
    signature, header = item.inner["sig"], item.inner["header"]
    inputs = [syntax.type(type) for _, type in signature["inputs"]]
    output = syntax.type(signature["output"])
    extra = [entry.generics] if entry.generics else []
    if inputs and signature["inputs"][0][0] == "self" and inputs[0].startswith("&"):
        receiver = signature["inputs"][0][1]
        borrowing = replace(syntax, elided=receiver["borrowed_ref"]["lifetime"] or "'s")
        if borrowing.type(signature["output"]) != output:
            inputs[0], output = borrowing.type(receiver), borrowing.type(signature["output"])
            extra += [] if receiver["borrowed_ref"]["lifetime"] else ["'s"]
    if header["is_async"]:
        output = f"impl Future<Output = {output}>"
    kinds = [(it["name"], it["kind"]) for it in item.inner["generics"]["params"] if "lifetime" not in it["kind"]]
    explicit = angled(name for name, kind in kinds if not kind.get("type", {}).get("is_synthetic"))
    return Entry(
        "const-fn" if header["is_const"] else "fn",
        entry.name,
        ", ".join(f"_{number}: {type}" for number, type in enumerate(inputs)),
        "" if output == "()" else output,
        *syntax.generics(scope, item.inner["generics"], extra=extra),
        f"{entry.callee or entry.name}::{explicit}" if explicit else entry.callee,
    )


def _arguments(item: Item) -> str:
    return angled(it["name"] for it in item.inner["generics"]["params"])


def _literal(item: Item, values: dict[str, str]) -> str:
    if isinstance(item.inner["kind"], str):
        return ""
    if "tuple" in item.inner["kind"]:
        return f"({', '.join(values.values())})"
    return f"{{ {', '.join(f'{name}: {value}' for name, value in values.items())} }}"
