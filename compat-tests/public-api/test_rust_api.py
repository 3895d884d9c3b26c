"""Runs rust_api.py on a small workspace, after one compatible or incompatible edit at a time."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

FILES = {
    "Cargo.toml": """
        workspace.package.rust-version = "1.95"
        package = { name = "ottla", edition = "2024" }
        lib.path = "lib.rs"
        dependencies.inner.path = "inner"
    """,
    "inner/Cargo.toml": 'package = { name = "inner", edition = "2024" }\nlib.path = "lib.rs"',
    "lib.rs": "pub mod log { pub use inner::{Disk, Log, Mode, Options, open}; }",
    "inner/lib.rs": """
        #[derive(Clone)] pub struct Options { pub sync: bool }
        pub enum Mode { Read, Write(u8) }
        pub struct Log { name: String }
        pub struct Stats { pub bytes: u64 }
        mod private { pub struct Unnameable { pub id: i8 } }
        pub trait Disk { fn sync(&self) {} }
        #[doc(hidden)] pub fn open(_: u32) {}
        impl Log {
            pub fn name(&self, _: &str) -> &str { &self.name }
            pub fn stats(&self) -> Stats { todo!() }
            pub fn unnameable(&self) -> private::Unnameable { todo!() }
            pub async fn flush(&self) {}
        }
    """,
}
BOXED = "fn flush(&self) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send + '_>> { Box::pin(async {}) }"


def run(folder: Path, old: str, new: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    assert any(old in text for text in FILES.values())
    (folder / "inner").mkdir()
    for name, text in FILES.items():
        (folder / name).write_text(text.replace(old, new))
    cargo = ["cargo", "clippy", "--quiet", "--offline", "--workspace", "--all-targets", "--message-format=json"]
    messages = subprocess.check_output(cargo, cwd=folder, env=os.environ | {"CARGO_TARGET_DIR": "target"}, text=True)
    command = [sys.executable, "-B", str(Path(__file__).with_name("rust_api.py")), *arguments]
    return subprocess.run(command, cwd=folder, input=messages, capture_output=True, text=True)


@pytest.fixture(scope="module")
def lists(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("recorded")
    result = run(folder, "", "", "--print")
    if "--print needs the Rust release" in result.stderr:
        pytest.skip(result.stderr)
    assert result.returncode == 0, result.stderr
    (folder / "list.txt").write_text(result.stdout)
    return folder


@pytest.mark.parametrize("old, new", [
    ("async fn flush(&self) {}", BOXED),
    ("impl Log {", "pub mod new {} pub fn new(_: &Log) {} impl Log { pub(crate) fn new() {}"),
    ("name: String", "name: String, size: u8"),
    ("pub bytes: u64", "pub bytes: u64, pub files: u64"),
])
def test_a_compatible_change_passes(lists: Path, tmp_path: Path, old: str, new: str) -> None:
    result = run(tmp_path, old, new, f"--lists={lists}")
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("old, new, problem", [
    (", open}", "}", "broken: fn ottla::log::open"),
    ("_: u32", "_: u64", "broken: fn ottla::log::open"),
    ("pub fn name", "fn name", "broken: fn Log::name"),
    ("pub bytes: u64", "pub bytes: u32", "broken: field Stats::bytes"),
    ("id: i8", "id: i16", "removed or changed: field Unnameable::id"),
    ("sync: bool", "sync: bool, private: u8", "broken: literal Options"),
    ("Read,", "Read, Append,", "broken: match Mode"),
    ("#[derive(Clone)]", "", "broken: impl Options"),
    ("async fn flush(&self) {}", BOXED.replace(" + Send", ""), "broken: fn Log::flush"),
    ("fn sync(&self) {}", "fn sync(&self);", "added: required Disk::sync"),
    ("impl Log {", "impl Log { #[doc(hidden)] pub fn new() {}", "added: fn Log::new"),
    ("name: String", "pub name: String", "added: field Log::name"),
    ("{Disk, Log, Mode, Options, open}", "*", "wildcard: pub use inner"),
    ("pub enum", "/** [`Missing`] */ pub enum", "unresolved link"),
])
def test_an_incompatible_change_fails(lists: Path, tmp_path: Path, old: str, new: str, problem: str) -> None:
    result = run(tmp_path, old, new, f"--lists={lists}", "-D", "warnings")
    assert result.returncode == 1
    assert problem in result.stderr
