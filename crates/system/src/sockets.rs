//! Options, addresses and rejection of accepted sockets, for nodes and for the proxy.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use pycluster_resp::memcached_binary::{Header, REQUEST_MAGIC};
use pycluster_resp::{Protocol, Reply};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, sockopt};

pub const MAX_CLIENTS_ERROR: &str = "ERR max number of clients reached";
pub const PROTECTED_MODE_ERROR: &str = "DENIED protected mode is on and no password is set. A client on another machine \
     needs a certificate, or a user that has a password. If certificates are required, so does another system user, \
     unless --unixsocketperm admits it. Set a password (--requirepass), or pass --protected-mode no if all clients \
     that can connect are trusted.";

const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// Returns whether the peer has closed its sending side or reset the connection, even if input remains unread.
pub fn has_hung_up(socket: &OwnedFd) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1)
}

/// Enables TCP_NODELAY and keepalive. Errors are ignored, because they only increase latency or delay the
/// detection of a dead peer.
pub fn set_tcp_options(socket: &OwnedFd, keepalive_s: i64) {
    let _ = sockopt::set_tcp_nodelay(socket, true);
    if keepalive_s > 0 {
        let idle = std::time::Duration::from_secs(keepalive_s as u64);
        let _ = sockopt::set_socket_keepalive(socket, true);
        let _ = sockopt::set_tcp_keepidle(socket, idle);
        let _ = sockopt::set_tcp_keepintvl(socket, (idle / 3).max(std::time::Duration::from_secs(1)));
        let _ = sockopt::set_tcp_keepcnt(socket, 3);
    }
}

/// Sends an error to a connection that is about to be closed. `protocol` is `None` for a TLS client, which gets no reply.
pub fn send_rejection(socket: &OwnedFd, reason: &str, protocol: Option<Protocol>) {
    // Read pending input first. Closing with unread input resets the connection, which could discard the
    // error reply.
    let mut sent = [0u8; 1024];
    let sent_bytes = net::recv(socket, &mut sent, RecvFlags::DONTWAIT).map_or(0, |(count, _)| count);
    if let Some(protocol) = protocol.filter(|_| sent[0] != TLS_HANDSHAKE_BYTE) {
        // Best effort: the connection is closed anyway.
        let reply = encode_rejection(&sent[..sent_bytes], reason.as_bytes(), protocol);
        let _ = net::send(socket, &reply, SendFlags::NOSIGNAL);
    }
    // A request may have arrived in the meantime.
    let _ = net::recv(socket, &mut sent, RecvFlags::DONTWAIT);
}

/// Encodes an error for a connection whose input so far is `received`.
pub fn encode_rejection(received: &[u8], reason: &[u8], protocol: Protocol) -> Vec<u8> {
    // A binary client can be recognised only if its first request has arrived.
    let mut reply = match Header::read(received) {
        Some(header) if protocol.is_memcached() && received[0] == REQUEST_MAGIC => {
            Reply::for_request(Protocol::MemcachedBinary, header.id)
        }
        _ => Reply::new(protocol),
    };
    reply.error_bytes(reason);
    reply.take_all()
}

/// Returns whether the client connected from a loopback address or through a Unix socket.
pub fn is_local(socket: &OwnedFd) -> bool {
    net::getpeername(socket).ok().flatten().is_some_and(is_local_address)
}

/// Returns whether both ends of a connection are on this machine, even if it does not use a loopback address.
pub fn is_from_this_machine(socket: &OwnedFd) -> bool {
    let ip = |address: net::SocketAddrAny| Some(SocketAddr::try_from(address).ok()?.ip().to_canonical());
    let local = net::getsockname(socket).ok().and_then(ip);
    is_local(socket) || (local.is_some() && local == net::getpeername(socket).ok().flatten().and_then(ip))
}

/// Returns whether the socket is a Unix socket.
pub fn is_unix(socket: &OwnedFd) -> bool {
    net::getsockname(socket).is_ok_and(|local| local.address_family() == AddressFamily::UNIX)
}

fn is_local_address(peer: net::SocketAddrAny) -> bool {
    peer.address_family() == AddressFamily::UNIX
        || SocketAddr::try_from(peer).is_ok_and(|peer| peer.ip().to_canonical().is_loopback())
}

/// Returns the placeholder for an address that cannot be determined.
pub fn unknown_address() -> String {
    "?:0".to_owned()
}

/// Formats an address as `host:port`. A Unix socket is formatted as `path:0`.
pub fn format_address(address: net::SocketAddrAny) -> String {
    if let Ok(unix) = net::SocketAddrUnix::try_from(address.clone()) {
        return unix
            .path_bytes()
            .map_or_else(unknown_address, |path| format!("{}:0", String::from_utf8_lossy(path)));
    }
    SocketAddr::try_from(address).map_or_else(|_| unknown_address(), |address| address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_and_unix_sockets_are_local() {
        for (address, expected) in [
            ("127.0.0.1:1", true),
            ("127.8.9.1:1", true),
            ("[::1]:1", true),
            ("[::ffff:127.0.0.1]:1", true),
            ("10.0.0.1:1", false),
            ("[::ffff:10.0.0.1]:1", false),
            ("[fe80::1]:1", false),
        ] {
            let address: SocketAddr = address.parse().unwrap();
            assert_eq!(is_local_address(address.into()), expected, "{address}");
        }
        assert!(is_local_address(net::SocketAddrUnix::new("/tmp/a.sock").unwrap().into()));
    }
}
