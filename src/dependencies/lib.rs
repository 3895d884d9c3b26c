//! No code: this crate depends on every outside crate of the workspace, and the tests of every crate depend on it.
//!
//! Cargo chooses the features of outside crates by the packages on its command line. Without this crate, the tests of
//! each package would compile tokio, RocksDB and the rest again, with other features.
