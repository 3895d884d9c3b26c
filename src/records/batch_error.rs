//! The error type for reading record batches.

use std::fmt;

use ottla_base::error::ErrorCode;

/// The reason why a buffer cannot be read as a record batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchError {
    /// The buffer is shorter than a header, or shorter than the length that the header declares.
    Truncated,
    /// The length field is smaller than a header.
    Length(i32),
    /// A format other than v2.
    Magic(i8),
    /// An unknown compression codec.
    Codec(i16),
    /// A record cannot be parsed; the text gives the reason.
    Record(&'static str),
    /// The codec rejected the block of records.
    Compression(String),
    /// The batch exceeds the caller's limit once decompressed or re-encoded.
    TooLarge,
}

impl BatchError {
    /// The error code returned to the producer.
    pub fn code(&self) -> ErrorCode {
        match self {
            BatchError::Truncated | BatchError::Length(_) => ErrorCode::CorruptMessage,
            BatchError::TooLarge => ErrorCode::MessageTooLarge,
            BatchError::Codec(_) => ErrorCode::UnsupportedCompressionType,
            BatchError::Magic(_) | BatchError::Record(_) | BatchError::Compression(_) => ErrorCode::InvalidRecord,
        }
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BatchError::Truncated => f.write_str("The record batch is truncated"),
            BatchError::Length(length) => write!(f, "The record batch has an invalid length of {length}"),
            BatchError::Magic(magic) => write!(f, "The record batch has magic {magic} instead of 2"),
            BatchError::Codec(id) => write!(f, "Unknown compression type id: {id}"),
            BatchError::Record(what) => write!(f, "Invalid record: {what}"),
            BatchError::Compression(what) => write!(f, "Failed to decompress record stream: {what}"),
            BatchError::TooLarge => f.write_str("The decompressed record batch is too large"),
        }
    }
}

impl std::error::Error for BatchError {}
