//! The parts of the search commands that work on this node's own keys.

use std::time::Duration;

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::Reply;
use pycluster_search::{
    self as search, Budget, Catalog, Change, Definition, Error, Index, IndexStats, Output, Partial, Request,
};
use pycluster_server::acl::{self, Access};
use pycluster_server::clients::WaitReason;
use pycluster_server::cluster::search_coordinator::INCOMPLETE_INDEX_PREFIX;
use pycluster_store::search::{BackfillCause, INDEXED_DB, VisibleDocuments};
use pycluster_system::clock::monotonic_us;

use crate::call::{Call, CommandResult};

/// The longest time that a query may block the node, whatever its `TIMEOUT`.
const TIMEOUT_MAX: Duration = Duration::from_secs(10);
/// The backfill time that a command spends itself, so that a small index needs no background work.
const INLINE_BACKFILL_US: u64 = 500;
/// The same for a query that cannot wait, because it is in a transaction or script.
const ATOMIC_BACKFILL_US: u64 = 100_000;
/// The time for which a query removes expired hash fields from its index before other clients are served.
const EXPIRY_SLICE_US: u64 = 2_000;

const OTHER_DATABASE: CommandError =
    CommandError::from_static("ERR Search indexes are only available in database 0");
const NO_ACCESS: CommandError = CommandError::from_static(
    "NOPERM User does not have the required permissions for all keys that the index covers",
);

/// Checks that the client has selected the indexed database.
pub(super) fn check_database(call: &Call<'_>) -> CommandResult {
    if call.keys.db == INDEXED_DB { Ok(()) } else { Err(OTHER_DATABASE) }
}

/// Checks that the client's user may read every key that the index can contain.
pub(super) fn check_access(call: &Call<'_>, definition: &Definition) -> CommandResult {
    check_prefixes(call, definition, Access::READ)
}

fn check_prefixes(call: &Call<'_>, definition: &Definition, access: Access) -> CommandResult {
    let user = &call.session.user;
    let is_allowed = user.is_unrestricted()
        || call.keys.is_replaying()
        || call.server.commands.registry.find(call.spec.name.as_bytes()).is_some_and(|entry| {
            let request =
                acl::Request::new(entry, call.args, call.keys.db, call.keys.keyspace.database_count());
            user.allows_with_prefixes(&request, &definition.prefixes, access)
        });
    if is_allowed { Ok(()) } else { Err(NO_ACCESS) }
}

/// Returns the time limit for a query with this `TIMEOUT` argument. Zero means the longest limit.
pub(super) fn time_limit(call: &Call<'_>, timeout: Option<Duration>) -> Duration {
    let limit = timeout.unwrap_or(Duration::from_millis(call.server.config.search_timeout as u64));
    if limit.is_zero() { TIMEOUT_MAX } else { limit.min(TIMEOUT_MAX) }
}

pub(super) fn budget(call: &Call<'_>, timeout: Option<Duration>) -> Budget {
    Budget::new(time_limit(call, timeout))
}

/// Makes the client wait if the index's backfill has just begun, or if the index still has expired hash fields
/// after one slice. If this returns true, the handler must return without a reply, and runs again later.
///
/// # Errors
/// Fails if there is no such index, or if a client that cannot wait runs out of time.
pub(super) fn must_wait(call: &mut Call<'_>, name: &[u8]) -> Result<bool, CommandError> {
    let may_wait = call.may_block() && !call.session.is_script;
    let expiry_limit_us = if may_wait { EXPIRY_SLICE_US } else { time_limit(call, None).as_micros() as u64 };
    let keyspace = &mut *call.keys.keyspace;
    let slice_us = if may_wait { INLINE_BACKFILL_US } else { ATOMIC_BACKFILL_US };
    let is_progressing = keyspace.search.index(name)?.delays_queries(monotonic_us())
        && call.server.continue_backfills(keyspace, slice_us);
    let is_current = keyspace.reindex_expired_fields(name, call.now.unix_ms(), expiry_limit_us)?;
    if !is_current && !may_wait {
        return Err(Error::Timeout.into());
    }
    let live = keyspace.search.index(name)?;
    if !is_current || (may_wait && is_progressing && live.delays_queries(monotonic_us())) {
        keyspace.search.has_waiters = true;
        call.server.persistence.snapshots.add_waiter(call.session.key);
        call.session.waiting = WaitReason::Snapshot;
        return Ok(true);
    }
    Ok(false)
}

/// Runs this node's part of a query.
pub(super) fn run_request(
    call: &mut Call<'_>,
    name: &[u8],
    request: &Request,
    protocol: search::Protocol,
) -> Result<Partial, CommandError> {
    let mut budget = budget(call, request.timeout());
    let documents = VisibleDocuments::new(call.keys.keyspace, call.now.unix_ms());
    let partial =
        read_index(call, name, Some(request), |index| request.run(index, &documents, protocol, &mut budget))?;
    for key in documents.into_accessed_keys() {
        let key = call.keys.hash_key(&key);
        call.keys.touch(&key);
    }
    Ok(partial)
}

pub(super) fn tag_values(call: &Call<'_>, name: &[u8], field: &[u8]) -> Result<Vec<Vec<u8>>, CommandError> {
    let mut budget = budget(call, None);
    let documents = VisibleDocuments::new(call.keys.keyspace, call.now.unix_ms());
    read_index(call, name, None, |index| index.tag_values(field, &documents, &mut budget))
}

/// Calls `read` with a complete index. While an altered index is being built, its previous version answers
/// the queries that do not use a new field.
fn read_index<T>(
    call: &Call<'_>,
    name: &[u8],
    request: Option<&Request>,
    mut read: impl FnMut(&Index) -> search::Result<T>,
) -> Result<T, CommandError> {
    let live = call.keys.keyspace.search.index(name)?;
    let Some(cause) = live.backfill_cause() else { return Ok(read(&live.index)?) };
    let mut previous = live.previous();
    if let Some((older, request)) = previous.zip(request)
        && request.searches_added_field(&live.index, older)?
    {
        previous = None;
    }
    match previous.map(&mut read) {
        None => {}
        // Other arguments may name a new field. If not, the request gets its own error.
        Some(Err(Error::Invalid(_))) => drop(read(&live.index)?),
        Some(result) => return Ok(result?),
    }
    Err(incomplete_index_error(&stats(call, name)?, cause))
}

fn incomplete_index_error(stats: &IndexStats, cause: BackfillCause) -> CommandError {
    let work = match cause {
        BackfillCause::NewDefinition => "built from the existing keys",
        BackfillCause::ReplacedKeys => "rebuilt from the loaded keys",
    };
    let pause = if stats.is_out_of_memory {
        ", but is paused because memory is full (raise 'maxmemory', delete keys or drop the index)"
    } else {
        ""
    };
    let percent = stats.scanned_percent();
    CommandError::new(format!("{INCOMPLETE_INDEX_PREFIX} {work}{pause}: {percent} % done"))
}

pub(super) fn stats(call: &Call<'_>, name: &[u8]) -> Result<IndexStats, CommandError> {
    let mut stats = call.keys.keyspace.search.index(name)?.stats();
    stats.is_out_of_memory = stats.is_indexing && call.server.lacks_memory_for_backfills(call.keys.keyspace);
    Ok(stats)
}

/// Checks a command that changes the catalog, and returns the catalog that would result. `args` starts with
/// that command's name.
pub(super) fn check_change(call: &Call<'_>, args: &[&[u8]]) -> Result<(Catalog, Change), CommandError> {
    let mut catalog = call.keys.keyspace.search.catalog().clone();
    let change = catalog.apply(args)?;
    let access = if change.documents_of.is_some() { Access::READ | Access::WRITE } else { Access::READ };
    change.definitions.iter().try_for_each(|definition| check_prefixes(call, definition, access))?;
    Ok((catalog, change))
}

/// Applies and replicates a command that changes the catalog. `args` starts with that command's name.
pub(super) fn change_catalog(call: &mut Call<'_>, args: &[&[u8]]) -> CommandResult {
    let (catalog, change) = check_change(call, args)?;
    match &change.documents_of {
        Some(name) => {
            delete_documents(call, name)?;
            call.replicate(&[b"FT.DROPINDEX", name]);
        }
        None => call.replicate(args),
    }
    let cause = backfill_cause(call);
    call.keys.keyspace.search.set_catalog(catalog, cause);
    after_catalog_change(call);
    Ok(())
}

/// Merges another shard's encoded catalog, and replicates the entries that were newer.
pub(super) fn merge_catalog(call: &mut Call<'_>, encoded: &[u8]) -> CommandResult {
    let cause = backfill_cause(call);
    if let Some(newer) = call.keys.keyspace.search.merge_catalog(encoded, cause)? {
        call.replicate(&[pycluster_store::search::MERGE_CATALOG_COMMAND, &newer.encode()]);
        after_catalog_change(call);
    }
    Ok(())
}

fn backfill_cause(call: &Call<'_>) -> BackfillCause {
    let is_loading = call.server.persistence.loading.is_active();
    if is_loading { BackfillCause::ReplacedKeys } else { BackfillCause::NewDefinition }
}

fn after_catalog_change(call: &mut Call<'_>) {
    call.dirty += 1;
    call.server.continue_backfills(call.keys.keyspace, INLINE_BACKFILL_US);
}

/// Deletes the visible documents of an index. Each deletion is replicated, because a replica's backfill may
/// have reached other keys.
pub(super) fn delete_documents(call: &mut Call<'_>, name: &[u8]) -> CommandResult {
    let now_ms = call.now.unix_ms();
    call.keys.keyspace.reindex_expired_fields(name, now_ms, u64::MAX)?;
    let live = call.keys.keyspace.search.index(name)?;
    let keys: Vec<Vec<u8>> = if live.is_backfilling() {
        call.keys.keyspace.keys_covered_by(live.definition(), now_ms)
    } else {
        live.index.keys().map(<[u8]>::to_vec).collect()
    };
    for key in &keys {
        let key = call.keys.hash_key(key);
        if !call.keys.database().is_hidden(key.slot) && call.keys.remove(&key) {
            call.record_change(EventClass::GENERIC, "del", &key);
            call.replicate(&[b"UNLINK", key.bytes]);
        }
    }
    Ok(())
}

pub(super) fn protocol(call: &Call<'_>) -> search::Protocol {
    if call.reply.is_resp3() { search::Protocol::Resp3 } else { search::Protocol::Resp2 }
}

/// Writes the result of a query on the index `name`, and opens a cursor if the query requested one.
pub(super) fn write_output(call: &mut Call<'_>, name: &[u8], output: Output) -> CommandResult {
    let reply = match output {
        Output::Reply(reply) => reply,
        Output::Cursor(rows) => {
            let (user, seed) = (call.session.user.name(), call.server.rng.next_u64());
            let maxmemory = usize::try_from(call.server.config.maxmemory).ok().filter(|&bytes| bytes > 0);
            call.keys.keyspace.search.cursors.open(rows, name, user, seed, call.now.unix_ms(), maxmemory)?
        }
    };
    write_reply(call, &reply);
    Ok(())
}

pub(super) fn write_reply(call: &mut Call<'_>, reply: &search::Reply) {
    encode(reply, call.reply);
}

fn encode(value: &search::Reply, out: &mut Reply) {
    match value {
        search::Reply::Null => out.null(),
        search::Reply::Integer(number) => out.integer(*number),
        search::Reply::Double(number) => out.double(*number),
        search::Reply::Simple(text) => out.simple(text),
        search::Reply::Bulk(bytes) => out.bulk(bytes),
        search::Reply::Array(items) => {
            out.array(items.len());
            items.iter().for_each(|item| encode(item, out));
        }
        search::Reply::Set(items) => {
            out.set(items.len());
            items.iter().for_each(|item| encode(item, out));
        }
        search::Reply::Map(pairs) => {
            out.map(pairs.len());
            pairs.iter().flat_map(|(name, item)| [name, item]).for_each(|item| encode(item, out));
        }
    }
}
