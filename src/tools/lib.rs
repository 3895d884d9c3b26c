//! The commands that are clients of a cluster, Ottla's or any other. All of them use `ottla_client`.
//!
//! * [`doctor`]: which APIs and behaviours a broker has;
//! * [`kafka_tools`]: what health checks and start scripts ask of Kafka's tools;
//! * [`redrive`]: dead letters go back to their topics;
//! * [`topic_restore`]: one topic from backups into a live cluster.

pub mod doctor;
pub mod kafka_tools;
pub mod redrive;
pub mod topic_restore;
