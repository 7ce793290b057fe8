//! Protected mode: decides which clients cannot be served as a user without a password.

use std::os::fd::OwnedFd;

use pycluster_system::peer_user::is_peer_owner;
use pycluster_system::sockets::{is_from_this_machine, is_local, is_unix};
use pycluster_tls::AuthClients;

use crate::Config;

/// The permission that lets every system user connect to a Unix socket.
const OTHERS_WRITE: u32 = 0o002;

impl Config {
    /// Returns whether the client of an accepted socket needs a certificate or a real password, even if the default
    /// user has no password. `supervisor/metrics/outsiders.py` has the same rule for HTTP.
    pub fn needs_credentials(&self, socket: &OwnedFd) -> bool {
        if !self.protected_mode {
            return false;
        }
        // As in Redis, a standalone server trusts only loopback. A cluster may listen on no loopback address.
        if !self.tls.is_member {
            return !is_local(socket);
        }
        let requires_certificates = self.tls.requires_tls() && self.tls.auth_clients == AuthClients::Yes;
        !is_from_this_machine(socket) || (requires_certificates && !self.admits_system_user(socket))
    }

    fn admits_system_user(&self, socket: &OwnedFd) -> bool {
        // The kernel has already applied an explicit mode to the client of a Unix socket.
        self.unixsocketperm & OTHERS_WRITE != 0
            || (self.unixsocketperm != 0 && is_unix(socket))
            || is_peer_owner(socket)
    }
}
