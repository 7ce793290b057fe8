//! The file descriptor limit of the process, and the handling of clients that exceed it.

use std::os::fd::OwnedFd;

use rustix::fs::{Mode, OFlags};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// File descriptors reserved for everything except clients: listeners, files, the bus and Python.
const OTHERS: u64 = 128;

/// Raises the file descriptor limit to fit `clients` connections, as far as the system allows. Returns how
/// many clients fit.
pub(crate) fn make_room_for(clients: u64) -> u64 {
    let wanted = clients.saturating_add(OTHERS);
    let old = getrlimit(Resource::Nofile);
    // `None` means unlimited, which is always sufficient.
    let is_less = |limit: Option<u64>| limit.is_some_and(|limit| limit < wanted);
    if is_less(old.current) {
        let maximum = if is_less(old.maximum) { Some(wanted) } else { old.maximum };
        // Only a privileged process may raise the hard limit. Otherwise, raise the soft limit up to the hard
        // limit.
        let raised = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
            .or_else(|_| setrlimit(Resource::Nofile, Rlimit { current: old.maximum, maximum: old.maximum }));
        if raised.is_err() {
            return room_in(old.current, clients);
        }
    }
    room_in(getrlimit(Resource::Nofile).current, clients)
}

fn room_in(limit: Option<u64>, clients: u64) -> u64 {
    limit.map_or(clients, |limit| clients.min(limit.saturating_sub(OTHERS).max(1)))
}

/// A spare file descriptor, so that a client can still be accepted and sent an error when descriptors run
/// out.
#[derive(Debug, Default)]
pub(crate) struct Reserve(Option<OwnedFd>);

impl Reserve {
    /// Opens the spare descriptor, if it is not open and one is available.
    pub fn fill(&mut self) {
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
    fn client_capacity_is_the_limit_minus_the_reserved_descriptors() {
        assert_eq!(room_in(None, 10_000), 10_000);
        assert_eq!(room_in(Some(20_000), 10_000), 10_000);
        assert_eq!(room_in(Some(1_024), 10_000), 896);
        assert_eq!(room_in(Some(100), 10_000), 1);
    }

    #[test]
    fn descriptor_limit_is_raised_as_far_as_allowed() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let clients = maximum.map_or(2_000, |maximum| 2_000.min(maximum - OTHERS));
        assert_eq!(make_room_for(clients), clients);
        assert!(getrlimit(Resource::Nofile).current.is_none_or(|current| current >= clients + OTHERS));
    }

    #[test]
    fn spare_descriptor_is_released_only_once() {
        let mut reserve = Reserve::default();
        assert!(!reserve.release());
        reserve.fill();
        assert!(reserve.release());
        assert!(!reserve.release());
    }
}
