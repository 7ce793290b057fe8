//! The system user of a local client, for the HTTP ports.

use pycluster_system::peer_user;
use pyo3::prelude::*;

/// Returns whether the peer of a TCP connection within this machine belongs to root or to this process's user.
#[pyfunction]
pub(super) fn is_tcp_peer_owner(local: (String, u16), peer: (String, u16)) -> bool {
    let parse = |(ip, port): (String, u16)| Some(std::net::SocketAddr::new(ip.parse().ok()?, port));
    parse(local).zip(parse(peer)).is_some_and(|(local, peer)| peer_user::is_tcp_peer_owner(local, peer))
}
