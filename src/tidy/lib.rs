//! Checks of the source tree that Cargo and Clippy cannot perform.
//!
//! Main modules:
//! * `crates` and `cycles`: crate dependencies and import cycles.
//! * `files` and `structure`: file and function sizes, type names, and links in the manual.
//! * `systems` and `adapters`: confinement of Linux-specific code and of the legacy adapters.
//!
//! This crate has no dependencies, so its tests run within seconds of any edit. Each rule is a function from files to
//! violations, with one test on the source tree and one on an example that breaks the rule.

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
