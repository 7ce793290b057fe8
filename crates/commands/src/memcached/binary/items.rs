//! Binary commands that read or change one item.

use pycluster_resp::memcached_binary::{Operation, Response, Status};
use pycluster_resp::{Args, Reply};
use pycluster_store::keyspace::{CasGenerator, EntryRef, HashedKey, Item, NewExpiry};

use super::{Request, respond};
use crate::call::{Call, CommandResult};
use crate::memcached::arithmetic::{apply_delta, hit_counters};
use crate::memcached::cas_token::{ensure_cas_token, item_metadata};
use crate::memcached::exptime::exptime_to_expiry;
use crate::memcached::fetch::{find_for_touch, is_string, set_exptime, write_data};
use crate::memcached::remove::remove;
use crate::memcached::store::{Mode, StoreResult, put_text, record_cas_stats, store};
use crate::shared::string_value::length_of;

/// A special expiration time: it prevents an increment or decrement from creating a missing counter.
const NO_CREATE_EXPTIME: i64 = u32::MAX as i64;

/// Returns the CAS token for a response.
///
/// Every response includes a token, so a read must not fail when no token can be assigned: on a replica,
/// without a lease, or out of memory. The read then gets a token that never matches. A token of 0 would make
/// the client's next compare-and-swap unconditional.
fn response_cas_token(call: &mut Call<'_>, key: &HashedKey<'_>) -> u64 {
    let assigned =
        if call.keys.find_unexpired(key).is_some() { ensure_cas_token(call, key).ok() } else { None };
    assigned.filter(|token| *token != 0).unwrap_or(CasGenerator::NEVER_ASSIGNED_TOKEN)
}

impl Request<'_> {
    /// Returns whether the request is conditional and the key exists with a different CAS token.
    fn has_cas_conflict(&self, call: &Call<'_>, key: &HashedKey<'_>) -> bool {
        self.header.cas != 0 && item_metadata(call, key).is_some_and(|item| item.cas != self.header.cas)
    }

    /// Reports a successful write with the item's new CAS token, unless the request is quiet.
    fn report_write(&self, call: &mut Call<'_>, key: &HashedKey<'_>, value: &[u8]) -> CommandResult {
        if self.header.is_quiet {
            return Ok(());
        }
        let cas = response_cas_token(call, key);
        respond(call, Response { cas, value, ..Response::default() })
    }

    /// Returns the key to include in the response to a read: empty except for GETK and GATK.
    fn echoed_key<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        if matches!(self.header.operation, Some(Operation::GetKey | Operation::GetKeyAndTouch)) {
            key
        } else {
            b""
        }
    }
}

/// GET, GETQ, GETK and GETKQ
pub(super) fn get(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let key = call.key(1);
    fetch(call, &Request::decode(extra_args), &key);
    Ok(())
}

/// GAT, GATQ, GATK and GATKQ
pub(super) fn get_and_touch(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let (request, key) = (Request::decode(extra_args), call.key(1));
    call.suppress_verbatim_replication();
    let is_found = fetch(call, &request, &key);
    call.server.monitoring.stats.memcached.count_get_and_touch(is_found);
    if is_found {
        set_exptime(call, &key, request.exptime_at(0));
    }
    Ok(())
}

/// Responds with the item or a miss. Returns whether the item exists.
#[inline]
fn fetch(call: &mut Call<'_>, request: &Request<'_>, key: &HashedKey<'_>) -> bool {
    let (clock, echoed_key) = (call.keys.keyspace.cas_generator, request.echoed_key(key.bytes));
    let Some(entry) = call.keys.read_and_mark_fetched(key).filter(is_string) else {
        match (request.header.is_quiet, echoed_key) {
            (true, _) => {}
            (false, b"") => Response::from_status(Status::NotFound).write(call.reply),
            (false, key) => {
                Response { status: Status::NotFound, key, ..Response::default() }.write(call.reply)
            }
        }
        return false;
    };
    let cas = clock.clear_invalid_cas(entry.memcached_item()).cas;
    if cas != 0 {
        write_item(call.reply, &entry, echoed_key, cas);
        return true;
    }
    // Assigning a token moves the entry, so look it up again.
    let cas = response_cas_token(call, key);
    call.keys.find_unexpired(key).map(|entry| write_item(call.reply, &entry, echoed_key, cas)).is_some()
}

#[inline]
fn write_item(reply: &mut Reply, entry: &EntryRef<'_>, key: &[u8], cas: u64) {
    let (flags, value) = (entry.memcached_item().flags.to_be_bytes(), entry.value());
    Response { cas, extras: &flags, key, ..Response::default() }.write_head(reply, length_of(value));
    write_data(reply, value);
}

/// TOUCH
pub(super) fn touch(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let key = call.key(1);
    let Some(item) = find_for_touch(call, &key)? else {
        return respond(call, Response::from_status(Status::NotFound));
    };
    let cas = response_cas_token(call, &key);
    set_exptime(call, &key, Request::decode(extra_args).exptime_at(0));
    respond(call, Response { cas, extras: &item.flags.to_be_bytes(), ..Response::default() })
}

/// SET, ADD, REPLACE and their quiet variants. With a CAS token, each of them is a compare-and-swap.
pub(super) fn set(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let (request, key) = (Request::decode(extra_args), call.key(1));
    let mode = match (request.header.cas, request.header.operation) {
        (0, Some(Operation::Add)) => Mode::Add,
        (0, Some(Operation::Replace)) => Mode::Replace,
        (0, _) => Mode::Set,
        (cas, _) => Mode::Cas(cas),
    };
    // The token is stored with the value: adding the token afterwards would allocate the entry twice.
    let cas =
        if request.header.is_quiet { 0 } else { call.keys.keyspace.cas_generator.next(call.now.unix_ms()) };
    let item = Item::with_flags(u32::from_be_bytes(request.extras_bytes(0))).with_cas(cas);
    let expiry = exptime_to_expiry(call, request.exptime_at(4));
    let stored = store(call, &key, mode, expiry, item)?;
    record_cas_stats(call, mode, stored);
    match (stored, mode) {
        (StoreResult::Stored, _) if request.header.is_quiet => Ok(()),
        (StoreResult::Stored, _) => respond(call, Response { cas, ..Response::default() }),
        (StoreResult::CasMismatch, _) | (StoreResult::NotStored, Mode::Add) => {
            respond(call, Response::from_status(Status::Exists))
        }
        (StoreResult::NotFound | StoreResult::NotStored, _) => {
            respond(call, Response::from_status(Status::NotFound))
        }
    }
}

/// APPEND, PREPEND and their quiet variants
pub(super) fn concatenate(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let (request, key) = (Request::decode(extra_args), call.key(1));
    if request.has_cas_conflict(call, &key) {
        return respond(call, Response::from_status(Status::Exists));
    }
    let mode = if request.header.operation == Some(Operation::Append) { Mode::Append } else { Mode::Prepend };
    match store(call, &key, mode, NewExpiry::Keep, Item::default())? {
        StoreResult::Stored => request.report_write(call, &key, b""),
        _ => respond(call, Response::from_status(Status::NotStored)),
    }
}

/// DELETE and DELETEQ
pub(super) fn delete(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let (request, key) = (Request::decode(extra_args), call.key(1));
    if request.has_cas_conflict(call, &key) {
        return respond(call, Response::from_status(Status::Exists));
    }
    let is_removed = remove(call, &key);
    call.server.monitoring.stats.memcached.deletes.count(is_removed);
    if is_removed {
        request.reply_success(call)
    } else {
        respond(call, Response::from_status(Status::NotFound))
    }
}

/// INCREMENT, DECREMENT and their quiet variants. The extras are the delta, the initial value and its
/// expiration time.
pub(super) fn incr_or_decr(call: &mut Call<'_>, extra_args: Args<'_>) -> CommandResult {
    let (request, key) = (Request::decode(extra_args), call.key(1));
    if request.has_cas_conflict(call, &key) {
        return respond(call, Response::from_status(Status::Exists));
    }
    let is_increment = request.header.operation == Some(Operation::Increment);
    let value = match (
        apply_delta(call, &key, u64::from_be_bytes(request.extras_bytes(0)), is_increment)?,
        request.exptime_at(16),
    ) {
        (Some(value), _) => value,
        (None, NO_CREATE_EXPTIME) => {
            hit_counters(call, is_increment).count(false);
            return respond(call, Response::from_status(Status::NotFound));
        }
        (None, seconds) => {
            let (initial, expiry) =
                (u64::from_be_bytes(request.extras_bytes(8)), exptime_to_expiry(call, seconds));
            put_text(call, &key, itoa::Buffer::new().format(initial).as_bytes(), expiry, Item::default());
            initial
        }
    };
    request.report_write(call, &key, &value.to_be_bytes())
}
