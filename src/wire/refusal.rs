//! The minimal error response for any API, for requests that must not reach a handler.
//!
//! Invariant: the error goes into the top-level error field of the response. If a version has no such field, the error
//! is omitted.

use bytes::{BufMut, Bytes, BytesMut};

use super::primitives::{put_length, put_string_length, put_unsigned_varint};
use super::schema::{self, Kind, Scalar, Struct};

const ERROR: &str = "error_code";

/// The body of a response with this error and nothing else; `None` if there is no such API or version.
pub fn refusal(api_key: i16, version: i16, error: i16) -> Option<Bytes> {
    let mut out = BytesMut::new();
    let body = &schema::response(api_key, version)?.body;
    for field in &body.fields {
        match &field.kind {
            Kind::Scalar(Scalar::I16) if field.name == ERROR => out.put_i16(error),
            kind => put_minimal(&mut out, kind),
        }
    }
    put_empty_tags(&mut out, body);
    Some(out.freeze())
}

/// Writes the minimal value of this kind: zero, null or empty.
fn put_minimal(out: &mut BytesMut, kind: &Kind) {
    match kind {
        Kind::Scalar(scalar) => out.put_bytes(0, scalar.bytes()),
        Kind::String { compact, nullable } => put_string_length(out, *compact, (!nullable).then_some(0)),
        Kind::Bytes { compact, nullable, .. } => put_length(out, *compact, (!nullable).then_some(0)),
        // Clients iterate over a list without checking for null.
        Kind::Array { compact, .. } => put_length(out, *compact, Some(0)),
        Kind::Struct { nullable: true, .. } => out.put_i8(-1),
        Kind::Struct { nullable: false, shape } => {
            shape.fields.iter().for_each(|field| put_minimal(out, &field.kind));
            put_empty_tags(out, shape);
        }
    }
}

fn put_empty_tags(out: &mut BytesMut, shape: &Struct) {
    if shape.tagged.is_some() {
        put_unsigned_varint(out, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard;
    use crate::schema::Direction;

    #[test]
    fn every_response_can_be_read() {
        for message in schema::messages().filter(|message| message.direction == Direction::Response) {
            for version in message.version_min..=message.version_max {
                let body = refusal(message.api_key, version, 34).unwrap();
                assert_eq!(guard::walk(message, &body), Ok(body.len()), "{} v{version}", message.name);
            }
        }
        assert_eq!(refusal(12, 1, 34).as_deref(), Some(&[0, 0, 0, 0, 0, 34][..]), "Heartbeat: throttled, error");
        assert_eq!(refusal(-1, 0, 34), None);
    }
}
