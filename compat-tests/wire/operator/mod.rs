//! Operator tests: the program as an operator uses it, beside a running broker and on the directories it leaves.
//!
//! * ground: `broker` runs the built program on a directory and a port of its own; clients are those of the wire tests;
//! * `backup`: copies of a running broker, put back;
//! * `data_dirs`: directories that are missing, swapped, old or damaged;
//! * `doctor`: probes of a broker;
//! * `dump`: what is stored, readable;
//! * `formats`: data directories of earlier releases;
//! * `logging`: the filter of the log, and Kafka's loggers;
//! * `moves`: a broker killed while a replica moves between its directories;
//! * `redrive`: dead letters sent back;
//! * `restore_topic`: batches that choose their offsets;
//! * `settings`: what people write, in every encoding; signals and closed pipes;
//! * `storage`: what kafka-storage.sh does;
//! * `topics`: what health checks ask of Kafka's tools;
//! * `verify`: every byte that is changed in a data directory is found.
//!
//! `OTTLA_FLIPS` is the number of bytes that are changed, one at a time: 400 unless it says otherwise.
//!
//! These tests are a module of the wire tests' program. The scripts run them apart from the others: a process that
//! is being started holds, for a moment, the file locks and sockets of every broker in this one.
//!
//! Invariants: no test sleeps; a broker is gone when its test ends, however it ends.

#![allow(clippy::disallowed_methods, reason = "tests have no Env")]

mod backup;
mod broker;
mod data_dirs;
mod doctor;
mod dump;
mod formats;
mod groups;
mod logging;
mod moves;
mod redrive;
mod restore_topic;
mod settings;
mod storage;
mod topics;
mod verify;
