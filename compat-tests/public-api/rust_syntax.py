"""Renders the types and generics of rustdoc's JSON output as Rust source."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import cache

from rust_build import Json

# rustdoc names an external item by the module that defines it, which is often private. Applied in order.
PUBLIC_PATHS = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::collections::(btree|hash)::(map|set)::(?!BTree|Hash)", r"std::collections::\1_\2::"),
    (r"^std::collections::.*::(BTree\w+|Hash\w+|VecDeque)$", r"std::collections::\1"),
    (r"^std::(net|io|ops|iter|future|task|str|num|ffi|hash|slice|thread)::.*::", r"std::\1::"),
    (r"^(bytes|serde_json|uuid|parking_lot|imbl|rustls)::.*::", r"\1::"),
    (r"^bytes::Limit", "bytes::buf::Limit"),
    (r"^rustls::CryptoProvider", "rustls::crypto::CryptoProvider"),
    (r"^rustls_pki_types::", "rustls::pki_types::"),
    (r"::(str_bytes|once_lock|stream)::", "::"),
    (r"^(kafka_protocol::messages)::\w+(::\w+(Request|Response))$", r"\1\2"),
    (r"^serde_core::", "serde::"),
    (r"^tokio::runtime::task::.*::", "tokio::task::"),
    (r"^tokio::(time|io|net|sync::mpsc)::.*::", r"tokio::\1::"),
    (r"^tokio::sync::(notify|mutex|semaphore)::", "tokio::sync::"),
    (r"^std::(option|result|vec|string|boxed|clone|default)::(Option|Result|Vec|String|Box|Clone|Default)$", r"\2"),
    (r"^std::(marker|cmp|convert)::(Send|Sync|Unpin|Copy|Sized|(Partial)?(Eq|Ord)|From|Into)$", r"\2"),
    (r"^std::(ops|iter|future)::(Fn|FnMut|FnOnce|Iterator|IntoIterator|Future)$", r"\2"),
]


@cache
def public_path(path: str) -> str:
    for pattern, replacement in PUBLIC_PATHS:
        path = re.sub(pattern, replacement, path)
    return path


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


@dataclass(frozen=True)
class Syntax:
    """`name_of` names the item with an id. `self_type` replaces `Self`, and `elided` replaces elided lifetimes."""

    name_of: Callable[[int], str]
    self_type: str = "Self"
    elided: str = "'_"

    def type(self, node: Json | None) -> str:
        if node is None:
            return "()"
        ((kind, it),) = node.items()
        match kind:
            case "resolved_path":
                return self.path(it)
            case "generic" | "primitive":
                return {"Self": self.self_type, "never": "!"}.get(it) or it
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                target = self.type(it["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                lifetime = f"{self._lifetime(it['lifetime'])} ".removeprefix("'_ ")
                return f"&{lifetime}{'mut ' * it['is_mutable']}{target}"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                traits = [_binder(bound) + self.path(bound["trait"]) for bound in it["traits"]]
                return "dyn " + " + ".join(traits + ([self._lifetime(it["lifetime"])] if it["lifetime"] else []))
            case "function_pointer":
                return f"{_binder(it)}fn{self._call([type for _, type in it['sig']['inputs']], it['sig']['output'])}"
            case "qualified_path":
                owner = self.type(it["self_type"])
                owner = f"<{owner} as {self.path(it['trait'])}>" if it["trait"]["path"] else owner
                return f"{owner}::{it['name']}"
        raise ValueError(f"unsupported kind of type: {kind}")

    def path(self, node: Json, constraints: Iterable[str] = ()) -> str:
        name = self.name_of(node["id"])
        arguments = node["args"] or {"angle_bracketed": {"args": [], "constraints": []}}
        if call := arguments.get("parenthesized"):
            return name + self._call(call["inputs"], call["output"])
        parts = [self._argument(it) for it in arguments["angle_bracketed"]["args"]]
        for it in arguments["angle_bracketed"]["constraints"]:
            if equal := it["binding"].get("equality"):
                parts.append(f"{it['name']} = {self.type(equal['type'])}")
            else:
                parts.append(f"{it['name']}: {self.bounds(it['binding']['constraint'])}")
        return name + angled([*parts, *constraints])

    def bounds(self, nodes: list[Json]) -> str:
        parts = []
        for node in nodes:
            if bound := node.get("trait_bound"):
                parts.append(_binder(bound) + "?" * (bound["modifier"] == "maybe") + self.path(bound["trait"]))
            elif "outlives" in node:
                parts.append(self._lifetime(node["outlives"]))
            else:
                parts.append(f"use<{', '.join(self._lifetime(*it.values()) for it in node['use'])}>")
        return " + ".join(parts)

    def generics(self, *scopes: Json, extra: Iterable[str] = ()) -> tuple[str, str]:
        """The parameters and the `where` predicates of nested scopes, as those of one function."""
        parameters, predicates = list(extra), []
        for scope in scopes:
            for parameter in scope["params"]:
                ((kind, it),) = parameter["kind"].items()
                if kind == "const":
                    parameters.append(f"const {parameter['name']}: {self.type(it['type'])}")
                elif not it.get("is_synthetic"):
                    bounds = " + ".join(it["outlives"]) if kind == "lifetime" else self.bounds(it["bounds"])
                    parameters.append(f"{parameter['name']}: {bounds}".removesuffix(": "))
            for predicate in scope["where_predicates"]:
                if it := predicate.get("bound_predicate"):
                    predicates.append(f"{_binder(it)}{self.type(it['type'])}: {self.bounds(it['bounds'])}")
                elif it := predicate.get("lifetime_predicate"):
                    predicates.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
        return ", ".join(sorted(parameters, key=lambda it: not it.startswith("'"))), ", ".join(predicates)

    def _argument(self, node: Json) -> str:
        if "lifetime" in node:
            return self._lifetime(node["lifetime"])
        return self.type(node["type"]) if "type" in node else node["const"]["expr"]

    def _call(self, inputs: list[Json], output: Json | None) -> str:
        # The elided lifetimes of `Fn(&T) -> &U` belong to that signature.
        inner = replace(self, elided="'_")
        return f"({', '.join(map(inner.type, inputs))})" + (f" -> {inner.type(output)}" if output else "")

    def _lifetime(self, name: str | None) -> str:
        return self.elided if name is None or name == "'_" else name


def _binder(node: Json) -> str:
    return f"for{angled(it['name'] for it in node['generic_params'])} " if node["generic_params"] else ""
