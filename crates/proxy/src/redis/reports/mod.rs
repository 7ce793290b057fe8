//! Merges the reports of all shards into the report of one server.

pub(super) mod command_log;
pub(crate) mod fields;
pub(super) mod info;
mod info_rules;

use std::sync::atomic::Ordering;

use crate::shared::Shared;

/// Resets the proxy's counters that are part of a report, after the nodes have reset theirs.
pub(crate) fn reset_counters(shared: &Shared) {
    for counter in [
        &shared.connections_received,
        &shared.connections_rejected,
        &shared.query_limit_disconnections,
        &shared.output_limit_disconnections,
        &shared.evicted_clients,
    ] {
        counter.store(0, Ordering::Relaxed);
    }
}
