//! A crate without code that depends on every third-party crate in the workspace. The tests of every crate depend on
//! it.
//!
//! Cargo selects the features of third-party crates from the packages on its command line. Without this crate, each
//! package's tests would recompile tokio, RocksDB and the other dependencies with different features.
//!
//! `ottla-tidy` checks that the list of dependencies is complete.
