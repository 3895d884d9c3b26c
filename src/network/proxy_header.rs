//! Reads the PROXY protocol header, version 1 or 2, in which a load balancer passes on the client's address.
//!
//! Invariant: no byte after the header is read, because TLS or a Kafka request follows it.

use std::io;
use std::net::SocketAddr;

use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

const TEXT_START: &[u8; 4] = b"PROX";
const TEXT_BYTES_MAX: usize = 107;
/// The signature, the command, the address family, and the length of the rest.
const BINARY_FIXED_BYTES: usize = 16;
/// Version 2, with the command LOCAL.
const BINARY_LOCAL: u8 = 0x20;

/// The client's address; `None` for a connection of the proxy itself, such as a health check.
pub async fn read_proxy_header(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<SocketAddr>> {
    let invalid = |why: String| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut header = vec![0; 4];
    stream.read_exact(&mut header).await?;
    if header == TEXT_START {
        while header.last() != Some(&b'\n') && header.len() < TEXT_BYTES_MAX {
            header.push(stream.read_u8().await?);
        }
        let parsed = v1::Header::try_from(&header[..]).map_err(|why| invalid(format!("invalid header: {why}")))?;
        return Ok(match parsed.addresses {
            v1::Addresses::Tcp4(it) => Some((it.source_address, it.source_port).into()),
            v1::Addresses::Tcp6(it) => Some((it.source_address, it.source_port).into()),
            v1::Addresses::Unknown => None,
        });
    }
    if v2::PROTOCOL_PREFIX.starts_with(&header) {
        header.resize(BINARY_FIXED_BYTES, 0);
        stream.read_exact(&mut header[4..]).await?;
    }
    if !header.starts_with(v2::PROTOCOL_PREFIX) {
        return Err(invalid("the connection does not begin with a header".into()));
    }
    header.resize(BINARY_FIXED_BYTES + usize::from(u16::from_be_bytes([header[14], header[15]])), 0);
    stream.read_exact(&mut header[BINARY_FIXED_BYTES..]).await?;
    // The receiver must ignore the address family of a LOCAL header.
    if header[v2::PROTOCOL_PREFIX.len()] == BINARY_LOCAL {
        return Ok(None);
    }
    let parsed = v2::Header::try_from(&header[..]).map_err(|why| invalid(format!("invalid header: {why}")))?;
    Ok(match parsed.addresses {
        v2::Addresses::IPv4(it) => Some((it.source_address, it.source_port).into()),
        v2::Addresses::IPv6(it) => Some((it.source_address, it.source_port).into()),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

    #[tokio::test]
    async fn exactly_the_header_is_read() {
        let with_extension = [SIGNATURE, b"\x21\x11\0\x10\x0a\0\0\x07\x0a\0\0\x01\x01\0\x23\x84\x04\0\x01x"].concat();
        let health_check = [SIGNATURE, b"\x20\0\0\0"].concat();
        for (header, client) in [
            (&b"PROXY TCP4 10.0.0.7 10.0.0.1 256 9092\r\n"[..], Some("10.0.0.7:256")),
            (b"PROXY TCP6 fd00::7 fd00::1 256 9092\r\n", Some("[fd00::7]:256")),
            (b"PROXY UNKNOWN\r\n", None),
            (&with_extension, Some("10.0.0.7:256")),
            (&health_check, None),
            (&[SIGNATURE, b"\x20\x11\0\0"].concat(), None),
        ] {
            let bytes = [header, b"next"].concat();
            let mut rest = &bytes[..];
            let found = read_proxy_header(&mut rest).await.unwrap();
            assert_eq!((found.map(|it| it.to_string()).as_deref(), rest), (client, &b"next"[..]));
        }
    }

    #[tokio::test]
    async fn anything_else_is_an_error() {
        let endless = [&b"PROXY "[..], &[b'x'; 200]].concat();
        let short = [SIGNATURE, b"\x21\x11\0\x01x"].concat();
        for mut bytes in [&b"\0\0\0\x10request"[..], b"PROXY TCP4 a b 1 2\r\n", &endless, &short] {
            assert_eq!(read_proxy_header(&mut bytes).await.unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
