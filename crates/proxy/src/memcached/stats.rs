//! Merges the responses of all shards to `stats`: amounts are summed, and other values are the first shard's.

use pycluster_resp::memcached_binary::{HEADER_BYTES, Response};
use pycluster_resp::{Protocol, Reply, parse_u64};

use crate::backend::Backend;

/// The statistics of `stats` that are amounts, by a part of their name. Slab classes have a prefix such as `1:`.
const AMOUNTS: [&str; 17] = [
    "cmd_",
    "_hits",
    "_misses",
    "_badval",
    "store_",
    "auth_",
    "bytes",
    "_items",
    "evict",
    "expired",
    "reclaimed",
    ":number",
    "mem_requested",
    "_chunks",
    "total_pages",
    "total_malloced",
    "outofmemory",
];

/// Writes the merged statistics. Returns false if no shard has reported any.
pub(super) fn write_merged<'a>(
    responses: impl Iterator<Item = &'a [u8]>,
    backend: &Backend,
    out: &mut Reply,
) -> bool {
    let is_binary = out.protocol == Protocol::MemcachedBinary;
    let mut merged: Vec<(&[u8], Vec<u8>)> = Vec::new();
    for (name, value) in
        responses.flat_map(|response| if is_binary { parse_binary(response) } else { parse_text(response) })
    {
        let is_amount =
            std::str::from_utf8(name).is_ok_and(|name| AMOUNTS.iter().any(|part| name.contains(part)));
        match merged.iter_mut().find(|stat| stat.0 == name) {
            None => merged.push((name, value.to_vec())),
            Some((_, total)) => {
                if let Some((sum, value)) = parse_u64(total).zip(parse_u64(value)).filter(|_| is_amount) {
                    *total = sum.saturating_add(value).to_string().into_bytes();
                }
            }
        }
    }
    for (name, value) in &mut merged {
        match *name {
            b"pid" => *value = std::process::id().to_string().into_bytes(),
            b"tcpport" => *value = backend.options.port.to_string().into_bytes(),
            b"curr_connections" => *value = backend.shared.connected_clients().to_string().into_bytes(),
            _ => {}
        }
        if is_binary {
            Response { key: name, value, ..Response::default() }.write(out);
        } else {
            out.raw(&[b"STAT ", *name, b" ", value, b"\r\n"].concat());
        }
    }
    match (merged.is_empty(), is_binary) {
        (true, _) => return false,
        (false, true) => Response::default().write(out),
        (false, false) => out.raw(super::END),
    }
    true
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
