//! The commands that are clients of a cluster, Ottla's or any other. Kafka's requests go through `ottla_client`.
//!
//! * [`access`]: users, roles and ACLs;
//! * [`balancing`]: draining and removing brokers, and balancing their replicas;
//! * [`doctor`]: which APIs and behaviours a broker has;
//! * [`groups`]: how groups are doing, resetting their offsets, deleting them;
//! * [`kafka_tools`]: what health checks and start scripts ask of Kafka's tools;
//! * [`migrate`]: what a move from another cluster needs, and whether two clusters hold the same;
//! * [`mirrors`]: ordering and following the mirrors of other clusters;
//! * [`receipt`]: what an order to erase records or to change keys has reached;
//! * [`records`]: lines become records, and records become lines;
//! * [`redrive`]: dead letters go back to their topics;
//! * [`remote_registry`]: the subjects and schemas of a schema registry;
//! * [`topic_restore`]: one topic from backups into a live cluster;
//! * [`upgrade`]: the state of a rolling upgrade, and its finalization.

pub mod access;
pub mod balancing;
pub mod doctor;
pub mod groups;
pub mod kafka_tools;
pub mod migrate;
pub mod mirrors;
pub mod receipt;
pub mod records;
pub mod redrive;
pub mod remote_registry;
pub mod topic_restore;
pub mod upgrade;
