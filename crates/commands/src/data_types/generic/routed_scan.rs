//! The scan of a whole cluster, in which each page is routed by its cursor's slot: CLUSTERSCAN, and SCAN on a
//! proxy's link.
//!
//! The keys of an open slot move from the source to the target, so the source is scanned first. Its last page has
//! a *forwarding cursor*, at position 0 but with a fingerprint, which the source redirects to the target with ASK.

use pycluster_protocol::CommandError;
use pycluster_resp::HALT_BYTE;
use pycluster_resp::slot::SlotIndex;
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::ownership::Topology;
use pycluster_store::keyspace::KeyPosition;

use super::scan::{check_open_slots, reply_page};
use crate::call::{Call, CommandResult};
use crate::shared::scan_cursor::{Fingerprint, KeyCursor, SINGLE_PAGE_LEN_MAX, TableCursor};
use crate::shared::scan_options::ScanOptions;

const LARGE_OPEN_SLOT_ERROR: CommandError = CommandError::from_static(
    "TRYAGAIN the scan has reached a large slot that is being migrated key by key: retry when it has moved",
);

/// Replies with one page of the slots from the cursor's slot to `last`. `format` receives the next cursor, or
/// `None` at the end.
pub(crate) fn reply_routed_page(
    call: &mut Call<'_>,
    options: &ScanOptions<'_>,
    cursor: KeyCursor,
    last: SlotIndex,
    format: impl FnOnce(Option<KeyCursor>) -> String,
) -> CommandResult {
    // A script cannot follow the redirect to the target.
    if call.session.is_script {
        check_open_slots(call, options.pattern)?;
    }
    let (topology, own) = (&call.server.ownership.topology, Fingerprint::of_process(call));
    let is_cluster = call.server.identity.cluster;
    let after = |slot: SlotIndex| {
        SlotIndex::new(slot.get() + 1).filter(|next| *next <= last).map(KeyCursor::start_of)
    };
    let is_forwarding = cursor.table.position == 0 && cursor.table.fingerprint != Fingerprint::NONE;
    let open = topology.open_slot(cursor.slot).filter(|_| is_forwarding);
    if is_cluster && !topology.is_owned_by_shard(cursor.slot) {
        if open.is_none() {
            return Err(topology.redirect(cursor.slot).with_local_host(call.session.local_host()).into());
        }
        if call.keys.database().slot_len(cursor.slot) > SINGLE_PAGE_LEN_MAX {
            return Err(LARGE_OPEN_SLOT_ERROR);
        }
        let start = KeyPosition::start_of(cursor.slot);
        reply_page(call, options, start, cursor.slot, usize::MAX, |_| format(after(cursor.slot)));
        return Ok(());
    }
    if let Some(open) = open.filter(|_| cursor.table.fingerprint == own) {
        let error = topology.ask_redirect(open).with_local_host(call.session.local_host()).into();
        return redirect_to_target(call, error);
    }
    let end = if is_cluster { last_local_slot(topology, cursor.slot, last) } else { last };
    let after_end = match topology.open_slot(end) {
        Some(_) => {
            Some(KeyCursor { slot: end, table: TableCursor { fingerprint: own, ..Default::default() } })
        }
        None => after(end),
    };
    let (cursor, count) = cursor.resume(call, own, options.count)?;
    reply_page(call, options, cursor.position(), end, count, |next| {
        format(next.map(|next| cursor.advance_to(next)).or(after_end))
    });
    Ok(())
}

/// Returns the end of this shard's consecutive slots from `first` to at most `last`. An open slot ends the range.
fn last_local_slot(topology: &Topology, first: SlotIndex, last: SlotIndex) -> SlotIndex {
    let limit = topology.open_slots().find(|slot| *slot >= first).map_or(last, |open| open.min(last));
    let slots = (first.get()..=limit.get()).filter_map(SlotIndex::new);
    slots.take_while(|slot| topology.is_owned_by_shard(*slot)).last().unwrap_or(first)
}

/// Replies with an ASK redirect. A proxy follows it only if it is a rejection that closes the link.
fn redirect_to_target(call: &mut Call<'_>, error: CommandError) -> CommandResult {
    let flags = &mut call.session.flags;
    if !flags.contains(SessionFlags::PROXY_LINK) || flags.contains(SessionFlags::IN_EXEC) {
        return Err(error);
    }
    flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    call.reply.raw(&[&[HALT_BYTE][..], error.as_bytes(), &b"\r\n"[..]].concat());
    Ok(())
}
