//! The logic of the commands that connect to an Ottla or Kafka cluster. The CLI and the console share it. All Kafka
//! requests go through `ottla_client`.
//!
//! * [`access`]: users, roles and ACLs.
//! * [`balancing`]: draining and removing brokers, and balancing replicas.
//! * [`change_warnings`]: previewing changes that delete records or name an unusable topic.
//! * [`demo`]: the shop of `ottla dev --demo`.
//! * [`connect`]: the connectors of Kafka Connect, with the lag of their consumer groups.
//! * [`doctor`]: probing a broker's APIs and behaviour.
//! * [`groups`]: describing groups, resetting their offsets and deleting them.
//! * [`kafka_tools`]: the subset of Kafka's tools that health checks and startup scripts use.
//! * [`migrate`]: checking a cluster before a migration, and comparing two clusters.
//! * [`mirrors`]: controlling and monitoring mirrors.
//! * [`policies`]: reading and changing topic policies, and finding the topics that violate them.
//! * [`proto_imports`]: finding the files that a Protobuf schema imports.
//! * [`quantities`]: parsing times, durations and sizes.
//! * [`receipt`]: the progress and result of an erasure or key job.
//! * [`records`]: converting between lines of text and records.
//! * [`redrive`]: returning dead-letter records to their original topics.
//! * [`remote_registry`]: the subjects and schemas of a schema registry.
//! * [`seed`]: making a cluster match the files in a directory, and writing those files.
//! * [`topic_restore`]: restoring one topic from backups into a running cluster.
//! * [`upgrade`]: the status of a rolling upgrade, and its finalization.
//!
//! Test suites in `compat-tests`: `commands`, `public-api`, `migrate`, `twin-tools`, `http-limits`, `policies`,
//! `apply`.

pub mod access;
pub mod balancing;
pub mod change_warnings;
pub mod connect;
pub mod delay_routes;
pub mod demo;
pub mod doctor;
mod error;
pub mod groups;
pub mod kafka_tools;
pub mod migrate;
pub mod mirrors;
pub mod policies;
pub mod proto_imports;
pub mod quantities;
pub mod receipt;
pub mod records;
pub mod redrive;
pub mod remote_registry;
mod retention_settings;
pub mod seed;
pub mod topic_restore;
pub mod upgrade;

pub use error::ToolError;
