//! The Kafka wire protocol: frames, headers, message schemas and response buffers.
//!
//! A request arrives as a [`frame`], which has a four-byte size prefix, and starts with a [`header`]. [`guard`]
//! validates the lengths in the body against its [`schema`] before the protocol crate decodes it. A response is sent as
//! a [`reply::Response`]: one buffer plus any number of zero-copy slices.
//!
//! [`bridge`] converts requests and responses of API versions that the protocol crate lacks, and [`text`] handles
//! strings that the crate rejects. [`generate`] creates random message bodies for tests.
//!
//! Invariants:
//! * This crate opens no socket and never awaits.
//! * Every length that is read from the wire is checked against the remaining bytes before it is used.
//! * The guard always runs before the protocol crate decodes, because that crate allocates memory for any array length
//!   that it reads.
//!
//! Main test suites: `java`, `python-confluent`, `franz-go`, `old-clients`, `hostile`.
//! `compat-tests/run.py --list --for src/wire` lists all of them.

pub mod bridge;
pub mod frame;
pub mod generate;
pub mod guard;
pub mod header;
pub mod primitives;
pub mod refusal;
pub mod reply;
pub mod schema;
pub mod text;

/// The key of the quorum's private API: what members of the quorum, and brokers outside it, ask its controllers. It is
/// served on the listeners of controllers only and is never advertised. Its bodies are opaque here; its headers have
/// tagged fields, as those of every recent API.
pub const PRIVATE_API: i16 = 1000;

/// Why bytes could not be read as what they should be. Only ever logged: the connection is closed without an answer, as
/// Kafka does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed {
    /// What is wrong.
    pub reason: &'static str,
    /// Position of the offence in the bytes that were walked.
    pub at: usize,
}

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at byte {}", self.reason, self.at)
    }
}
