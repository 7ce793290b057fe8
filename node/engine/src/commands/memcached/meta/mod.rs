//! memcached's meta protocol: two-letter commands whose flags, after the key, select the behaviour and the
//! response fields.
//!
//! Leases prevent cache stampedes. Of all clients that read a missing, stale or nearly expired value, one
//! gets `W` and recomputes it. The others get `Z`, which means that a recomputation is under way.

mod count;
mod delete;
mod get;
mod inspect;
mod options;
mod set;

pub(super) use count::count;
pub(super) use delete::delete;
pub(super) use get::get;
pub(super) use inspect::{inspect, no_operation};
pub(super) use set::set;

use super::number::number;
use crate::clock::Now;
use crate::command_table::CommandError;
use crate::commands::call::Call;
use crate::evict::AccessClock;
use crate::keyspace::{EntryRef, HashedKey};
use crate::resp::{Args, Reply};
use options::{OPAQUE_TOO_LONG, Options};

/// Maximum length of an opaque token, which is echoed in the response.
const OPAQUE_BYTES_MAX: usize = 32;

/// Returns the remaining TTL in whole seconds, as the `t` flag reports it.
fn seconds_left(expiry_ms: Option<i64>, now: Now) -> i64 {
    expiry_ms.map_or(-1, |expiry_ms| (expiry_ms - now.unix_ms()).max(0).saturating_add(999) / 1_000)
}

/// Returns the seconds since the last access, or 0 if the eviction policy does not track that.
fn idle_s(clock: &AccessClock, entry: &EntryRef<'_>) -> u64 {
    if clock.counts_uses() { 0 } else { clock.idle_ms(entry.access()) / 1_000 }
}

/// Appends a flag letter and its numeric value to the response line.
fn add(reply: &mut Reply, letter: u8, value: impl itoa::Integer) {
    let out = reply.text();
    out.extend_from_slice(&[b' ', letter]);
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// Appends a flag that is returned on both hits and misses: the key (`k`) or the opaque token (`O`).
///
/// # Errors
/// The opaque token is too long.
fn echo(reply: &mut Reply, words: Args<'_>, options: &Options, word: &[u8]) -> Result<(), CommandError> {
    match word.first() {
        Some(b'O') if word.len() > OPAQUE_BYTES_MAX => return Err(OPAQUE_TOO_LONG),
        Some(b'O') => {
            let out = reply.text();
            out.push(b' ');
            out.extend_from_slice(word);
        }
        Some(b'k') => {
            let out = reply.text();
            out.extend_from_slice(b" k");
            out.extend_from_slice(words.get(0));
            if options.is_in_base64 {
                out.extend_from_slice(b" b");
            }
        }
        _ => {}
    }
    Ok(())
}

/// Writes a response line with only the status code and the echoed flags.
fn answer_status(
    call: &mut Call<'_>,
    words: Args<'_>,
    options: &Options,
    status: &[u8],
) -> Result<(), CommandError> {
    call.reply.raw(status);
    words.iter_from(1).try_for_each(|word| echo(call.reply, words, options, word))?;
    call.reply.raw(b"\r\n");
    Ok(())
}

/// Appends the `c` flag with the key's CAS token.
fn add_number(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<(), CommandError> {
    let number = number(call, key)?;
    add(call.reply, b'c', number);
    Ok(())
}
