//! Tests of the source tree itself: what Cargo and clippy cannot check.
//!
//! This crate imports nothing, so its tests run within seconds of any edit. Each rule is a function from files to
//! complaints, with one test on the tree and one on a file that breaks the rule.

#[cfg(test)]
mod adapters;
#[cfg(test)]
mod crates;
#[cfg(test)]
mod cycles;
#[cfg(test)]
mod files;
#[cfg(test)]
mod rules;
mod sources;
#[cfg(test)]
mod structure;
#[cfg(test)]
mod systems;

pub use sources::{pages, root, sources};
