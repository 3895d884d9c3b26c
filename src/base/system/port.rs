//! A free port, for a listener that binds it later.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};

/// A TCP port of 127.0.0.1 from `reserve_port`. Keep it for as long as a listener may want to bind the port.
#[derive(Debug)]
pub struct ReservedPort {
    pub(super) port: u16,
    pub(super) _socket: Option<Socket>,
}

impl ReservedPort {
    pub fn port(&self) -> u16 {
        self.port
    }
}

/// Returns a socket that is bound to a free port of 127.0.0.1 but is not listening, together with that port.
pub(super) fn bind_free_port() -> io::Result<(Socket, u16)> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let port = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?.port();
    Ok((socket, port))
}
