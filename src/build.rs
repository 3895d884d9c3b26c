//! The build script of the `ottla` package: sets `OTTLA_COMMIT`, chooses linker options that shrink the binary, and
//! checks that RocksDB syncs durably on macOS.
//!
//! An `OTTLA_COMMIT` in the environment takes precedence, for builds outside a Git checkout.

#![allow(clippy::print_stdout, clippy::disallowed_methods, reason = "Cargo talks to it by stdout and variables")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const COMMIT_DIGITS: usize = 8;

/// Part of an error message that RocksDB contains only if it was compiled with `HAVE_FULLFSYNC`.
const FULL_SYNC_MARKER: &[u8] = b"fcntl(F_FULLFSYNC)";

/// The first option merges identical functions, which requires lld. The second packs relocations, which requires glibc
/// 2.36.
const LINKER_OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    println!("cargo::rerun-if-env-changed=OTTLA_COMMIT");
    let given = env::var("OTTLA_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out_commit).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=OTTLA_COMMIT={}", commit.chars().take(COMMIT_DIGITS).collect::<String>());
    // The variable is missing if RocksDB is not compiled, as for Clippy.
    if env::var_os("CARGO_CFG_TARGET_OS").is_some_and(|os| os == "macos")
        && let Some(directory) = env::var_os("DEP_ROCKSDB_OUT_DIR")
        && let Ok(archive) = fs::read(Path::new(&directory).join("librocksdb.a"))
    {
        assert!(
            archive.windows(FULL_SYNC_MARKER.len()).any(|bytes| bytes == FULL_SYNC_MARKER),
            "RocksDB was compiled without HAVE_FULLFSYNC, so synced data could be lost in a power failure. \
             Set CXXFLAGS=-DHAVE_FULLFSYNC; see docs/decisions/0005-one-profile.md"
        );
    }
    if is_native_linux_build() {
        for option in LINKER_OPTIONS.into_iter().filter(|option| links_and_runs(option) == Some(true)) {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
}

/// A build with another compiler or linker, such as a release for an older glibc, may not be meant for this machine.
fn is_native_linux_build() -> bool {
    println!("cargo::rerun-if-env-changed=CC");
    env::consts::OS == "linux"
        && env::var_os("HOST") == env::var_os("TARGET")
        && ["CC", "RUSTC_LINKER"].iter().all(|name| env::var_os(name).is_none())
}

/// Tries a linker option on an empty program.
fn links_and_runs(option: &str) -> Option<bool> {
    let program = PathBuf::from(env::var_os("OUT_DIR")?).join("probe");
    let source = program.with_extension("rs");
    fs::write(&source, "fn main() {}").ok()?;
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.args(flags.split_terminator('\x1f')).arg(format!("-Clink-arg={option}")).arg(source).arg("-o").arg(&program);
    Some(rustc.output().ok()?.status.success() && Command::new(program).output().ok()?.status.success())
}

fn checked_out_commit() -> Option<String> {
    // An unpacked archive may lie inside another project's repository.
    if !Path::new(".git").exists() {
        return None;
    }
    // The reflog changes with every commit, even if the branch has no file of its own.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
