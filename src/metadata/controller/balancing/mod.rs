//! Draining and balancing: the controller moves replicas automatically, as ordinary reassignments (decision 27).
//!
//! ```text
//! requests (settings) ─┐
//! presence ──────────┼─> goals ─> planner (layout, equalize) ─> steps: a few reassignments at a time
//! usage of disks ────┘                 └─> report
//! ```
//!
//! `task` drives the process, and shares `state` with the code that handles queries from brokers. All other files are
//! pure.

mod equalize;
mod layout;
pub(super) mod planner;
mod presence;
mod report;
pub mod requests;
pub mod state;
mod steps;
pub mod task;
#[cfg(test)]
mod tests;
pub mod usage;
