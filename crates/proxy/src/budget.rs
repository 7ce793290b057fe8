//! The proxy's use of its descriptor budget (`pycluster_system::descriptors`), which all ports of the process share.
//!
//! A client is admitted with a claim on two descriptors: its socket, and one link of its own. It can therefore always
//! block, subscribe or watch keys later. Its further links compete for the descriptors that nobody has claimed.

use std::sync::atomic::{AtomicU64, Ordering};

use pycluster_system::descriptors::{Budget, Role, UNADMITTED_MAX};

const CLIENT_FDS: u64 = 2;
/// A port's listeners, its channel for a handoff, and the descriptors of its acceptor.
const PORT_FDS: u64 = 8;
/// A worker's epoll instance and waker.
const WORKER_FDS: u64 = 2;
/// A worker's shared links to one primary: for RESP2, for RESP3 and for logins. Those of further users and
/// databases are never refused either, and use the margin and the reserve.
const SHARED_LINKS_PER_PRIMARY: u64 = 3;

/// The descriptors that the ports need even without clients.
static FOR_PORTS: AtomicU64 = AtomicU64::new(0);
/// The descriptors that the clients have claimed.
static FOR_CLIENTS: AtomicU64 = AtomicU64::new(0);
/// The descriptors of the clients that are being refused.
static FOR_REFUSALS: AtomicU64 = AtomicU64::new(0);

/// Returns how many clients the process can serve over all its ports.
pub(crate) fn clients_max() -> u64 {
    remaining().clients(Role::Forwarder)
}

/// Raises the open file limit to fit `clients` in addition to the ports, as far as the system allows.
pub(crate) fn raise_limit(clients: u64) {
    Budget::raise(Role::Forwarder, clients + FOR_PORTS.load(Ordering::Relaxed));
}

/// Descriptors that are counted until the claim is dropped.
#[derive(Debug)]
pub(crate) struct Claim {
    account: &'static AtomicU64,
    descriptors: u64,
}

impl Claim {
    /// Claims the fixed expense of a port.
    pub(crate) fn for_port(workers: usize, primaries: usize) -> Self {
        let worker_fds = WORKER_FDS + SHARED_LINKS_PER_PRIMARY * primaries as u64;
        Self::unconditional(&FOR_PORTS, PORT_FDS + workers as u64 * worker_fds)
    }

    /// Admits a new client, if there is room.
    pub(crate) fn for_new_client() -> Option<Self> {
        Self::within(&FOR_CLIENTS, CLIENT_FDS, CLIENT_FDS * clients_max())
    }

    /// Counts a client that a predecessor has admitted.
    pub(crate) fn for_passed_client() -> Self {
        Self::unconditional(&FOR_CLIENTS, CLIENT_FDS)
    }

    /// Claims a link in addition to a client's first, if there is room.
    pub(crate) fn for_further_link() -> Option<Self> {
        Self::within(&FOR_CLIENTS, 1, remaining().descriptors())
    }

    /// Counts such a link that a predecessor has opened.
    pub(crate) fn for_passed_link() -> Self {
        Self::unconditional(&FOR_CLIENTS, 1)
    }

    /// Claims the socket of a client that must complete a TLS handshake before it can read its refusal.
    pub(crate) fn for_refusal() -> Option<Self> {
        Self::within(&FOR_REFUSALS, 1, UNADMITTED_MAX)
    }

    fn unconditional(account: &'static AtomicU64, descriptors: u64) -> Self {
        account.fetch_add(descriptors, Ordering::Relaxed);
        Self { account, descriptors }
    }

    fn within(account: &'static AtomicU64, descriptors: u64, total_max: u64) -> Option<Self> {
        let add = |total: u64| Some(total + descriptors).filter(|total| *total <= total_max);
        account.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Self { account, descriptors })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.account.fetch_sub(self.descriptors, Ordering::Relaxed);
    }
}

fn remaining() -> Budget {
    Budget::current().without(FOR_PORTS.load(Ordering::Relaxed))
}
