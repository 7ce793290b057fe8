//! Limits client, replication, migration and snapshot buffers to the memory that the machine or cgroup has left.
//!
//! The buffers do not count towards `maxmemory`. Without this limit, they could make the kernel kill a node.

use pycluster_config::format_memory;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::log_lines;
use pycluster_system::spare_memory::{BUFFER_BYTES_MIN, CLOSABLE_BUFFER_BYTES_MIN, SpareMemory};

use crate::clients::{Client, SessionFlags};
use crate::server::Server;

/// The memory is measured again once the buffers have used 1/16 of their remaining allowance, because other
/// processes allocate from the same memory.
const GROWTH_SHIFT: u32 = 4;
const GROWTH_BYTES_MIN: u64 = 1 << 20;
/// A replica that keeps up has less pending output than this, even during a full sync.
const HEALTHY_REPLICA_BYTES: u64 = 8 << 20;
/// A snapshot queues more than this for the disk only if clients change keys faster than the disk saves them.
const HEALTHY_DISK_QUEUE_BYTES: u64 = 32 << 20;

impl Server {
    /// Calls [`Server::limit_buffers`] if the clients' buffers have grown enough since its last call.
    #[inline]
    pub fn limit_grown_buffers(&mut self) {
        if self.clients.buffers.bytes() > self.memory.next_buffer_check_bytes {
            self.limit_buffers();
        }
    }

    /// Disconnects the clients with the largest buffers, and then lagging replicas, while memory is short.
    #[cold]
    pub fn limit_buffers(&mut self) {
        let client_bytes = self.clients.buffers.bytes();
        let stream_bytes = self.stream.log.len().saturating_sub(self.config.backlog_bytes());
        let held_bytes = client_bytes
            + stream_bytes
            + self.persistence.snapshots.disk.pending_bytes()
            + self.pending_export_bytes();
        self.memory.is_short = false;
        let has_maxmemory = self.config.maxmemory > 0;
        // As in Redis, a standalone node without `maxmemory` has no limit.
        if !(has_maxmemory || self.ownership.is_member) || held_bytes <= BUFFER_BYTES_MIN {
            self.memory.next_buffer_check_bytes = BUFFER_BYTES_MIN;
            return;
        }
        // Without `maxmemory`, the data grows up to the reserve, and reads must still work then.
        let memory =
            if has_maxmemory { SpareMemory::read() } else { SpareMemory::read().with_half_reserve() };
        let limit_bytes = memory.buffer_limit_bytes(held_bytes);
        if held_bytes > limit_bytes {
            self.memory.is_short = true;
            self.disconnect_largest(held_bytes - limit_bytes, memory);
        }
        let growth_bytes = limit_bytes.saturating_sub(held_bytes) >> GROWTH_SHIFT;
        self.memory.next_buffer_check_bytes = client_bytes + growth_bytes.max(GROWTH_BYTES_MIN);
    }

    /// Backpressure: returns whether writes must wait until more of a snapshot's old values are on disk, and
    /// counts the duration of that wait.
    #[inline]
    pub(crate) fn check_snapshot_queue(&mut self, keyspace: &Keyspace) -> bool {
        let is_full = self.memory.is_short
            && keyspace.has_snapshot()
            && self.persistence.snapshots.disk.pending_bytes() > HEALTHY_DISK_QUEUE_BYTES;
        let full_at_ms = is_full.then_some(self.now.monotonic_us / 1_000);
        if let Some(previous_ms) = std::mem::replace(&mut self.memory.snapshot_queue_full_at_ms, full_at_ms) {
            self.monitoring.stats.snapshot_waits_ms +=
                (self.now.monotonic_us / 1_000).saturating_sub(previous_ms);
        }
        is_full
    }

    fn disconnect_largest(&mut self, excess_bytes: u64, memory: SpareMemory) {
        // An explicit `maxmemory-clients` replaces this limit.
        let limits_clients =
            self.config.maxmemory_clients.limit_bytes(self.config.configured_maxmemory).is_none();
        let mut candidates: Vec<_> = self
            .clients
            .others()
            .filter_map(|client| match lagging_replica_bytes(client) {
                Some(bytes) => Some((false, bytes, client.key)),
                None if limits_clients && client.is_evictable() => {
                    Some((true, client.memory_bytes() as u64, client.key))
                }
                None => None,
            })
            .filter(|(_, bytes, _)| *bytes >= CLOSABLE_BUFFER_BYTES_MIN)
            .collect();
        candidates.sort_unstable_by_key(|(is_client, bytes, _)| (*is_client, *bytes));
        let (mut freed_bytes, mut clients_count, mut replicas_count) = (0, 0, 0);
        while freed_bytes < excess_bytes
            && let Some((is_client, bytes, key)) = candidates.pop()
        {
            freed_bytes += bytes;
            if is_client {
                clients_count += 1;
                self.clients.evict(key);
            } else {
                replicas_count += 1;
                self.kill_for_output_limit(key);
            }
        }
        if freed_bytes > 0 {
            self.monitoring.stats.clients_evicted += clients_count;
            pycluster_memory::trim_heap();
            log_lines::add(&format!(
                "disconnected {clients_count} clients and {replicas_count} replicas whose buffers held {}, because the \
                 machine or cgroup has only {} of memory left; set a lower 'maxmemory' or add memory",
                format_memory(freed_bytes),
                format_memory(memory.available_bytes),
            ));
        }
    }
}

/// Returns the memory that disconnecting a replica would free, if that is more than a healthy link holds.
fn lagging_replica_bytes(client: &Client) -> Option<u64> {
    let link =
        client.session.replica.as_deref().filter(|_| !client.session.flags.contains(SessionFlags::KILLED))?;
    Some(link.excess_bytes + client.reply.queue.len() as u64).filter(|bytes| *bytes > HEALTHY_REPLICA_BYTES)
}
