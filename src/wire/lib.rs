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

/// The key of the quorum's private API, for the requests that quorum members, and brokers outside the quorum, send to
/// its controllers. It is served only on controller listeners and is never advertised. Its bodies are opaque here; its
/// headers have tagged fields, like those of every recent API.
pub const PRIVATE_API: i16 = 1000;

/// The reason why bytes could not be parsed. It is only logged: the connection is closed without a response, as in
/// Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Malformed {
    /// What is wrong.
    pub reason: &'static str,
    /// The position of the error in the bytes that were parsed.
    pub at: usize,
}

impl std::fmt::Display for Malformed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} at byte {}", self.reason, self.at)
    }
}
