//! Identifies the system user at the other end of a local connection.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;

use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, sockopt};
use rustix::process::geteuid;

/// The constants and offsets of sock_diag(7).
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const REQUEST_BYTES: u32 = 72;
const TYPE_OFFSET: usize = 4;
const STATE_OFFSET: usize = 17;
const UID_OFFSET: usize = 80;
const INODE_OFFSET: usize = 84;
const TCP_LISTEN: u8 = 10;

/// Returns whether the peer of an accepted socket belongs to root or to this process's user. Returns false if the
/// peer is on another machine, or if the kernel cannot identify it.
pub fn is_peer_owner(socket: &OwnedFd) -> bool {
    let Ok(local) = net::getsockname(socket) else { return false };
    if local.address_family() == AddressFamily::UNIX {
        return sockopt::socket_peercred(socket).is_ok_and(|peer| is_owner(peer.uid.as_raw()));
    }
    let peer = net::getpeername(socket).ok().flatten().and_then(|peer| SocketAddr::try_from(peer).ok());
    SocketAddr::try_from(local).ok().zip(peer).is_some_and(|(local, peer)| is_tcp_peer_owner(local, peer))
}

/// Like [`is_peer_owner`], given the addresses of a TCP connection.
pub fn is_tcp_peer_owner(local: SocketAddr, peer: SocketAddr) -> bool {
    tcp_socket_uid(peer, local).is_some_and(is_owner)
}

fn is_owner(uid: u32) -> bool {
    uid == 0 || uid == geteuid().as_raw()
}

/// Returns the user of the open socket that is bound to `source` and connected to `destination`. The kernel finds
/// it in its hash table, so the cost does not grow with the number of connections.
fn tcp_socket_uid(source: SocketAddr, destination: SocketAddr) -> Option<u32> {
    let protocol = Some(netlink::SOCK_DIAG);
    let link =
        net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, SocketFlags::CLOEXEC, protocol).ok()?;
    net::send(&link, &encode_lookup(source, destination), SendFlags::DONTWAIT).ok()?;
    // The kernel has queued its response when `send` returns.
    let mut response = [0; 512];
    let (length, _) = net::recv(&link, &mut response, RecvFlags::DONTWAIT).ok()?;
    let response = &response[..length];
    let number = |offset: usize| Some(u32::from_ne_bytes(*response.get(offset..)?.first_chunk()?));
    // Without a match, the kernel reports a listener on the same port. A socket that its process has closed has no
    // inode, and may be reported as root's.
    let is_open = response.get(TYPE_OFFSET..)?.starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
        && *response.get(STATE_OFFSET)? != TCP_LISTEN
        && number(INODE_OFFSET)? != 0;
    number(UID_OFFSET).filter(|_| is_open)
}

/// Encodes an `nlmsghdr` and an `inet_diag_req_v2` for one socket in any state.
fn encode_lookup(source: SocketAddr, destination: SocketAddr) -> Vec<u8> {
    let family = if source.ip().to_canonical().is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let octets = |address: SocketAddr| match address.ip().to_canonical() {
        IpAddr::V4(ip) => [&ip.octets()[..], &[0; 12]].concat(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let (sequence_and_port_id, all_states, any_interface, no_cookie) = ([0; 8], [0xff; 4], [0; 4], [0xff; 8]);
    [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST.to_ne_bytes(),
        &sequence_and_port_id,
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &all_states,
        &source.port().to_be_bytes(),
        &destination.port().to_be_bytes(),
        &octets(source),
        &octets(destination),
        &any_interface,
        &no_cookie,
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn tcp_peer_is_identified_only_while_its_socket_is_open() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let client = TcpStream::connect(local).unwrap();
        let (accepted, peer) = listener.accept().unwrap();
        assert_eq!(tcp_socket_uid(peer, local), Some(geteuid().as_raw()));
        assert_eq!(tcp_socket_uid(local, local), None, "only the listener matches");
        drop(client);
        assert!(!is_peer_owner(&accepted.into()));
    }
}
