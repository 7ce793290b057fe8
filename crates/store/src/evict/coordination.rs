//! Recognises the coordination keys of pycluster's client: its locks, rate limits and unwritten changes.
//!
//! Losing such a key gives a wrong result rather than a cache miss, so no policy evicts it. A key is
//! recognised by its name and content alone. The protection therefore needs no stored state, and applies
//! wherever the key is copied. The formats are defined in `client/locks/` and `client/patterns/`.

use memchr::memmem;
use pycluster_resp::slot::hash_tag;
use pycluster_resp::{Args, parse_i64};

use crate::collections::Object;
use crate::collections::stream::{Element, StreamId};
use crate::keyspace::{EntryRef, Value, ValueType};

/// Hex digits in the random part of an owner token.
const TOKEN_DIGITS: usize = 16;
/// The start of the owner token of a `Lock`, which is stored under the lock's name and in its holder key.
const LOCK_OWNER_PREFIX: &[u8] = b"lock:";
/// The start of the token of `cluster.lock()`.
const PLAIN_LOCK_TOKEN_PREFIX: &[u8] = b"7079632d6c6f636b";
/// The end of the key that marks a `cluster.lock()` whose token the caller has chosen.
const LOCK_MARKER_SUFFIX: &[u8] = b":pyc-lock";
/// The start of that key's value. The lock's token follows.
const LOCK_MARKER_PREFIX: &[u8] = b"7079632d6c6f636b7079632d6c6f636b";
/// The start of a cached value or a load lock: the magic byte and the format version.
const ENVELOPE_PREFIX: &[u8] = b"\xfc\x01";
/// The bytes after [`ENVELOPE_PREFIX`] in any load lock.
const LOAD_LOCK_PREFIX: &[u8] = b"\0l";
/// The bytes after [`ENVELOPE_PREFIX`] in the load lock of a write-through save.
const WRITER_LOCK_PREFIX: &[u8] = b"\0lw";
/// The envelope flags of a write-behind value that has not reached the database yet.
const UNWRITTEN_FLAGS: u8 = 8 | 32;

/// Fencing tokens and token buckets are Unix times in microseconds. This is the year 2001.
const TIMESTAMP_US_MIN: i64 = 1_000_000_000_000_000;
/// The next fencing token is at least the current time, so the last token is needed only if the clock goes
/// back. It is protected until the clock is this far ahead of it, not for its whole TTL of a day, because an
/// application may use millions of lock names a day.
const FENCE_PROTECTION_US: i64 = 10 * 60 * 1_000_000;

/// Whether `entry` is a coordination key at the Unix time `now_us`.
#[inline]
pub(crate) fn is_coordination_key(entry: EntryRef<'_>, now_us: i64) -> bool {
    match entry.value_type() {
        ValueType::String => match entry.value() {
            Value::Int(value) => entry.expiry_ms().is_some() && is_timestamp_key(entry.key(), value, now_us),
            Value::Bytes { bytes, .. } => is_coordination_value(bytes),
            Value::Large(bytes) => is_coordination_value(bytes),
            // Coordination values are never compressed.
            Value::Compressed(_) => false,
        },
        ValueType::List => entry.expiry_ms().is_some() && is_limiter_name(entry.key()),
        ValueType::Stream => is_journal(entry),
        _ => false,
    }
}

/// Whether the command `name` writes a coordination key, which is its first argument. `args` must satisfy the
/// command's arity.
pub fn is_coordination_write(name: &str, args: Args<'_>, now_us: i64) -> bool {
    match name {
        "set" => match parse_i64(args.get(2)) {
            Some(value) => is_timestamp_key(args.get(1), value, now_us),
            None => is_coordination_value(args.get(2)),
        },
        "rpush" => is_limiter_name(args.get(1)),
        "xadd" => {
            args.len() == 7 && args.get(3) == b"k" && args.get(5) == b"v" && is_journal_name(args.get(1))
        }
        _ => false,
    }
}

/// If `entry` is a value of the client's cache, returns the holder key of a `Lock` with the same name. Such a
/// value may have replaced the lock's owner token, and removing it would then release the lock.
pub(crate) fn lock_holder_key(entry: EntryRef<'_>) -> Option<Vec<u8>> {
    let is_envelope = match entry.value() {
        Value::Int(_) => false,
        Value::Bytes { bytes, .. } => bytes.starts_with(ENVELOPE_PREFIX),
        Value::Large(bytes) => bytes.starts_with(ENVELOPE_PREFIX),
        Value::Compressed(frame) => frame.with_value(|bytes| bytes.starts_with(ENVELOPE_PREFIX)),
    };
    is_envelope.then(|| same_slot_key(entry.key(), b":held"))
}

/// If `entry` is a string, returns the key whose existence marks it as a lock with a custom token.
pub(crate) fn lock_marker_key(entry: EntryRef<'_>) -> Option<Vec<u8>> {
    (entry.value_type() == ValueType::String).then(|| same_slot_key(entry.key(), LOCK_MARKER_SUFFIX))
}

/// Whether `key` may be a result of [`lock_marker_key`].
#[inline]
pub(crate) fn is_lock_marker_key(key: &[u8]) -> bool {
    key.ends_with(LOCK_MARKER_SUFFIX)
}

/// Returns the names that [`lock_marker_key`] may have turned into `marker_key`.
pub(crate) fn marked_lock_names(marker_key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let stem = marker_key.strip_suffix(LOCK_MARKER_SUFFIX);
    stem.into_iter().chain(stem.and_then(|stem| stem.strip_prefix(b"{")?.strip_suffix(b"}")))
}

/// Whether `lock` holds the token for which `marker` was written.
pub(crate) fn has_marked_token(lock: EntryRef<'_>, marker: EntryRef<'_>) -> bool {
    let text = |entry: EntryRef<'_>| {
        (entry.value_type() == ValueType::String).then(|| match entry.value() {
            Value::Int(value) => value.to_string().into_bytes(),
            Value::Bytes { bytes, .. } => bytes.to_vec(),
            Value::Large(bytes) => bytes.to_vec(),
            Value::Compressed(frame) => frame.to_vec(),
        })
    };
    text(lock)
        .zip(text(marker))
        .is_some_and(|(token, value)| value.strip_prefix(LOCK_MARKER_PREFIX) == Some(&token[..]))
}

fn same_slot_key(name: &[u8], suffix: &[u8]) -> Vec<u8> {
    if hash_tag(name).len() < name.len() {
        [name, suffix].concat()
    } else {
        [&b"{"[..], name, &b"}"[..], suffix].concat()
    }
}

/// Whether a string is the token of a held lock, or a value that its database does not have yet.
#[inline]
pub(crate) fn is_coordination_value(value: &[u8]) -> bool {
    if let Some(rest) = value.strip_prefix(ENVELOPE_PREFIX) {
        return rest.first().is_some_and(|flags| flags & UNWRITTEN_FLAGS == UNWRITTEN_FLAGS)
            || rest.strip_prefix(WRITER_LOCK_PREFIX).is_some_and(is_token);
    }
    if let Some(rest) = value.strip_prefix(LOCK_OWNER_PREFIX) {
        // A holder key ends with an asterisk while other data is stored under the lock's name.
        return is_token(rest.strip_suffix(b"*").unwrap_or(rest));
    }
    value.starts_with(LOCK_MARKER_PREFIX) || value.strip_prefix(PLAIN_LOCK_TOKEN_PREFIX).is_some_and(is_token)
}

/// Whether a string is a load lock, which the client is about to replace with the loaded value.
#[inline]
pub(crate) fn is_load_lock(value: &[u8]) -> bool {
    value.strip_prefix(ENVELOPE_PREFIX).is_some_and(|rest| rest.starts_with(LOAD_LOCK_PREFIX))
}

fn is_token(text: &[u8]) -> bool {
    text.len() == TOKEN_DIGITS && text.iter().all(u8::is_ascii_hexdigit)
}

/// Whether an integer is a token bucket or a recent fencing token.
fn is_timestamp_key(key: &[u8], value: i64, now_us: i64) -> bool {
    value >= TIMESTAMP_US_MIN
        && (is_limiter_name(key) || key.ends_with(b":fence") && value > now_us - FENCE_PROTECTION_US)
}

/// Whether `key` starts with `limit:`, possibly inside or after a hash tag.
fn is_limiter_name(key: &[u8]) -> bool {
    let has_prefix = |text: &[u8]| text.starts_with(b"limit:");
    match key.strip_prefix(b"{") {
        None => has_prefix(key),
        Some(rest) => {
            has_prefix(rest) || memchr::memchr(b'}', rest).is_some_and(|end| has_prefix(&rest[end + 1..]))
        }
    }
}

fn is_journal_name(key: &[u8]) -> bool {
    memmem::find(key, b"journal:").is_some()
}

/// Whether a stream is a write-behind journal. An empty journal counts, because it holds the last entry ID.
fn is_journal(entry: EntryRef<'_>) -> bool {
    let Some(Object::Stream(stream)) = entry.object() else { return false };
    is_journal_name(entry.key())
        && stream.log.range(StreamId::MIN, StreamId::MAX).next().is_none_or(|first| {
            first.fields.map(|(name, _)| name).eq([Element::Bytes(b"k"), Element::Bytes(b"v")])
        })
}
