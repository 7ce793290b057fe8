//! The file descriptor limit of the process, and the handling of clients that exceed it.

use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors reserved for everything except clients: listeners, files, the bus and Python.
const RESERVED_FDS: u64 = 128;

/// Raises the file descriptor limit to fit `clients` connections, as far as the system allows. Returns how
/// many clients fit.
pub fn raise_descriptor_limit(clients: u64) -> u64 {
    let required = clients.saturating_add(RESERVED_FDS);
    let old = getrlimit(Resource::Nofile);
    // `None` means unlimited, which is always sufficient.
    let is_too_low = |limit: Option<u64>| limit.is_some_and(|limit| limit < required);
    if is_too_low(old.current) {
        let maximum = if is_too_low(old.maximum) { Some(required) } else { old.maximum };
        // Only a privileged process may raise the hard limit. Otherwise, raise the soft limit up to the hard
        // limit.
        let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(required), maximum })
            .or_else(|_| setrlimit(Resource::Nofile, Rlimit { current: old.maximum, maximum: old.maximum }));
        if raised.is_err() {
            return client_capacity(old.current, clients);
        }
    }
    client_capacity(getrlimit(Resource::Nofile).current, clients)
}

fn client_capacity(limit: Option<u64>, clients: u64) -> u64 {
    limit.map_or(clients, |limit| clients.min(limit.saturating_sub(RESERVED_FDS).max(1)))
}

/// A spare file descriptor, so that a client can still be accepted and sent an error when descriptors run
/// out.
#[derive(Debug, Default)]
pub struct SpareFd(Option<OwnedFd>);

impl SpareFd {
    /// Opens the spare descriptor, if it is not open and one is available.
    pub fn reserve(&mut self) {
        if self.0.is_none() {
            self.0 = rustix::fs::open("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()).ok();
        }
    }

    /// Closes the spare descriptor. Returns false if it was not open.
    pub fn release(&mut self) -> bool {
        self.0.take().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maxclients_is_the_fd_limit_minus_reserved_descriptors() {
        assert_eq!(client_capacity(None, 10_000), 10_000);
        assert_eq!(client_capacity(Some(20_000), 10_000), 10_000);
        assert_eq!(client_capacity(Some(1_024), 10_000), 896);
        assert_eq!(client_capacity(Some(100), 10_000), 1);
    }

    #[test]
    fn descriptor_limit_is_raised_as_far_as_allowed() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let clients = maximum.map_or(2_000, |maximum| 2_000.min(maximum - RESERVED_FDS));
        assert_eq!(raise_descriptor_limit(clients), clients);
        assert!(getrlimit(Resource::Nofile).current.is_none_or(|current| current >= clients + RESERVED_FDS));
    }

    #[test]
    fn spare_descriptor_is_released_only_once() {
        let mut reserve = SpareFd::default();
        assert!(!reserve.release());
        reserve.reserve();
        assert!(reserve.release());
        assert!(!reserve.release());
    }
}
