//! The descriptor budget: how a node, the proxy and the relay divide their open file limit.
//!
//! | Part | Size | Used for |
//! |---|---|---|
//! | Reserve | [`RESERVED_FDS`] | Files, listeners, the cluster's own connections, and clients that are being refused |
//! | Margin | An eighth of the rest; none in a standalone node | Further links for clients that are already admitted |
//! | Clients | The remainder | One descriptor per client in a node, and two in the proxy and the relay |

use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::net::{self, SocketFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The descriptors that no client may use.
const RESERVED_FDS: u64 = 128;
/// The maximum number of connections that may use the reserve while they wait to be refused or to
/// authenticate.
pub const UNADMITTED_MAX: u64 = 32;
/// The part of the reserve for the cluster's own connections to a node. Further ones displace new clients.
pub const OWN_CONNECTIONS_RESERVED: u64 = 32;

/// A kind of process, which determines the cost of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Standalone,
    /// A node of a cluster. The proxies open links to it for their clients.
    Member,
    /// The proxy or the relay. Each client may need a connection to a node.
    Forwarder,
}

impl Role {
    /// Returns the role of a node.
    pub fn of_node(is_member: bool) -> Self {
        if is_member { Self::Member } else { Self::Standalone }
    }

    /// Returns the open file limit that fits `clients`.
    pub fn limit_for(self, clients: u64) -> u64 {
        let (numerator, denominator) = self.clients_per_descriptor();
        clients.saturating_mul(denominator).div_ceil(numerator).saturating_add(RESERVED_FDS)
    }

    fn clients_per_descriptor(self) -> (u64, u64) {
        match self {
            Self::Standalone => (1, 1),
            Self::Member => (7, 8),
            Self::Forwarder => (7, 16),
        }
    }
}

/// The descriptors that clients and their links may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget(u64);

impl Budget {
    /// Returns the budget under this process's current limit, which an operator can change with `prlimit`.
    pub fn current() -> Self {
        Self::of_limit(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    /// Returns the budget under an open file limit.
    pub fn of_limit(limit: u64) -> Self {
        Self(limit.saturating_sub(RESERVED_FDS))
    }

    /// Raises the open file limit to fit `clients`, as far as the system allows, and returns the new budget. Only a
    /// standalone node stays below the hard limit, because nothing else bounds the number of links.
    pub fn raise(role: Role, clients: u64) -> Self {
        let (required, old) = (role.limit_for(clients), getrlimit(Resource::Nofile));
        // `None` means unlimited, which is always sufficient.
        let [soft, hard] = [old.current, old.maximum].map(|limit| limit.unwrap_or(u64::MAX));
        let wanted =
            if role == Role::Standalone { required } else { required.max(old.maximum.unwrap_or_default()) };
        if soft < wanted {
            let maximum = if hard < wanted { Some(wanted) } else { old.maximum };
            // Only a privileged process may raise the hard limit. If both calls fail, the budget stays smaller.
            let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
                .or_else(|_| setrlimit(Resource::Nofile, Rlimit { current: old.maximum, ..old }));
        }
        Self::current()
    }

    /// Returns the budget minus a fixed number of descriptors.
    pub fn without(self, descriptors: u64) -> Self {
        Self(self.0.saturating_sub(descriptors))
    }

    /// Returns the descriptors for clients and the margin together.
    pub fn descriptors(self) -> u64 {
        self.0
    }

    /// Returns how many clients fit; at least one.
    pub fn clients(self, role: Role) -> u64 {
        let (numerator, denominator) = role.clients_per_descriptor();
        (self.0.saturating_mul(numerator) / denominator).max(1)
    }
}

/// Returns whether a new descriptor leaves less than half of the reserve. The kernel assigns the lowest free number,
/// so all below it are in use.
pub fn depletes_reserve(descriptor: &OwnedFd) -> bool {
    descriptor.as_raw_fd() as u64 >= Budget::current().0.saturating_add(RESERVED_FDS / 2)
}

/// The outcome of [`Acceptor::accept`].
#[derive(Debug)]
pub enum Accepted {
    Socket(OwnedFd),
    /// The backlog is empty, the connection was aborted, or it has been refused.
    Nothing,
    /// The connection is still in the backlog. The caller must stop polling the listener for a while.
    Exhausted,
}

/// Accepts connections. It holds a spare descriptor, so that it can send a refusal even at the open file
/// limit.
#[derive(Debug, Default)]
pub struct Acceptor {
    spare: Option<OwnedFd>,
}

impl Acceptor {
    /// Opens the spare descriptor, if it is not open and one is available.
    pub fn reserve(&mut self) {
        if self.spare.is_none() {
            self.spare = rustix::fs::open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok();
        }
    }

    /// Accepts a non-blocking connection. If descriptors have run out, passes it to `refuse` and closes it.
    pub fn accept(&mut self, listener: &OwnedFd, refuse: impl FnOnce(&OwnedFd)) -> Accepted {
        let accept = || match net::accept_with(listener, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC) {
            Ok(socket) => Accepted::Socket(socket),
            Err(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM) => Accepted::Exhausted,
            Err(_) => Accepted::Nothing,
        };
        self.reserve();
        match accept() {
            Accepted::Exhausted if self.spare.take().is_some() => {}
            outcome => return outcome,
        }
        let outcome = match accept() {
            Accepted::Socket(socket) => {
                refuse(&socket);
                drop(socket);
                Accepted::Nothing
            }
            outcome => outcome,
        };
        self.reserve();
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROLES: [Role; 3] = [Role::Standalone, Role::Member, Role::Forwarder];

    #[test]
    fn clients_share_the_limit_with_the_reserve_and_the_margin() {
        assert_eq!(ROLES.map(|role| Budget::of_limit(1_024).clients(role)), [896, 784, 392]);
        assert_eq!(ROLES.map(|role| Budget::of_limit(100).clients(role)), [1, 1, 1]);
    }

    #[test]
    fn limit_for_clients_is_the_smallest_that_fits_them() {
        for role in ROLES {
            for clients in 2..100 {
                let limit = role.limit_for(clients);
                assert_eq!(Budget::of_limit(limit).clients(role), clients);
                assert!(Budget::of_limit(limit - 1).clients(role) < clients);
            }
        }
    }

    #[test]
    fn member_raises_its_limit_to_the_hard_limit() {
        let hard = getrlimit(Resource::Nofile).maximum.unwrap();
        setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum: Some(hard) }).unwrap();
        assert_eq!(Budget::raise(Role::Standalone, 200), Budget::of_limit(328));
        assert_eq!(Budget::raise(Role::Member, 200), Budget::of_limit(hard));
    }
}
