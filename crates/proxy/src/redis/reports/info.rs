//! Merges the INFO replies of all shards, and adds the proxy's own fields.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use pycluster_config::format_memory;
use pycluster_hashing::sha1_hex;
use pycluster_protocol::Registry;
use pycluster_resp::frames::string;

use super::fields::{self, Fields};
use super::info_rules::rule_of;
use crate::backend::Backend;
use crate::client::BufferUsage;
use crate::ledger;
use crate::shared::Purpose;

/// The sections that would be wrong without one of the shards. Clients need the remaining ones to connect.
const TOTAL_SECTIONS: [&str; 12] = [
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "CPU",
    "Commandstats",
    "Errorstats",
    "Latencystats",
    "Keyspace",
    "Advice",
    "Databases",
    "Debug",
];

type Section = (String, Vec<(String, String)>);

/// Returns whether a section needs the reply of every shard.
pub(crate) fn needs_all_shards(section: &[u8]) -> bool {
    TOTAL_SECTIONS.iter().any(|title| section.eq_ignore_ascii_case(title.as_bytes()))
}

/// Returns the text of INFO for the port. If a shard has failed, the sections that need it are omitted.
pub(crate) fn merge(replies: &[&[u8]], backend: &Backend, has_proxy_section: bool) -> Vec<u8> {
    // Latin-1 preserves every byte. Error codes and paths need not be UTF-8.
    let decode = |text: &[u8]| text.iter().copied().map(char::from).collect::<String>();
    let texts: Vec<_> = replies.iter().copied().filter_map(string).map(decode).collect();
    let mut sections = merge_sections(&texts, backend.options.commands.registry);
    sections.retain(|(title, _)| texts.len() == replies.len() || !needs_all_shards(title.as_bytes()));
    let shared = &backend.shared;
    let usages: Vec<_> = ledger::usages(shared).into_iter().map(|(_, usage)| usage).collect();
    let plus = |value: &str, count: &AtomicU64| add(value, count.load(Ordering::Relaxed));
    let largest = |value: &str, bytes: fn(&BufferUsage) -> usize| {
        usages.iter().map(bytes).fold(value.parse().unwrap_or(0), usize::max).to_string()
    };
    for (name, value) in sections.iter_mut().flat_map(|(_, fields)| fields) {
        match name.as_str() {
            "redis_mode" | "server_mode" => *value = "standalone".to_owned(),
            "cluster_enabled" => *value = "0".to_owned(),
            "tcp_port" => *value = shared.options.port.to_string(),
            "process_id" => *value = std::process::id().to_string(),
            // The primary of a Redis port counts the clients of all hosts.
            "connected_clients" if shared.options.purpose != Purpose::Redis => {
                *value = shared.connected_clients().to_string()
            }
            "total_connections_received" if shared.options.purpose != Purpose::Redis => {
                *value = shared.connections_received.load(Ordering::Relaxed).to_string()
            }
            "client_recent_max_input_buffer" => *value = largest(value, |usage| usage.input_bytes),
            "client_recent_max_output_buffer" => *value = largest(value, |usage| usage.output_bytes),
            "mem_clients_normal" => {
                *value = add(value, usages.iter().map(|usage| usage.total_bytes() as u64).sum())
            }
            "client_query_buffer_limit_disconnections" => {
                *value = plus(value, &shared.query_limit_disconnections)
            }
            "client_output_buffer_limit_disconnections" => {
                *value = plus(value, &shared.output_limit_disconnections)
            }
            "rejected_connections" => *value = plus(value, &shared.connections_rejected),
            "evicted_clients" => *value = plus(value, &shared.evicted_clients),
            _ => {}
        }
    }
    if has_proxy_section {
        let stats = shared.stats().map(|(name, value)| (format!("proxy_{name}"), value.to_string()));
        let shards = ("proxy_shards".to_owned(), backend.routes.primaries().len().to_string());
        let replying = ("proxy_shards_reporting".to_owned(), texts.len().to_string());
        let kind = ("proxy_port_kind".to_owned(), shared.options.purpose.port_kind().to_owned());
        let history = history_id(&texts).map(|id| ("proxy_history_id".to_owned(), id));
        let fields = stats.into_iter().chain([kind, shards, replying]).chain(history);
        sections.push(("Proxy".to_owned(), fields.collect()));
    }
    let mut text = String::new();
    for (title, fields) in &sections {
        // Writing to a string cannot fail.
        let _ = write!(text, "{}# {title}\r\n", if text.is_empty() { "" } else { "\r\n" });
        for (name, value) in fields {
            let bytes = name
                .strip_suffix("_human")
                .and_then(|base| fields.iter().find(|field| field.0 == base)?.1.parse().ok());
            let _ = write!(text, "{name}:{}\r\n", bytes.map_or_else(|| value.clone(), format_memory));
        }
    }
    text.chars().map(|latin1| latin1 as u8).collect()
}

/// Returns an ID that changes when any primary restarts or is replaced, and may therefore have lost writes.
/// There is none if the requested sections do not identify the primaries.
fn history_id(texts: &[String]) -> Option<String> {
    let is_identity = |line: &&str| line.starts_with("run_id:") || line.starts_with("master_replid:");
    let mut lines: Vec<_> = texts.iter().flat_map(|text| text.lines()).filter(is_identity).collect();
    lines.sort_unstable();
    (!lines.is_empty()).then(|| String::from_utf8_lossy(&sha1_hex(lines.concat().as_bytes())).into_owned())
}

fn merge_sections(texts: &[String], registry: &Registry) -> Vec<Section> {
    let mut sections: Vec<(&str, Vec<Fields<'_>>)> = Vec::new();
    let mut current = 0;
    for line in texts.iter().flat_map(|text| text.lines()) {
        if let Some(title) = line.strip_prefix("# ") {
            current = sections.iter().position(|section| section.0 == title).unwrap_or_else(|| {
                sections.push((title, Vec::new()));
                sections.len() - 1
            });
            sections[current].1.push(Vec::new());
        } else if let Some(shard) = sections.get_mut(current).and_then(|section| section.1.last_mut()) {
            shard.extend(line.split_once(':'));
        }
    }
    sections
        .into_iter()
        .map(|(title, shards)| (title.to_owned(), merge_section(title, shards, registry)))
        .collect()
}

fn merge_section(title: &str, mut shards: Vec<Fields<'_>>, registry: &Registry) -> Vec<(String, String)> {
    if title == "Replication" {
        // Offsets and replicas make sense only within one shard. The shard with the fewest replicas also limits WAIT.
        let count_online =
            |shard: &Fields<'_>| shard.iter().filter(|field| field.1.contains("state=online")).count();
        shards.sort_by_key(count_online);
        shards.truncate(1);
    }
    let mut merged = fields::merge(&shards, &|name| rule_of(title, name, registry));
    match title {
        "Keyspace" | "Databases" => fields::sort_by_number(&mut merged),
        "Errorstats" => merged.sort(),
        _ => {}
    }
    merged
}

/// Adds one of the proxy's counters to the nodes' total.
fn add(total: &str, count: u64) -> String {
    total.parse().map_or_else(|_| total.to_owned(), |total: u64| total.saturating_add(count).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Merges one section of each shard, whose fields are separated by spaces.
    fn merged(title: &str, shards: &[&str]) -> String {
        let texts: Vec<_> =
            shards.iter().map(|fields| format!("# {title}\r\n{}", fields.replace(' ', "\r\n"))).collect();
        let fields = merge_sections(&texts, &Registry::new(std::iter::empty())).remove(0).1;
        fields.iter().map(|(name, value)| format!("{name}:{value}")).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_field_is_merged_by_its_rule() {
        for (title, first, second, expected) in [
            ("Server", "hz:10 uptime_in_seconds:9", "hz:20 uptime_in_seconds:5", "hz:10 uptime_in_seconds:5"),
            ("CPU", "used_cpu_sys:0.250", "used_cpu_sys:1.500", "used_cpu_sys:1.750"),
            ("Modules", "module:a module:b", "module:a module:b", "module:a module:b"),
            (
                "Memory",
                "used_memory:1 used_memory_peak:4 used_memory_peak_perc:25.00% maxmemory:5",
                "used_memory:5 host_memory:low used_memory_peak:6 used_memory_peak_perc:83.33% maxmemory:0",
                "used_memory:6 host_memory:low used_memory_peak:10 used_memory_peak_perc:60.00% maxmemory:0",
            ),
            (
                "Persistence",
                "rdb_last_save_time:9 aof_last_write_status:ok rdb_current_bgsave_time_sec:-1",
                "rdb_last_save_time:7 aof_last_write_status:err rdb_current_bgsave_time_sec:-1",
                "rdb_last_save_time:7 aof_last_write_status:err rdb_current_bgsave_time_sec:-1",
            ),
            (
                "Stats",
                "expired_keys_lag_ms:0=1,16=2 last_oom_error:age=10,dataset=1",
                "expired_keys_lag_ms:8=1,16=1 last_oom_error:age=9,dataset=2",
                "expired_keys_lag_ms:0=1,8=1,16=3 last_oom_error:age=9,dataset=2",
            ),
            (
                "Replication",
                "connected_slaves:1 slave0:state=online master_repl_offset:5",
                "connected_slaves:0 master_repl_offset:7",
                "connected_slaves:0 master_repl_offset:7",
            ),
            (
                "Commandstats",
                "cmdstat_get:calls=1,usec=1,usec_per_call=1.00",
                "cmdstat_get:calls=3,usec=9,usec_per_call=3.00",
                "cmdstat_get:calls=4,usec=10,usec_per_call=2.50",
            ),
            (
                "Keyspace",
                "db2:expires=1,avg_ttl=10",
                "db2:expires=3,avg_ttl=50 db10:keys=1",
                "db2:expires=4,avg_ttl=40 db10:keys=1",
            ),
        ] {
            assert_eq!(merged(title, &[first, second]), expected);
            assert_eq!(merged(title, &[second]), second);
        }
    }
}
