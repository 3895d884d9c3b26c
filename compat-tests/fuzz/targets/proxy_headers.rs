//! The PROXY protocol header, version 1 or 2.
//!
//! Input: the first bytes of a connection.

#![no_main]

#[path = "../../../src/network/proxy_header.rs"]
mod proxy_header;

use futures_util::FutureExt;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let Some((client, length)) = read(data) else { return };
    assert_eq!(read(&data[..length]), Some((client, length)), "what follows a header does not affect it");
    assert_eq!(read(&data[..length - 1]), None, "a truncated header is rejected");
});

/// The client's address, and the length of the header.
fn read(bytes: &[u8]) -> Option<(Option<std::net::SocketAddr>, usize)> {
    let mut rest = bytes;
    let client = proxy_header::read_proxy_header(&mut rest).now_or_never().expect("the stream never waits").ok()?;
    Some((client, bytes.len() - rest.len()))
}
