//! Disconnects clients that hold buffers without making progress (`client-stall-timeout`).

use pycluster_system::log_lines;

use crate::clients::{Client, SessionFlags, WaitReason};
use crate::server::Server;

/// Stalled clients may together hold `maxmemory` divided by this.
const MAXMEMORY_BUDGET_DIVISOR: u64 = 4;

impl Server {
    /// Disconnects the largest stalled clients until the remaining ones fit into their budget.
    pub fn disconnect_stalled_clients(&mut self) {
        let timeout_us = self.config.client_stall_timeout as u64 * 1_000_000;
        if self.config.configured_maxmemory == 0 || timeout_us == 0 {
            return;
        }
        let now_us = self.now.monotonic_us;
        let mut stalled: Vec<_> = self
            .clients
            .others()
            .filter(|client| now_us.saturating_sub(client.session.last_used_us) > timeout_us)
            .filter(|client| client.is_evictable() && is_waiting_on_client(client))
            .map(|client| (client.memory_bytes() as u64, client.key))
            .collect();
        let mut total_bytes: u64 = stalled.iter().map(|(bytes, _)| bytes).sum();
        let budget_bytes = self.config.configured_maxmemory / MAXMEMORY_BUDGET_DIVISOR;
        if total_bytes <= budget_bytes {
            return;
        }
        let (held_bytes, stalled_count) = (total_bytes, stalled.len());
        stalled.sort_unstable_by_key(|(bytes, _)| *bytes);
        while total_bytes > budget_bytes
            && let Some((bytes, key)) = stalled.pop()
        {
            total_bytes -= bytes;
            self.monitoring.stats.clients_evicted += 1;
            self.clients.evict(key);
        }
        log_lines::add(&format!(
            "disconnected {} of {stalled_count} clients that held {held_bytes} bytes and made no progress for {} s \
             (client-stall-timeout)",
            stalled_count - stalled.len(),
            self.config.client_stall_timeout,
        ));
    }
}

/// Returns whether the node is waiting for the client to read its replies or to send the rest of a request or
/// transaction.
fn is_waiting_on_client(client: &Client) -> bool {
    let has_partial_request = client.input_bytes() + client.parser.received_bytes() > 0
        || client.session.flags.contains(SessionFlags::MULTI);
    client.sendable_bytes() > 0 || (client.session.waiting == WaitReason::No && has_partial_request)
}
