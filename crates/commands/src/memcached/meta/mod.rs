//! memcached's meta protocol: two-letter commands whose flags, after the key, select the behaviour and the
//! response fields.
//!
//! Leases prevent cache stampedes. Of all clients that read a missing, stale or nearly expired value, one
//! gets `W` and recomputes it. The others get `Z`, which means that a recomputation is under way.

mod arithmetic;
mod delete;
mod get;
mod inspect;
mod options;
mod set;

pub(super) use arithmetic::arithmetic;
pub(super) use delete::delete;
pub(super) use get::get;
pub(super) use inspect::{inspect, no_operation};
pub(super) use set::set;

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, Reply};
use pycluster_store::evict::AccessClock;
use pycluster_store::keyspace::{EntryRef, HashedKey};
use pycluster_system::clock::Now;

use super::cas_token::ensure_cas_token;
use crate::call::Call;
use options::{OPAQUE_TOO_LONG_ERROR, Options};

/// Maximum length of an opaque token, which is echoed in the response.
const OPAQUE_BYTES_MAX: usize = 32;

/// Returns the remaining TTL in whole seconds, as the `t` flag reports it.
fn seconds_left(expiry_ms: Option<i64>, now: Now) -> i64 {
    expiry_ms.map_or(-1, |expiry_ms| (expiry_ms - now.unix_ms()).max(0).saturating_add(999) / 1_000)
}

/// Returns the seconds since the last access, or `None` if the eviction policy does not track that.
pub(super) fn idle_s(clock: &AccessClock, entry: &EntryRef<'_>) -> Option<u64> {
    let is_tracked = !clock.tracks_frequency() && !clock.tracks_modifications();
    is_tracked.then(|| clock.idle_ms(entry.access_bits()) / 1_000)
}

/// Appends a flag letter and its numeric value to the response line.
fn append_flag(reply: &mut Reply, letter: u8, value: impl itoa::Integer) {
    let out = reply.raw_buffer();
    out.extend_from_slice(&[b' ', letter]);
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Appends a flag that is returned on both hits and misses: the key (`k`) or the opaque token (`O`).
///
/// # Errors
/// The opaque token is too long.
fn echo_flag(
    reply: &mut Reply,
    extra_args: Args<'_>,
    options: &Options,
    flag: &[u8],
) -> Result<(), CommandError> {
    match flag.first() {
        Some(b'O') if flag.len() > OPAQUE_BYTES_MAX => return Err(OPAQUE_TOO_LONG_ERROR),
        Some(b'O') => {
            let out = reply.raw_buffer();
            out.push(b' ');
            out.extend_from_slice(flag);
        }
        Some(b'k') => {
            let out = reply.raw_buffer();
            out.extend_from_slice(b" k");
            out.extend_from_slice(extra_args.get(0));
            if options.is_base64_key {
                out.extend_from_slice(b" b");
            }
        }
        _ => {}
    }
    Ok(())
}

/// Writes a response line with only the status code and the echoed flags.
fn reply_status(
    call: &mut Call<'_>,
    extra_args: Args<'_>,
    options: &Options,
    status: &[u8],
) -> Result<(), CommandError> {
    call.reply.raw(status);
    extra_args.iter_from(1).try_for_each(|flag| echo_flag(call.reply, extra_args, options, flag))?;
    call.reply.raw(b"\r\n");
    Ok(())
}

/// Appends the `c` flag with the key's CAS token.
fn append_cas_flag(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<(), CommandError> {
    let cas = ensure_cas_token(call, key)?;
    append_flag(call.reply, b'c', cas);
    Ok(())
}
