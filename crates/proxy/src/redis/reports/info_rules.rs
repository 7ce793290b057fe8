//! The rule by which each field of INFO is merged. A field that is not listed is an amount, and is summed.

use pycluster_protocol::Registry;

use super::fields::{Lookup, Rule};
use crate::redis::keyless::fans_out;

/// Returns the rule for the field `name` of the section `title`.
pub(super) fn rule_of(title: &str, name: &str, registry: &Registry) -> Rule {
    match title {
        "Server" if name.starts_with("uptime_") => Rule::Min,
        "Clients" => clients_rule(name),
        "Memory" => memory_rule(name),
        "Persistence" => persistence_rule(name),
        "Stats" => stats_rule(name),
        "Modules" => modules_rule(name),
        "Commandstats" => {
            let entry = registry.find_by_full_name(name.trim_start_matches("cmdstat_").as_bytes());
            if entry.is_some_and(|entry| fans_out(entry.spec)) {
                Rule::List(|name| command_rule(name, Rule::Max))
            } else {
                Rule::List(|name| command_rule(name, Rule::Sum))
            }
        }
        "Errorstats" => Rule::List(|_| Rule::Sum),
        // The true percentile is at most that of the slowest shard.
        "Latencystats" => Rule::List(|_| Rule::Max),
        "Keyspace" => Rule::List(|name| if name == "avg_ttl" { Rule::MeanBy("expires") } else { Rule::Sum }),
        "Advice" if name.starts_with("advice_hit_rate") => Rule::Mean,
        "Debug" if name.ends_with("_max") => Rule::Max,
        "CPU" | "Advice" | "Databases" | "Debug" => Rule::Sum,
        _ => Rule::First,
    }
}

fn clients_rule(name: &str) -> Rule {
    match name {
        "maxclients" => Rule::Min,
        "client_recent_max_input_buffer" | "client_recent_max_output_buffer" => Rule::Max,
        // Such a client has its own link to several shards.
        "tracking_clients" | "pubsub_clients" => Rule::Max,
        "paused_reason" => Rule::Worst(&["none", "client_pause"]),
        "paused_actions" => Rule::Worst(&["none", "write", "all"]),
        "paused_timeout_milliseconds" => Rule::Max,
        _ => Rule::Sum,
    }
}

/// `used_memory_peak` is a sum too, because the largest peak of one shard can be below `used_memory`.
fn memory_rule(name: &str) -> Rule {
    match name {
        "maxmemory" | "maxmemory_coordination" => Rule::SumOfLimits,
        "total_system_memory" | "maxmemory_node" | "host_memory_replica" => Rule::First,
        "host_memory" => Rule::Worst(&["low", "refusing_jobs", "refusing_writes"]),
        // Every shard has a copy.
        "number_of_cached_scripts" | "number_of_functions" | "number_of_libraries" => Rule::Max,
        "active_defrag_running" | "value_compression_in_progress" | "value_compression_slice_max_us" => {
            Rule::Max
        }
        "used_memory_peak_perc" => Rule::Derived(|of| 100.0 * ratio(of, "used_memory", "used_memory_peak")),
        "used_memory_dataset_perc" => Rule::Derived(|of| {
            100.0 * of("used_memory_dataset") / (of("used_memory") - of("used_memory_startup")).max(1.0)
        }),
        "allocator_frag_ratio" => Rule::Derived(|of| ratio(of, "allocator_active", "allocator_allocated")),
        "allocator_rss_ratio" => Rule::Derived(|of| ratio(of, "allocator_resident", "allocator_active")),
        "rss_overhead_ratio" => Rule::Derived(|of| ratio(of, "used_memory_rss", "allocator_resident")),
        "mem_fragmentation_ratio" => Rule::Derived(|of| ratio(of, "used_memory_rss", "used_memory")),
        "value_compression_ratio" => Rule::MeanBy("value_compression_stored_bytes"),
        _ => Rule::Sum,
    }
}

fn persistence_rule(name: &str) -> Rule {
    match name {
        _ if name.ends_with("_status") => Rule::Worst(&["ok", "err"]),
        _ if ["_in_progress", "_time_sec", "_ms"].iter().any(|end| name.ends_with(end)) => Rule::Max,
        "rdb_last_save_time" | "loading_start_time" | "aof_enabled" => Rule::Min,
        "loading" | "async_loading" | "loading_eta_seconds" | "full_sync_unsaved" => Rule::Max,
        "aof_rewrite_scheduled" | "aof_pending_rewrite" | "aof_rewrites_consecutive_failures" => Rule::Max,
        "loading_loaded_perc" => Rule::MeanBy("loading_total_bytes"),
        "aof_fsynced_offset" => Rule::First,
        _ => Rule::Sum,
    }
}

fn stats_rule(name: &str) -> Rule {
    match name {
        _ if name.ends_with("_perc") => Rule::Mean,
        _ if name.starts_with("last_") => Rule::Latest,
        "expired_keys_lag_ms" => Rule::Histogram,
        "total_eviction_exceeded_time" | "current_eviction_exceeded_time" => Rule::Max,
        "current_active_defrag_time" | "latest_fork_usec" => Rule::Max,
        // One shard has all channels and patterns, and every shard has the prefixes.
        "pubsub_channels" | "pubsub_patterns" | "tracking_total_prefixes" => Rule::Max,
        "instantaneous_eventloop_duration_usec" => Rule::MeanBy("instantaneous_eventloop_cycles_per_sec"),
        _ => Rule::Sum,
    }
}

fn modules_rule(name: &str) -> Rule {
    match name {
        "search_number_of_indexes" | "search_indexes_backfilling" => Rule::Max,
        "search_restored_vectors" | "search_reserved_memory" | "search_used_memory_indexes" => Rule::Sum,
        _ => Rule::First,
    }
}

/// Returns the rule for an item of `cmdstat_*`. `calls_rule` applies to the numbers of calls.
fn command_rule(name: &str, calls_rule: Rule) -> Rule {
    match name {
        "usec" => Rule::Sum,
        "usec_per_call" => Rule::Derived(|of| ratio(of, "usec", "calls")),
        _ => calls_rule,
    }
}

fn ratio(of: Lookup<'_>, part: &str, total: &str) -> f64 {
    of(part) / of(total).max(1.0)
}
