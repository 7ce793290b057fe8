//! Limits a shard without `maxmemory` to the memory of its hosts, so that the kernel does not kill a node.
//!
//! Each node measures its machine or cgroup. A replica cannot refuse writes, so it sends its measurement with each
//! acknowledgement, and the primary refuses writes for the host that has the least to spare.

use pycluster_protocol::CommandError;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::spare_memory::SpareMemory;

use super::write_priority::WritePriority;
use crate::clients::ReplicaLink;
use crate::server::Server;

/// The options of `REPLCONF ACK` that carry a replica's measurement. Other servers ignore them.
pub const AVAILABLE_OPTION: &str = "pycluster-available";
pub const RESERVE_OPTION: &str = "pycluster-reserve";

/// The memory that must be available for each priority, in eighths of the reserve.
const REQUIRED_EIGHTHS: [(WritePriority, u64); 4] = [
    (WritePriority::FetchedJob, 4),
    (WritePriority::Normal, 8),
    (WritePriority::FollowUpJob, 10),
    (WritePriority::NewJob, 12),
];
/// Hysteresis: refused writes resume once this many more eighths are available.
const RESUME_EIGHTHS: u64 = 1;
/// A host with less than this multiple of the reserve is reported as nearly full.
const LOW_RESERVES: u64 = 2;

/// The memory is measured again once the node has used 1/32 of the spare memory, because all nodes of a host
/// allocate from it at once.
const GROWTH_SHIFT: u32 = 5;
const GROWTH_BYTES_MIN: u64 = 256 << 10;
const GROWTH_BYTES_MAX: u64 = 4 << 20;
/// The longest time between measurements, which also notice the allocations of other processes.
const INTERVAL_US: u64 = 90_000;
const IDLE_INTERVAL_US: u64 = 1_000_000;

/// A value may take half of the spare memory, because a replica may be on the same host. A request may take a
/// quarter, because the replication stream and the AOF also buffer it.
const VALUE_SHIFT: u32 = 1;
const REQUEST_SHIFT: u32 = 2;

const HOST_FULL_ERROR: CommandError = CommandError::from_static(
    "OOM command not allowed when the host is out of memory; delete keys, add memory, or set a limit with \
     'pycluster up --cache SIZE', which evicts keys, or with --maxmemory",
);
const REPLICA_HOST_FULL_ERROR: CommandError = CommandError::from_static(
    "OOM command not allowed when a replica's host is out of memory; delete keys, add memory, or set a limit \
     with 'pycluster up --cache SIZE', which evicts keys, or with --maxmemory",
);

/// The latest measurement, and what follows from it. The default means that the hosts set no limit.
#[derive(Debug, Default)]
pub struct HostMemory {
    /// This host's memory.
    pub(crate) measured: Option<SpareMemory>,
    measured_at_us: u64,
    /// The node's memory usage at which the host is measured again.
    next_check_bytes: u64,
    /// The least spare memory among the shard's hosts.
    spare_bytes: Option<u64>,
    /// The highest priority that one of the shard's hosts has no memory for.
    pub(crate) refused: Option<WritePriority>,
    /// Whether one of the shard's hosts is nearly full.
    pub(crate) is_low: bool,
    /// The address of the replica whose host is the fullest, if that is fuller than this host.
    pub(crate) full_replica: Option<String>,
}

impl HostMemory {
    /// Whether one of the shard's hosts is close to its reserve, or this host if the node is a replica.
    #[inline]
    pub fn is_short(&self) -> bool {
        self.refused.is_some()
    }

    /// Returns the error for a write that does not fit.
    pub fn error(&self) -> CommandError {
        if self.full_replica.is_some() { REPLICA_HOST_FULL_ERROR } else { HOST_FULL_ERROR }
    }

    /// Returns the bytes that one command may add to a value.
    #[inline]
    pub(super) fn added_bytes_max(&self) -> u64 {
        self.spare_bytes.map_or(u64::MAX, |bytes| bytes >> VALUE_SHIFT)
    }

    /// Returns the maximum size of a request, of which `received_bytes` are already allocated.
    #[inline]
    pub(super) fn request_bytes_max(&self, received_bytes: u64) -> u64 {
        self.spare_bytes.map_or(u64::MAX, |bytes| (bytes + received_bytes) >> REQUEST_SHIFT)
    }
}

/// Measures the host if the node has grown enough. Call it between batches of requests.
#[inline]
pub fn measure_if_grown(keyspace: &Keyspace, server: &mut Server) {
    if is_enforced(server) && keyspace.used_bytes() >= server.memory.host.next_check_bytes {
        record_measurement(keyspace, server, SpareMemory::read());
        server.send_ack();
    }
}

/// Measures the host if that is due, or lifts the limit if the shard has a `maxmemory`. Call it on each timer tick.
pub(crate) fn measure_if_due(keyspace: &Keyspace, server: &mut Server, is_idle: bool) {
    if !is_enforced(server) {
        server.memory.host = HostMemory::default();
        return;
    }
    let was_short = server.memory.host.is_short();
    let interval_us = if is_idle && !was_short { IDLE_INTERVAL_US } else { INTERVAL_US };
    if server.now.monotonic_us.saturating_sub(server.memory.host.measured_at_us) >= interval_us {
        record_measurement(keyspace, server, SpareMemory::read());
        if was_short || server.memory.host.is_short() {
            server.send_ack();
        }
    }
}

/// Decides which writes to refuse, from this host's `memory` and the latest reports of the replicas.
#[cold]
pub fn record_measurement(keyspace: &Keyspace, server: &mut Server, memory: SpareMemory) {
    let before = server.memory.host.refused;
    let shortage = |memory: SpareMemory| {
        (refused_priority(memory, before), memory.available_bytes / LOW_RESERVES < memory.reserve_bytes)
    };
    let (mut worst, mut full_replica) = (shortage(memory), None);
    let mut spare_bytes = memory.spare_bytes();
    for (client, link) in server.replication.replicas(&server.clients) {
        let Some(memory) = memory_after_catching_up(link, server.stream.log.end()) else { continue };
        spare_bytes = spare_bytes.min(memory.spare_bytes());
        if shortage(memory) > worst {
            (worst, full_replica) = (shortage(memory), link.listening_address(&client.session.address));
        }
    }
    let (refused, is_low) = worst;
    let growth_bytes = (spare_bytes >> GROWTH_SHIFT).clamp(GROWTH_BYTES_MIN, GROWTH_BYTES_MAX);
    server.memory.host = HostMemory {
        measured: Some(memory),
        measured_at_us: server.now.monotonic_us,
        next_check_bytes: keyspace.used_bytes() + growth_bytes,
        spare_bytes: Some(spare_bytes),
        refused,
        is_low,
        full_replica,
    };
}

/// As in Redis, a standalone node without `maxmemory` has no limit.
#[inline]
fn is_enforced(server: &Server) -> bool {
    server.config.maxmemory == 0 && server.ownership.is_member
}

/// Estimates the memory of a replica's host once the replica has applied the stream up to `end_offset`.
fn memory_after_catching_up(link: &ReplicaLink, end_offset: u64) -> Option<SpareMemory> {
    let (memory, lag_bytes) = (link.host_memory?, end_offset.saturating_sub(link.acknowledged));
    Some(SpareMemory { available_bytes: memory.available_bytes.saturating_sub(lag_bytes), ..memory })
}

/// Returns the highest priority that `memory` does not suffice for. `before` is the previous result.
fn refused_priority(memory: SpareMemory, before: Option<WritePriority>) -> Option<WritePriority> {
    REQUIRED_EIGHTHS.into_iter().find_map(|(priority, eighths)| {
        let eighths = eighths + if before >= Some(priority) { RESUME_EIGHTHS } else { 0 };
        (memory.available_bytes < (memory.reserve_bytes / 8).saturating_mul(eighths)).then_some(priority)
    })
}
