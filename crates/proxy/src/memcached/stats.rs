//! Merges the responses of all shards to `stats`.

use std::sync::atomic::Ordering;

use pycluster_resp::memcached_binary::{HEADER_BYTES, Response};
use pycluster_resp::{Protocol, Reply};

use crate::backend::Backend;
use crate::redis::reports::fields::{self, Fields, Rule};

/// Returns the rule for a statistic. Those that are not listed are amounts or text.
fn rule_of(name: &str) -> Rule {
    match name {
        "time" | "version" | "pointer_size" | "accepting_conns" | "threads" | "num_threads" => Rule::First,
        "udpport" | "inter" | "verbosity" | "tcp_backlog" | "item_size_max" => Rule::First,
        "uptime" | "max_connections" | "maxconns" => Rule::Min,
        "limit_maxbytes" | "maxbytes" => Rule::SumOfLimits,
        // Every shard runs each flush, and has the same slab class.
        "cmd_flush" | "active_slabs" => Rule::Max,
        "1:chunk_size" => Rule::MeanBy("1:used_chunks"),
        "1:chunks_per_page" => Rule::MeanBy("1:total_pages"),
        _ => Rule::Sum,
    }
}

/// Writes the merged statistics. Returns false if no shard has reported any.
pub(super) fn write_merged<'a>(
    responses: impl Iterator<Item = &'a [u8]>,
    backend: &Backend,
    out: &mut Reply,
) -> bool {
    let is_binary = out.protocol == Protocol::MemcachedBinary;
    let parse = if is_binary { parse_binary } else { parse_text };
    let shards: Vec<_> = responses.map(|response| decode(parse(response))).collect();
    let (merged, shared) = (fields::merge(&shards, &rule_of), &backend.shared);
    for (name, value) in &merged {
        let own_value = match name.as_str() {
            "pid" => Some(std::process::id().into()),
            "tcpport" => Some(backend.options.port.into()),
            // The nodes' connections are the proxy's links.
            "curr_connections" | "connection_structures" => Some(shared.connected_clients()),
            "total_connections" => Some(shared.connections_received.load(Ordering::Relaxed)),
            "rejected_connections" => value
                .parse()
                .ok()
                .map(|count: u64| count + shared.connections_rejected.load(Ordering::Relaxed)),
            _ => None,
        };
        let value = own_value.map_or_else(|| value.clone(), |number: u64| number.to_string());
        let (name, value) = (name.as_bytes(), value.as_bytes());
        if is_binary {
            Response { key: name, value, ..Response::default() }.write(out);
        } else {
            out.raw(&[b"STAT ", name, b" ", value, b"\r\n"].concat());
        }
    }
    match (merged.is_empty(), is_binary) {
        (true, _) => return false,
        (false, true) => Response::default().write(out),
        (false, false) => out.raw(super::END),
    }
    true
}

fn decode<'a>(stats: Vec<(&'a [u8], &'a [u8])>) -> Fields<'a> {
    stats
        .into_iter()
        .filter_map(|(name, value)| str::from_utf8(name).ok().zip(str::from_utf8(value).ok()))
        .collect()
}

fn parse_text(response: &[u8]) -> Vec<(&[u8], &[u8])> {
    let lines =
        response.split(|byte| *byte == b'\n').filter_map(|line| line.trim_ascii_end().strip_prefix(b"STAT "));
    lines
        .filter_map(|line| memchr::memchr(b' ', line).map(|space| (&line[..space], &line[space + 1..])))
        .collect()
}

/// Returns the key and value of each response up to the first that has no key.
fn parse_binary(mut response: &[u8]) -> Vec<(&[u8], &[u8])> {
    let next = || {
        let header: &[u8; HEADER_BYTES] = response.first_chunk()?;
        let key_bytes = usize::from(u16::from_be_bytes([header[2], header[3]]));
        let body_bytes = u32::from_be_bytes(*header[8..].first_chunk()?) as usize;
        response.split_off(..HEADER_BYTES + body_bytes)?[HEADER_BYTES..]
            .split_at_checked(key_bytes)
            .filter(|_| key_bytes > 0)
    };
    std::iter::from_fn(next).collect()
}
