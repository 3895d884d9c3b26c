//! The wire format of the private API that carries admin requests. Its headers have no tagged fields.
//!
//! ```text
//! request:   request name, a line feed, the request as JSON
//! response:  throttle time in ms (i32), error code (i16), then the response as JSON or the error message
//! ```

/// The API key, next to that of the quorum API. The API has only version 0 and is served on broker listeners.
pub const ADMIN_API: i16 = 1001;

/// ApiVersions advertises the API only to clients with this software name, so that all other clients see only Kafka's
/// APIs.
pub const ADMIN_SOFTWARE_NAME: &str = "ottla";

/// The maximum size of a request. The next constant is the maximum size of a response.
pub const REQUEST_BYTES_MAX: usize = 4 << 20;
pub const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Builds the body of a request.
pub fn encode_request_body(name: &str, json: &[u8]) -> Vec<u8> {
    [name.as_bytes(), b"\n", json].concat()
}

/// Splits the body of a request into its name and its JSON.
pub fn split_request(body: &[u8]) -> Option<(&str, &[u8])> {
    let end = body.iter().position(|byte| *byte == b'\n')?;
    Some((std::str::from_utf8(&body[..end]).ok()?, &body[end + 1..]))
}

/// The fixed fields at the start of a response body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ResponseHead {
    pub throttle_time_ms: i32,
    pub error_code: i16,
}

impl ResponseHead {
    pub fn to_bytes(self) -> Vec<u8> {
        [&self.throttle_time_ms.to_be_bytes()[..], &self.error_code.to_be_bytes()].concat()
    }

    /// Splits a response body into its fixed fields and the payload.
    pub fn split(body: &[u8]) -> Option<(ResponseHead, &[u8])> {
        let (throttle, rest) = body.split_first_chunk()?;
        let (code, rest) = rest.split_first_chunk()?;
        let head =
            ResponseHead { throttle_time_ms: i32::from_be_bytes(*throttle), error_code: i16::from_be_bytes(*code) };
        Some((head, rest))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_read_back_and_short_ones_do_not() {
        assert_eq!(split_request(&encode_request_body("clients", b"{\n}")), Some(("clients", &b"{\n}"[..])));
        assert_eq!((split_request(b"clients"), split_request(b"\xff\n{}")), (None, None));
        let head = ResponseHead { throttle_time_ms: 300, error_code: 31 };
        assert_eq!(head.to_bytes(), [0, 0, 1, 44, 0, 31]);
        assert_eq!(ResponseHead::split(&[0, 0, 1, 44, 0, 31, 7]), Some((head, &[7][..])));
        assert_eq!(ResponseHead::split(&[0; 5]), None);
    }
}
