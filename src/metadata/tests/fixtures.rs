//! Shared fixtures for the metadata tests: an environment without sockets, and access to the files next to the tests.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_base::env::{BoxFuture, Duplex, Env, Listener, Net};

struct NoSockets;

impl Net for NoSockets {
    fn bind<'a>(&'a self, _: &'a str, _: u16) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async { Err(io::Error::other("metadata opens no sockets")) })
    }

    fn connect<'a>(&'a self, _: &'a str, _: u16) -> BoxFuture<'a, io::Result<Box<dyn Duplex>>> {
        Box::pin(async { Err(io::Error::other("metadata opens no sockets")) })
    }
}

/// An environment whose clock only moves when no task has anything to do.
pub fn simulated(seed: u64) -> Env {
    Env::simulated(seed, 1_700_000_000_000, Arc::new(NoSockets))
}

fn path(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "scripts", name].iter().collect()
}

/// The text of a file in `scripts/`.
pub fn read_script(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Compares `actual` with a file in `scripts/`. `UPDATE=1` rewrites the file.
pub fn expect_file(name: &str, actual: &str) {
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path(name), actual).unwrap();
        return;
    }
    let expected = read_script(name);
    for (line, (expected, actual)) in expected.lines().zip(actual.lines()).enumerate() {
        assert_eq!(actual, expected, "{name}:{}", line + 1);
    }
    assert_eq!(actual.lines().count(), expected.lines().count(), "{name} has another length");
}
