//! Merges the INFO replies of all shards: amounts are summed, and other fields are those of the first shard.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use pycluster_config::format_memory;
use pycluster_hashing::sha1_hex;
use pycluster_resp::frames::string;

use crate::backend::Backend;
use crate::client::BufferUsage;
use crate::ledger;
use crate::shared::Purpose;

/// The sections whose numbers are amounts, unless their name contains one of [`NOT_AMOUNTS`].
const SUMMED_SECTIONS: [&str; 7] =
    ["Clients", "Memory", "Stats", "CPU", "Commandstats", "Errorstats", "Keyspace"];
const NOT_AMOUNTS: [&str; 9] =
    ["ratio", "perc", "total_system", "_max_", "maxclients", "_per_call", "avg_", "_time", "latest_"];

type Section = (String, Vec<(String, String)>);

/// Returns whether the amounts of a section are summed.
pub(super) fn is_summed(section: &[u8]) -> bool {
    SUMMED_SECTIONS.iter().any(|title| section.eq_ignore_ascii_case(title.as_bytes()))
}

/// Returns the text of INFO for the port. If a shard has failed, the sections with sums are omitted.
pub(super) fn merge(replies: &[&[u8]], backend: &Backend, has_proxy_section: bool) -> Vec<u8> {
    // Latin-1 preserves every byte. Error codes and paths need not be UTF-8.
    let decode = |text: &[u8]| text.iter().copied().map(char::from).collect::<String>();
    let texts: Vec<_> = replies.iter().copied().filter_map(string).map(decode).collect();
    let mut sections = merge_sections(texts.iter().map(String::as_str));
    sections.retain(|(title, _)| texts.len() == replies.len() || !is_summed(title.as_bytes()));
    let shared = &backend.shared;
    let usages: Vec<_> = ledger::usages(shared).into_iter().map(|(_, usage)| usage).collect();
    let plus = |value: &str, count: &AtomicU64| add("", value, &count.load(Ordering::Relaxed).to_string());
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
            "client_recent_max_input_buffer" => *value = largest(value, |usage| usage.input_bytes),
            "client_recent_max_output_buffer" => *value = largest(value, |usage| usage.output_bytes),
            "mem_clients_normal" => {
                *value =
                    add("", value, &usages.iter().map(|usage| usage.total_bytes()).sum::<usize>().to_string())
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

fn merge_sections<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    let mut current = 0;
    for line in texts.flat_map(str::lines) {
        if let Some(title) = line.strip_prefix("# ") {
            current = sections.iter().position(|section| section.0 == title).unwrap_or_else(|| {
                sections.push((title.to_owned(), Vec::new()));
                sections.len() - 1
            });
        } else if let (Some((name, value)), Some((title, fields))) =
            (line.split_once(':'), sections.get_mut(current))
        {
            match fields.iter_mut().find(|field| field.0 == name) {
                None => fields.push((name.to_owned(), value.to_owned())),
                Some((_, total)) if is_summed(title.as_bytes()) => *total = add(name, total, value),
                Some(_) => {}
            }
        }
    }
    sections
}

/// Adds two values of a field: numbers, or lists of `name=number`.
fn add(name: &str, total: &str, value: &str) -> String {
    if total.contains('=') {
        let add_item = |item: &str| {
            let (name, total) = item.split_once('=')?;
            let value = value.split(',').find_map(|other| other.strip_prefix(name)?.strip_prefix('='))?;
            Some(format!("{name}={}", add(name, total, value)))
        };
        return total
            .split(',')
            .map(|item| add_item(item).unwrap_or_else(|| item.to_owned()))
            .collect::<Vec<_>>()
            .join(",");
    }
    if NOT_AMOUNTS.iter().any(|part| name.contains(part)) {
        return total.to_owned();
    }
    match (total.parse::<i64>(), value.parse::<i64>(), total.parse::<f64>(), value.parse::<f64>()) {
        (Ok(total), Ok(value), ..) => total.saturating_add(value).to_string(),
        (.., Ok(sum), Ok(value)) => {
            format!("{:.*}", total.split_once('.').map_or(2, |(_, digits)| digits.len()), sum + value)
        }
        _ => total.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_summed_and_other_fields_come_from_the_first_shard() {
        let sections = merge_sections(
            [
                "# Server\r\nhz:10\r\n\r\n# Memory\r\nused_memory:5\r\nmem_fragmentation_ratio:1.50\r\n# CPU\r\nused_cpu_sys:0.250\r\n# Keyspace\r\ndb0:keys=1,avg_ttl=7\r\n",
                "# Server\r\nhz:20\r\n\r\n# Memory\r\nused_memory:6\r\nmem_fragmentation_ratio:2.00\r\n# CPU\r\nused_cpu_sys:1.500\r\n# Keyspace\r\ndb0:keys=2,avg_ttl=9\r\ndb1:keys=4\r\n",
            ]
            .into_iter(),
        );
        let values: Vec<_> =
            sections.iter().flat_map(|(_, fields)| fields).map(|(_, value)| value.as_str()).collect();
        assert_eq!(values, ["10", "11", "1.50", "1.750", "keys=3,avg_ttl=7", "keys=4"]);
    }
}
