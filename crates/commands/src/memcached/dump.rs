//! Key dumps for memcached's tools: `lru_crawler metadump`, `lru_crawler mgdump` and `stats cachedump`. Only
//! string keys are listed.

use std::io::Write;

use base64ct::{Base64, Encoding};
use pycluster_protocol::CommandError;
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, parse_u64};
use pycluster_server::clients::KeyListingState;
use pycluster_store::keyspace::EntryRef;

use super::BAD_FORMAT_ERROR;
use super::fetch::is_string;
use super::meta::idle_s;
use crate::call::{Call, CommandResult};
use crate::shared::scan_cursor::KeyCursor;
use crate::shared::string_value::length_of;

/// Slab class ids are below this limit. All values are reported in class 1.
const SLAB_CLASS_COUNT: u64 = 64;
const REPORTED_SLAB_CLASS: u64 = 1;
/// Maximum size of a `stats cachedump` reply.
const CACHEDUMP_BYTES_MAX: usize = 2 << 20;

/// The number of keys that one slice of a listing visits. Other clients are served between slices.
const KEYS_PER_SLICE: usize = 256;

/// lru_crawler metadump classes: lists the metadata of each key, with the same line endings as memcached.
pub(super) fn metadump(call: &mut Call<'_>) -> CommandResult {
    write_listing_slice(call, b"END\r\n", write_metadata)
}

/// lru_crawler mgdump classes: lists an `mg` request for each key.
pub(super) fn mgdump(call: &mut Call<'_>) -> CommandResult {
    write_listing_slice(call, b"EN\r\n", |out, entry, _| {
        out.extend_from_slice(b"mg ");
        if is_text_safe(entry.key()) {
            out.extend_from_slice(entry.key());
        } else {
            out.extend_from_slice(Base64::encode_string(entry.key()).as_bytes());
            out.extend_from_slice(b" b");
        }
        out.extend_from_slice(b"\r\n");
    })
}

/// Writes the next slice of the client's listing, and `end` after the last slice. The guarantees are the same
/// as for SCAN.
fn write_listing_slice(
    call: &mut Call<'_>,
    end: &[u8],
    write: impl Fn(&mut Vec<u8>, &EntryRef<'_>, &Call<'_>),
) -> CommandResult {
    let (mut out, now_ms) = (Vec::new(), call.now.unix_ms());
    let start = KeyCursor::decode(call.session.listing.map_or(0, |listing| listing.cursor));
    let (database, hasher) = (call.keys.database(), call.keys.keyspace.hasher());
    let next = database.scan_by_hash(hasher, start.position(), SlotIndex::LAST, KEYS_PER_SLICE, |entry| {
        if is_string(&entry) && !entry.is_expired(now_ms) {
            write(&mut out, &entry, call);
        }
    });
    call.reply.raw(&out);
    call.session.listing =
        next.map(|next| KeyListingState { cursor: start.advance_to(next).encode(), has_advanced: true });
    if next.is_none() {
        call.reply.raw(end);
    }
    Ok(())
}

/// stats cachedump class limit: lists keys with their value length and Unix expiry time. A limit of 0 means
/// unlimited.
pub(super) fn cachedump(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    if extra_args.len() < 3 {
        return Err(CommandError::from_static("CLIENT_ERROR bad command line"));
    }
    let class = parse_u64(extra_args.get(1)).ok_or(BAD_FORMAT_ERROR)?;
    let limit = parse_u64(extra_args.get(2)).ok_or(BAD_FORMAT_ERROR)?;
    if class >= SLAB_CLASS_COUNT {
        return Err(CommandError::from_static("CLIENT_ERROR Illegal slab id"));
    }
    let (mut out, mut listed) = (Vec::new(), 0);
    if class == REPORTED_SLAB_CLASS {
        for_each_string(call, |entry| {
            if (limit > 0 && listed == limit) || out.len() + entry.key().len() >= CACHEDUMP_BYTES_MAX {
                return false;
            }
            if is_text_safe(entry.key()) {
                listed += 1;
                out.extend_from_slice(b"ITEM ");
                out.extend_from_slice(entry.key());
                let (length, expiry_s) = (length_of(entry.value()), entry.expiry_ms().unwrap_or(0) / 1_000);
                // Writing to a Vec can't fail.
                let _ = write!(out, " [{length} b; {expiry_s} s]\r\n");
            }
            true
        });
    }
    out.extend_from_slice(b"END\r\n");
    call.reply.raw(&out);
    Ok(())
}

/// Visits the string keys of the database until `visit` returns false.
fn for_each_string(call: &Call<'_>, mut visit: impl FnMut(&EntryRef<'_>) -> bool) {
    const ENTRIES: usize = 1_000;
    let (now_ms, mut cursor, mut should_continue) = (call.now.unix_ms(), 0, true);
    while should_continue {
        cursor = call.keys.database().scan(cursor, ENTRIES, |entry| {
            if should_continue && is_string(&entry) && !entry.is_expired(now_ms) {
                should_continue = visit(&entry);
            }
        });
        should_continue &= cursor != 0;
    }
}

/// Returns whether a key can be written unescaped in the text protocol.
fn is_text_safe(key: &[u8]) -> bool {
    !key.is_empty() && !key.iter().any(|byte| *byte <= b' ' || *byte == 127)
}

/// Writes a URL-encoded key, as memcached does.
fn write_url_encoded(out: &mut Vec<u8>, key: &[u8]) {
    for byte in key {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~') {
            out.push(*byte);
        } else {
            // Writing to a Vec can't fail.
            let _ = write!(out, "%{byte:02X}");
        }
    }
}

fn write_metadata(out: &mut Vec<u8>, entry: &EntryRef<'_>, call: &Call<'_>) {
    out.extend_from_slice(b"key=");
    write_url_encoded(out, entry.key());
    let expiry_s = entry.expiry_ms().map_or(-1, |expiry_ms| expiry_ms / 1_000);
    let _ = write!(out, " exp={expiry_s}");
    if let Some(idle_s) = idle_s(&call.keys.keyspace.access_clock, entry) {
        let _ = write!(out, " la={}", call.now.unix_ms() / 1_000 - idle_s as i64);
    }
    let _ = writeln!(
        out,
        " cas={} fetch={} cls={REPORTED_SLAB_CLASS} size={}",
        entry.memcached_item().cas,
        if entry.is_fetched() { "yes" } else { "no" },
        entry.memory_bytes(),
    );
}
