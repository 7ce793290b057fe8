//! Human-readable reports for MEMORY DOCTOR and MEMORY MALLOC-STATS.

use std::fmt::Write;

use pycluster_config::format_memory;
use pycluster_memory::{heap_bytes, heap_usage};
use pycluster_store::keyspace::Keyspace;

use super::MemoryUsage;
use crate::server::Server;

/// Below this dataset size, the ratios are meaningless.
const DATASET_BYTES_MIN: u64 = 5 << 20;
const PEAK_RATIO_MAX: f64 = 1.5;
const ACTIVE_RATIO_MAX: f64 = 1.4;
const CLIENT_BYTES_MAX: u64 = 200 << 10;
/// Above this fraction of `maxmemory`, eviction is imminent.
const MAXMEMORY_FRACTION_MAX: f64 = 0.95;

/// Builds the MEMORY DOCTOR report.
pub fn doctor_report(memory: &MemoryUsage, server: &Server) -> String {
    if memory.dataset() < DATASET_BYTES_MIN {
        return "This node holds too little data for a meaningful memory analysis.\n".to_owned();
    }
    let ratio = |part: u64, total: u64| part as f64 / total.max(1) as f64;
    let mut text = String::new();
    // Writing to a String can't fail.
    if ratio(memory.peak, memory.used) > PEAK_RATIO_MAX {
        let (peak, used) = (format_memory(memory.peak), format_memory(memory.used));
        let _ = writeln!(
            text,
            "- Peak memory usage was {peak}, and current usage is {used}. MEMORY PURGE returns some \
                 of the difference to the OS."
        );
    }
    if ratio(memory.active, memory.used) > ACTIVE_RATIO_MAX {
        let (active, used) = (format_memory(memory.active), format_memory(memory.used));
        let _ = writeln!(
            text,
            "- High fragmentation: {active} are allocated from the OS for {used} in use. Run MEMORY \
                 PURGE or set `activedefrag yes` to reclaim some of it."
        );
    }
    let clients = server.clients.len() as u64;
    if memory.clients / clients.max(1) > CLIENT_BYTES_MAX {
        let _ = writeln!(
            text,
            "- Clients use {} each on average. Some of them send large requests or do not read their \
                 replies: see CLIENT LIST.",
            format_memory(memory.clients / clients.max(1))
        );
    }
    let limit = server.config.maxmemory;
    if limit > 0 && ratio(memory.used, limit) > MAXMEMORY_FRACTION_MAX {
        let _ = writeln!(
            text,
            "- Memory usage is close to the limit: {} of {} (maxmemory), with the policy {}.",
            format_memory(memory.used),
            format_memory(limit),
            server.config.maxmemory_policy
        );
    }
    if text.is_empty() { "No memory problems were detected.\n".to_owned() } else { text }
}

/// Builds the MEMORY MALLOC-STATS report.
pub fn malloc_stats_report(keyspace: &Keyspace) -> String {
    let mut text = String::new();
    for (label, bytes) in [
        ("slabs: allocated blocks", keyspace.slab_bytes()),
        ("slabs: non-empty slabs", keyspace.slab_resident_bytes()),
        ("heap: in use", heap_bytes()),
        ("heap: fragmented", heap_usage().fragmented_bytes),
        ("heap: cached pages", heap_usage().cached_bytes),
    ] {
        let _ = writeln!(text, "{label}: {bytes} bytes ({})", format_memory(bytes));
    }
    text
}
