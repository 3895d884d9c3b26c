//! Host names: this machine's own name, and listening on all addresses of a name.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is the door")]

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket};

/// The canonical name of this machine, as Java's `InetAddress.getLocalHost().getCanonicalHostName()` gives it: the name
/// of its first address, or that address if it has no name of its own. Fails if the host name has no address. Blocks
/// for as long as the name servers take.
pub fn canonical_host_name() -> io::Result<String> {
    let host_name = dns_lookup::get_hostname()?;
    let address = addresses_of(&host_name)
        .and_then(|addresses| addresses.first().copied().ok_or_else(|| io::Error::other("no addresses found")))
        .map_err(|why| io::Error::new(why.kind(), format!("cannot resolve host name {host_name}: {why}")))?;
    let name = dns_lookup::lookup_addr(&address).ok();
    // Clients could not use a name that resolves to another address.
    let name = name.filter(|name| addresses_of(name).is_ok_and(|addresses| addresses.contains(&address)));
    Ok(name.unwrap_or_else(|| address.to_string()))
}

/// The addresses of `name`, IPv4 first, as in Java.
fn addresses_of(name: &str) -> io::Result<Vec<IpAddr>> {
    let mut addresses: Vec<IpAddr> = dns_lookup::lookup_host(name)?.collect();
    addresses.sort_by_key(IpAddr::is_ipv6);
    Ok(addresses)
}

/// The addresses of `host`. `localhost` resolves even without a hosts file (RFC 6761).
pub(super) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    match tokio::net::lookup_host((host, port)).await {
        Ok(addresses) => Ok(addresses.collect()),
        Err(_) if host.eq_ignore_ascii_case("localhost") => Ok(loopback(port).to_vec()),
        Err(why) => Err(why),
    }
}

fn loopback(port: u16) -> [SocketAddr; 2] {
    [(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]
}

/// The accept backlog. The kernel applies its own limit as well (`net.core.somaxconn`).
pub(super) const BACKLOG: u32 = 1024;

/// How many ports are tried when the port that the system chose is not free on every address.
const BIND_ATTEMPTS_MAX: u32 = 16;

/// Listens on every address of `host` that this machine has: a client of `localhost` may try `127.0.0.1` or `::1` only.
pub(super) async fn bind_name(host: &str, port: u16) -> io::Result<Vec<TcpListener>> {
    let mut addresses = resolve(host, port).await?;
    addresses.sort_by_key(SocketAddr::is_ipv6);
    addresses.dedup();
    let mut tried = 1;
    loop {
        match bind_each(&addresses).await {
            Err(why) if port == 0 && why.kind() == io::ErrorKind::AddrInUse && tried < BIND_ATTEMPTS_MAX => tried += 1,
            outcome => return outcome,
        }
    }
}

/// Listens on all `addresses`, with one port. Addresses that this machine lacks are skipped, unless it lacks all.
async fn bind_each(addresses: &[SocketAddr]) -> io::Result<Vec<TcpListener>> {
    let mut bound: Vec<TcpListener> = Vec::new();
    let mut absent = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        let mut address = *address;
        if let Some(first) = bound.first() {
            address.set_port(first.local_addr()?.port());
        }
        match listen(address) {
            Ok(listener) => bound.push(listener),
            Err(why) if matches!(why.raw_os_error(), Some(libc::EAFNOSUPPORT | libc::EADDRNOTAVAIL)) => absent = why,
            Err(why) => return Err(io::Error::new(why.kind(), format!("{address}: {why}"))),
        }
    }
    if bound.is_empty() { Err(absent) } else { Ok(bound) }
}

pub(super) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A restart must not wait for old connections in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_address_of_a_name_is_bound_on_one_port() {
        let bound = bind_each(&loopback(0)).await.unwrap();
        let port = bound[0].local_addr().unwrap().port();
        for listener in &bound {
            let address = listener.local_addr().unwrap();
            assert_eq!(address.port(), port);
            let (connected, accepted) = tokio::join!(tokio::net::TcpStream::connect(address), listener.accept());
            assert!(connected.is_ok() && accepted.is_ok(), "{address}");
        }
        // A machine without IPv6 has one of them.
        let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
        assert_eq!(bound.len(), 1 + usize::from(has_ipv6));
    }

    #[tokio::test]
    async fn an_address_of_another_machine_is_left_out() {
        let elsewhere = SocketAddr::from(([192, 0, 2, 77], 0));
        let [here, _] = loopback(0);
        assert_eq!(bind_each(&[elsewhere, here]).await.unwrap().len(), 1);
        assert_eq!(bind_each(&[elsewhere]).await.unwrap_err().kind(), io::ErrorKind::AddrNotAvailable);
    }

    #[tokio::test]
    async fn a_port_that_is_taken_on_one_address_is_refused() {
        let taken = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = taken.local_addr().unwrap().port();
        assert_eq!(bind_each(&loopback(port)).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }
}
