//! A breakdown of memory usage.

use pycluster_memory::heap_usage;
use pycluster_store::keyspace::Keyspace;

use crate::clients::Client;
use crate::observe::process;
use crate::server::Server;

/// Memory usage by category, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUsage {
    /// Memory allocated by the engine, including client buffers as in Redis. This is the basis for the
    /// `maxmemory` check.
    pub used: u64,
    /// Peak usage.
    pub peak: u64,
    /// Usage at startup.
    pub startup: u64,
    /// Clients and their buffers.
    pub clients: u64,
    /// The replication backlog. `replicas` is the part of the stream retained beyond it for slow replicas.
    pub backlog: u64,
    pub replicas: u64,
    /// The keyspace's hash tables, excluding the entries.
    pub tables: u64,
    /// The output of snapshots and migrations, and the working memory of value compression.
    pub background: u64,
    /// `used` plus the free memory that shares slabs or pages with it.
    pub active: u64,
    /// `active` plus the heap's cached pages.
    pub allocator_resident: u64,
    /// The RSS of the process, including Python's memory.
    pub resident: u64,
}

impl MemoryUsage {
    /// Measures the current usage. Makes system calls, so it is too slow to call for every command.
    pub fn read(keyspace: &Keyspace, server: &Server) -> Self {
        let used = keyspace.used_bytes();
        // Without a backlog, only the AOF reads the stream.
        let replication = &server.replication;
        let stream = if replication.has_backlog { server.stream.log.memory_bytes() as u64 } else { 0 };
        let is_shared = !replication.replicas.is_empty();
        let backlog = if is_shared { stream.min(server.config.backlog_bytes()) } else { stream };
        let databases = keyspace.database_numbers().map(|index| keyspace.database(index));
        let heap = heap_usage();
        let active = used + keyspace.slab_usage().1 + heap.fragmented_bytes;
        Self {
            used,
            peak: server.monitoring.stats.memory_peak_bytes.max(used),
            startup: server.memory.startup_bytes,
            clients: server.clients.others().map(|client| Client::memory_bytes(client) as u64).sum(),
            backlog,
            replicas: stream - backlog,
            tables: databases.map(|database| database.table_bytes()).sum(),
            background: keyspace.snapshot_retained_bytes()
                + server.persistence.snapshots.pending_bytes()
                + server.pending_export_bytes()
                + keyspace.compression_status().working_bytes,
            active,
            allocator_resident: active + heap.cached_bytes,
            resident: process::resident_bytes(),
        }
    }

    /// Returns the memory that does not hold data.
    pub fn overhead(&self) -> u64 {
        (self.startup + self.clients + self.backlog + self.replicas + self.tables + self.background)
            .min(self.used)
    }

    /// Returns the memory that holds data.
    pub fn dataset(&self) -> u64 {
        self.used - self.overhead()
    }
}
