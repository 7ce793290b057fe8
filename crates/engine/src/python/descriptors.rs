//! The descriptor budget, for the supervisor's checks and announcements.

use pycluster_system::descriptors::{Budget, Role};
use pyo3::prelude::*;

/// Returns the open file limit that a cluster's node needs for `clients`.
#[pyfunction]
pub(super) fn node_file_limit(clients: u64) -> u64 {
    Role::Member.limit_for(clients)
}

/// Returns how many clients a cluster's node can serve under an open file limit.
#[pyfunction]
pub(super) fn node_clients_max(limit: u64) -> u64 {
    Budget::of_limit(limit).clients(Role::Member)
}

/// Returns how many clients the relay can serve under an open file limit.
#[pyfunction]
pub(super) fn relay_clients_max(limit: u64) -> u64 {
    Budget::of_limit(limit).clients(Role::Forwarder)
}
