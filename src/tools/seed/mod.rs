//! `ottla dev --seed`: topics, schemas and records from a directory.
//!
//! * `files` reads the directory, before the cluster starts.
//! * `loading` applies it to the running cluster.

mod files;
mod loading;

pub use files::Seed;
pub use loading::{SeedTarget, load_seed};
