//! SCAN on a proxy's link, with a cursor that any node can continue.
//!
//! The lowest bits of a cursor are a slot, by which the proxy routes the request. A position within the slot
//! is valid only in the process that produced it, because each process has its own hash seed. The highest
//! bits therefore hold a fingerprint of the process, and any other process restarts the slot.

use super::scan::reply_scan_batch;
use crate::commands::call::{Call, CommandResult};
use crate::commands::scan_options::ScanOptions;
use crate::keyspace::ORDER_BITS;
use crate::slot::{SLOT_COUNT, SlotIndex};

/// The cursor has 53 bits, for clients that parse it as a float: a slot, a position and a fingerprint.
const SLOT_BITS: u32 = SLOT_COUNT.ilog2();
const POSITION_BITS: u32 = 16;
const FINGERPRINT_BITS: u32 = 53 - SLOT_BITS - POSITION_BITS;
/// The lower bits of a table's scan position, which the cursor omits. They are zero at the start of a table segment, so a page is extended by at most one segment unless its slot has tens of millions of keys.
const OMITTED_BITS: u32 = ORDER_BITS - POSITION_BITS;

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
    let (position, origin) =
        ((cursor >> SLOT_BITS) % (1 << POSITION_BITS), cursor >> (SLOT_BITS + POSITION_BITS));
    let position = if origin == fingerprint { position << OMITTED_BITS } else { 0 };
    let start = position << SLOT_BITS | u64::from(first.get());
    let omitted_mask = ((1 << OMITTED_BITS) - 1) << SLOT_BITS;
    call.reply.array(2);
    reply_scan_batch(call, options, start, None, Some(last), omitted_mask, |next| {
        let slot = if next == 0 { (last.get() + 1) % SLOT_COUNT } else { SlotIndex::of_cursor(next).get() };
        let position = next >> (SLOT_BITS + OMITTED_BITS);
        let origin = if position == 0 { 0 } else { fingerprint };
        ((origin << POSITION_BITS | position) << SLOT_BITS | u64::from(slot)).to_string()
    });
    Ok(())
}
