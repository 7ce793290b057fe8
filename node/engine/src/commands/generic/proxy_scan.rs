//! SCAN on a proxy's link, with a cursor that any node can continue.
//!
//! The lowest bits of a cursor are a slot, by which the proxy routes the request. A position within the slot
//! is valid only in the process that produced it, because each process has its own hash seed. The highest
//! bits therefore hold a fingerprint of the process, and any other process restarts the slot.

use super::scan::reply_scan_batch;
use crate::commands::call::{Call, CommandResult};
use crate::commands::scan_options::ScanOptions;
use crate::slot::{SLOT_COUNT, SlotIndex};

/// The number of bits that a slot and a position occupy.
const POSITION_BITS: u32 = 54;
/// The cursor stays below 2^63, for clients that parse it as a signed integer.
const FINGERPRINT_BITS: u32 = 63 - POSITION_BITS;
/// A page that ends within a slot of fewer than this many keys is extended to the end of the slot. Most cursors
/// then have no position, and do not rely on the short fingerprint.
const SMALL_SLOT_KEYS: usize = 1_000;

/// Replies with one page of the slots that this shard owns consecutively from the cursor's slot.
pub(super) fn scan_for_proxy(call: &mut Call<'_>, options: &ScanOptions<'_>, cursor: u64) -> CommandResult {
    let first = SlotIndex::of_cursor(cursor);
    let topology = &call.server.ownership.topology;
    let last = if call.server.identity.cluster {
        let owned = SlotIndex::all().skip(first.index()).take_while(|slot| topology.is_owned_by_shard(*slot));
        owned.last().ok_or_else(|| topology.redirect(first))?
    } else {
        SlotIndex::LAST
    };
    let fingerprint = call.keys.hash_key(b"").hash % (1 << FINGERPRINT_BITS);
    let is_own = cursor >> POSITION_BITS == fingerprint;
    let start = if is_own { cursor % (1 << POSITION_BITS) } else { first.get().into() };
    call.reply.array(2);
    reply_scan_batch(call, options, start, None, Some(last), SMALL_SLOT_KEYS, |next| {
        let cursor = match next {
            0 => u64::from((last.get() + 1) % SLOT_COUNT),
            _ if next < SLOT_COUNT.into() => next,
            _ => fingerprint << POSITION_BITS | next,
        };
        cursor.to_string()
    });
    Ok(())
}
