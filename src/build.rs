//! The build script of the `ottla` package: sets `OTTLA_COMMIT` to the commit that is being built.
//!
//! A value in the environment takes precedence, for builds outside a Git checkout.

#![allow(clippy::print_stdout, reason = "Cargo reads a build script's standard output")]

use std::path::Path;
use std::process::Command;

const COMMIT_DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=OTTLA_COMMIT");
    let given = std::env::var("OTTLA_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out_commit).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=OTTLA_COMMIT={}", commit.chars().take(COMMIT_DIGITS).collect::<String>());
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
