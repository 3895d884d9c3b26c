"""Runs rustdoc and rustc against the libraries that Cargo has already checked, so that nothing is compiled twice."""

import json
import os
import subprocess
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Json = dict[str, Any]


class Build:
    """A workspace and its artifacts, from the output of `cargo check` or `cargo clippy` with JSON messages."""

    def __init__(self, root: Path, messages: Iterable[str]) -> None:
        parsed = [json.loads(line) for line in messages if line.startswith("{")]
        if not any(it["reason"] == "build-finished" and it["success"] for it in parsed):
            raise SystemExit("expected the output of a successful `cargo clippy --message-format json` on stdin")
        libraries = [it for it in parsed if it["reason"] == "compiler-artifact" and _is_library(it)]
        # A library that a build script also uses appears twice. The checked one has a single file, and wins.
        libraries.sort(key=lambda it: -len(it["filenames"]))
        self.libraries = {it["package_id"]: it for it in libraries}
        self.scripts = {it["package_id"]: it for it in parsed if it["reason"] == "build-script-executed"}
        command = ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"]
        metadata = json.loads(subprocess.check_output(command, cwd=root))
        members = set(metadata["workspace_members"]) & set(self.libraries)
        self.members = {it["id"]: it for it in metadata["packages"] if it["id"] in members}
        self.dependencies = {it["id"]: it["deps"] for it in metadata["resolve"]["nodes"]}

    def document(self, work: Path, lint_flags: list[str]) -> dict[str, Json]:
        """Lints the documentation of every crate, and returns rustdoc's JSON by crate name."""
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            return dict(pool.map(lambda package: self._document(package, work, lint_flags), self.members))

    def errors(self, program: str, work: Path) -> dict[int, str]:
        """Type-checks a program that may use every crate. Returns the errors by line, counted from 0."""
        source = work / "uses_ottla.rs"
        source.write_text(program)
        crates = {self.libraries[package]["target"]["name"]: package for package in self.members}
        for package in self.members:
            crates |= self._imports(package)
        command = ["rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", "--error-format=json"]
        command += ["--cap-lints=allow", f"--out-dir={work}", str(source), *self._externs(crates)]
        result = subprocess.run(command, stderr=subprocess.PIPE, text=True)
        messages = [json.loads(line) for line in result.stderr.splitlines() if line.startswith("{")]
        errors = {
            span["line_start"] - 1: message["message"] + (f": {span['label']}" if span["label"] else "")
            for message in messages
            for span in message["spans"]
            if span["is_primary"] and span["file_name"] == str(source)
        }
        if result.returncode != 0 and not errors:
            raise SystemExit(f"rustc failed:\n{result.stderr}")
        return errors

    def _document(self, package: str, work: Path, lint_flags: list[str]) -> tuple[str, Json]:
        target = self.libraries[package]["target"]
        # Cargo rewrites a library whenever its source or a dependency changes.
        library = Path(self.libraries[package]["filenames"][-1])
        cached = library.with_suffix(".rustdoc.json")
        inputs = [library.stat().st_mtime_ns, *lint_flags]
        if cached.exists() and (document := json.loads(cached.read_text()))["inputs"] == inputs:
            return target["name"], document
        command = ["rustdoc", *self._arguments(package), *lint_flags, f"--out-dir={work}", "-Zunstable-options"]
        command += ["--output-format=json", "--document-private-items", "--document-hidden-items"]
        # JSON output is unstable. Cargo must not see this variable, or it would run build scripts again.
        if subprocess.run(command, env=self._environment(package) | {"RUSTC_BOOTSTRAP": "1"}).returncode != 0:
            raise SystemExit(f"rustdoc failed for {target['name']}")
        document = _pruned(json.loads((work / f"{target['name']}.json").read_text())) | {"inputs": inputs}
        cached.with_suffix(".tmp").write_text(json.dumps(document))
        cached.with_suffix(".tmp").replace(cached)
        return target["name"], document

    def _arguments(self, package: str) -> list[str]:
        library = self.libraries[package]
        target = library["target"]
        crate = [target["src_path"], "--crate-type=lib", f"--crate-name={target['name']}"]
        features = [f'--cfg=feature="{feature}"' for feature in library["features"]]
        return [*crate, f"--edition={target['edition']}", *features, *self._externs(self._imports(package))]

    def _environment(self, package: str) -> dict[str, str]:
        manifest = self.members[package]
        script = self.scripts.get(package, {"env": [], "out_dir": ""})
        return {
            **os.environ,
            **dict(script["env"]),
            "OUT_DIR": script["out_dir"],
            "CARGO_MANIFEST_DIR": str(Path(manifest["manifest_path"]).parent),
            "CARGO_PKG_NAME": manifest["name"],
            "CARGO_PKG_VERSION": manifest["version"],
        }

    def _imports(self, package: str) -> dict[str, str]:
        normal = [it for it in self.dependencies[package] if any(use["kind"] is None for use in it["dep_kinds"])]
        return {it["name"]: it["pkg"] for it in normal if it["pkg"] in self.libraries}

    def _externs(self, crates: dict[str, str]) -> list[str]:
        folders = {Path(it["filenames"][-1]).parent for it in self.libraries.values()}
        externs = [f"--extern={name}={self.libraries[package]['filenames'][-1]}" for name, package in crates.items()]
        return externs + [f"-Ldependency={folder}" for folder in folders]


def _pruned(document: Json) -> Json:
    """Drops the copies of blanket implementations that rustdoc adds to every type: they are most of its output."""
    items = document["index"].items()
    return document | {"index": {id: it for id, it in items if not it["inner"].get("impl", {}).get("blanket_impl")}}


def _is_library(artifact: Json) -> bool:
    return bool({"lib", "rlib", "proc-macro"} & set(artifact["target"]["kind"])) and not artifact["profile"]["test"]
