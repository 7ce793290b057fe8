//! Applies the memory limits to a worker's clients at the moment that their buffers grow.

use std::sync::atomic::Ordering;
use std::time::Duration;

use pycluster_memory::trim_heap;
use pycluster_system::spare_memory::CLOSABLE_BUFFER_BYTES_MIN;

use super::Worker;
use crate::client::{BufferUsage, UNLIMITED_OUTPUT_BYTES};
use crate::ledger::{self, Account};
use crate::table::Key;

/// A smaller change of a client's buffers is not recorded in the ledger.
const CHANGE_BYTES_MIN: usize = 32 << 10;
/// Backpressure: a worker reads nothing for up to this long while other workers close their evicted clients.
const EVICTION_WAIT: Duration = Duration::from_millis(100);

impl Worker {
    /// Applies the limits after a client's buffers have changed. This can close any of the worker's clients.
    #[inline]
    pub(super) fn check_buffers(&mut self, key: Key) {
        let Some(client) = self.clients.get(key) else { return };
        let usage = client.buffer_usage(&self.backend);
        if usage.total_bytes() > UNLIMITED_OUTPUT_BYTES || client.has_large_buffers() {
            self.check_large_buffers(key, usage);
        }
    }

    /// Closes the clients that the ledger has selected.
    pub(super) fn close_evicted_clients(&mut self) {
        let evictions = ledger::evictions(&self.backend.shared, self.index);
        for &(key, reason) in &evictions {
            self.backend.shared.evicted_clients.fetch_add(1, Ordering::Relaxed);
            self.clients.get_mut(key).into_iter().for_each(|client| client.abort(reason));
            self.remove_client(key);
        }
        // Each worker has its own malloc arena, so the other workers cannot reuse the freed buffers.
        if !evictions.is_empty() {
            trim_heap();
        }
    }

    #[inline(never)]
    fn check_large_buffers(&mut self, key: Key, usage: BufferUsage) {
        let Some(client) = self.clients.get_mut(key) else { return };
        if client.is_over_output_limit(&self.backend, usage.output_bytes) {
            client.abort_at_output_limit(&self.backend);
            return self.remove_client(key);
        }
        if usage.total_bytes() < CLOSABLE_BUFFER_BYTES_MIN as usize {
            client.account = None;
            return;
        }
        let id = client.dedicated.as_ref().map_or(client.id, |dedicated| dedicated.state.id);
        let account =
            client.account.get_or_insert_with(|| Account::open(&self.backend.shared, self.index, key));
        let change_bytes = (usage.total_bytes().abs_diff(account.usage.total_bytes()))
            .max(usage.used_bytes().abs_diff(account.usage.used_bytes()));
        let port_limit_bytes =
            (self.backend.settings.config.client_query_buffer_limit as usize).saturating_mul(2);
        if change_bytes >= CHANGE_BYTES_MIN && account.update(id, usage, port_limit_bytes) {
            // Each repetition closes a client.
            while ledger::wait_for_evictions(&self.backend.shared, self.index, EVICTION_WAIT) {
                self.close_evicted_clients();
            }
        }
    }
}
