//! INFO memory.

use pycluster_config::format_memory;
use pycluster_store::keyspace::{CompressionStatus, Keyspace};

use super::InfoContext;
use super::fields::Fields;
use crate::limits::coordination as coordination_limit;
use crate::limits::memory::uncounted_bytes;
use crate::limits::write_priority::{WritePriority, job_limit_bytes, refusal};
use crate::observe::process;
use crate::server::Server;
use crate::server::observe::MemoryUsage;

pub(super) fn write(subject: &InfoContext<'_>, fields: &mut Fields) {
    let server = subject.server;
    let memory = MemoryUsage::read(subject.keyspace, server);
    let ratio = |part: u64, total: u64| part as f64 / total.max(1) as f64;
    let difference = |part: u64, total: u64| part as i64 - total as i64;
    fields.add_bytes("used_memory", memory.used);
    fields.add_bytes("used_memory_rss", memory.resident);
    fields.add_bytes("used_memory_peak", memory.peak);
    fields.add_percent("used_memory_peak_perc", memory.used, memory.peak);
    fields.add("used_memory_overhead", memory.overhead());
    fields.add("used_memory_startup", memory.startup);
    fields.add("used_memory_dataset", memory.dataset());
    fields.add_percent(
        "used_memory_dataset_perc",
        memory.dataset(),
        memory.used - memory.startup.min(memory.used),
    );
    fields.add("allocator_allocated", memory.used);
    fields.add("allocator_active", memory.active);
    fields.add("allocator_resident", memory.allocator_resident);
    fields.add("allocator_muzzy", 0);
    fields.add_bytes("total_system_memory", process::system_memory_bytes());
    add_script_memory(fields, server);
    fields.add_bytes("maxmemory", server.config.maxmemory);
    if server.config.maxmemory != server.config.configured_maxmemory {
        fields.add("maxmemory_configured", server.config.configured_maxmemory);
    }
    if !server.memory.smallest_node.is_empty() {
        fields.add("maxmemory_node", &server.memory.smallest_node);
    }
    fields.add("maxmemory_policy", server.config.maxmemory_policy);
    if let Some(limit_bytes) = job_limit_bytes(server, WritePriority::NewJob) {
        fields.add("maxmemory_jobs", limit_bytes);
    }
    add_host_memory(fields, subject.keyspace, server);
    fields.add_ratio("allocator_frag_ratio", ratio(memory.active, memory.used));
    fields.add("allocator_frag_bytes", difference(memory.active, memory.used));
    fields.add_ratio("allocator_rss_ratio", ratio(memory.allocator_resident, memory.active));
    fields.add("allocator_rss_bytes", difference(memory.allocator_resident, memory.active));
    fields.add_ratio("rss_overhead_ratio", ratio(memory.resident, memory.allocator_resident));
    fields.add("rss_overhead_bytes", difference(memory.resident, memory.allocator_resident));
    fields.add_ratio("mem_fragmentation_ratio", ratio(memory.resident, memory.used));
    fields.add("mem_fragmentation_bytes", difference(memory.resident, memory.used));
    fields.add("mem_not_counted_for_evict", uncounted_bytes(subject.keyspace, server));
    if let count @ 1.. = subject.keyspace.restore_buffer_count() {
        fields.add("restore_buffers", count);
    }
    fields.add("mem_replication_backlog", memory.backlog);
    fields.add("mem_total_replication_buffers", memory.backlog + memory.replicas);
    fields.add_all(&["mem_replicas_repl_buffer", "mem_clients_slaves"], memory.replicas);
    fields.add("mem_clients_normal", memory.clients);
    fields.add("mem_cluster_links", subject.server.peers.total_queue_bytes());
    fields.add_all(&["mem_cluster_slot_import", "mem_cluster_slot_export", "mem_aof_buffer"], 0);
    fields.add("mem_allocator", "slabs+heap");
    fields.add("mem_overhead_db_hashtable_rehashing", 0);
    fields.add("active_defrag_running", server.memory.defragmentation.round.percent);
    fields.add("lazyfree_pending_objects", subject.keyspace.lazy_free_pending());
    fields.add("lazyfreed_objects", subject.keyspace.stats.freed_lazily);
    let coordination = subject.keyspace.coordination_usage();
    fields.add("coordination_keys", coordination.keys);
    fields.add("used_memory_coordination", coordination.bytes);
    fields.add("maxmemory_coordination", coordination_limit::limit_bytes(&server.config).unwrap_or(0));
    add_compression(fields, subject.keyspace, server);
}

/// Adds the state of the fullest host of a shard without `maxmemory`, if that host is nearly full.
fn add_host_memory(fields: &mut Fields, keyspace: &Keyspace, server: &Server) {
    let is_refused = |priority| refusal(keyspace, server, priority).is_some();
    let state = if server.config.maxmemory > 0 || !server.memory.host.is_low {
        return;
    } else if is_refused(WritePriority::Normal) {
        "refusing_writes"
    } else if is_refused(WritePriority::NewJob) {
        "refusing_jobs"
    } else {
        "low"
    };
    fields.add("host_memory", state);
    if let Some(address) = &server.memory.host.full_replica {
        fields.add("host_memory_replica", address);
    }
}

fn add_compression(fields: &mut Fields, keyspace: &Keyspace, server: &Server) {
    let CompressionStatus { totals, dictionaries, rotations, .. } = keyspace.compression_status();
    let ratio = if totals.values == 0 { 1.0 } else { totals.raw_bytes as f64 / totals.stored_bytes as f64 };
    fields.add("value_compression", if server.config.value_compression { "yes" } else { "no" });
    fields.add("value_compression_values", totals.values);
    fields.add("value_compression_raw_bytes", totals.raw_bytes);
    fields.add("value_compression_stored_bytes", totals.stored_bytes);
    fields.add_ratio("value_compression_ratio", ratio);
    fields.add("value_compression_saved_bytes", totals.saved_bytes);
    fields.add("value_compression_dictionaries", dictionaries);
    fields.add("value_compression_rotations", rotations);
    fields.add("value_compression_in_progress", u8::from(keyspace.is_compression_in_progress()));
    fields.add("value_compression_allowance_bytes", server.memory.allowance.bytes);
    fields.add("value_compression_cpu_us", server.monitoring.stats.compression_us);
    fields.add("value_compression_slice_max_us", server.monitoring.stats.compression_slice_us_max);
}

/// Adds the memory used by scripts and functions: their Lua VMs and their source code.
fn add_script_memory(fields: &mut Fields, server: &Server) {
    let (scripts, functions) = (&server.scripting.scripts, &server.scripting.functions);
    let vm_bytes = [scripts.interpreter_bytes() as u64, functions.interpreter_bytes() as u64];
    let source_bytes = [scripts.cached_bytes() as u64, server.scripting.libraries.code_bytes() as u64];
    fields.add_all(&["used_memory_lua", "used_memory_vm_eval"], vm_bytes[0]);
    fields.add("used_memory_lua_human", format_memory(vm_bytes[0]));
    fields.add("used_memory_scripts_eval", source_bytes[0]);
    fields.add("number_of_cached_scripts", scripts.count());
    fields.add("number_of_functions", functions.count());
    fields.add("number_of_libraries", server.scripting.libraries.len());
    fields.add("used_memory_vm_functions", vm_bytes[1]);
    fields.add_bytes("used_memory_vm_total", vm_bytes[0] + vm_bytes[1]);
    fields.add("used_memory_functions", source_bytes[1]);
    fields.add_bytes("used_memory_scripts", source_bytes[0] + source_bytes[1]);
}
