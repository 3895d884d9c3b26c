//! Seed directories: `ottla apply`, `ottla export-config`, `ottla start --apply` and `ottla dev --seed`.
//!
//! ```text
//!  files, json_files, names    read a directory into a `Seed`, without a cluster
//!  plan                        compares it with a cluster, has the cluster validate the changes, and makes them
//!  topics groups records ...   one kind of resource each; `settings` and `batches` are shared
//!  export                      writes the files from a cluster
//!  loading                     the steps that only `ottla dev` has
//! ```
//!
//! Invariant: no state is kept between runs. The plan follows from the files and the cluster alone, so repeating a run
//! that failed makes the remaining changes.

mod acls;
mod batches;
mod change;
mod data_loss;
mod export;
mod files;
mod groups;
mod journal;
mod json_files;
mod loading;
mod lockout;
mod names;
mod plan;
mod policies;
mod quotas;
mod record_rules;
mod records;
mod schemas;
mod settings;
mod target;
mod topic_checks;
mod topics;

pub use change::{Action, Change, PlanSummary};
pub use export::SeedExport;
pub use files::Seed;
pub use loading::{SeedTarget, load_seed};
pub use plan::ApplyPlan;
pub use target::{ApplyError, ApplyMode, ApplyOptions, ApplyTarget, ManagedKind};
