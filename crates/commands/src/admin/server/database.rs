//! Commands on entire databases: SWAPDB, FLUSHDB and FLUSHALL.

use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_resp::parse_i64;
use pycluster_server::Server;
use pycluster_server::changes::Change;
use pycluster_server::persistence::snapshot::Purpose;
use pycluster_server::server::snapshots::cancel_snapshot;
use pycluster_store::keyspace::Keyspace;

use crate::Command;
use crate::call::{Call, CommandResult};

/// Parses argument `index` as a database index.
///
/// # Errors
/// The argument is not an integer, or there is no such database.
pub(crate) fn database_index(call: &Call<'_>, index: usize) -> Result<usize, CommandError> {
    let number = call.parse_integer(index)?;
    let number = i32::try_from(number).map_err(|_| {
        CommandError::from_static("ERR value is out of range, value must between -2147483648 and 2147483647")
    })?;
    check_database_exists(call, number)
}

fn check_database_exists(call: &Call<'_>, number: i32) -> Result<usize, CommandError> {
    usize::try_from(number)
        .ok()
        .filter(|number| *number < call.keys.keyspace.database_count())
        .ok_or(CommandError::DB_INDEX_OUT_OF_RANGE)
}

/// SWAPDB index1 index2
fn swapdb(call: &mut Call<'_>) -> CommandResult {
    if call.server.identity.cluster {
        return Err(CommandError::from_static("ERR SWAPDB is not allowed in cluster mode"));
    }
    let number = |index, error| {
        parse_i64(call.args.get(index))
            .and_then(|number| i32::try_from(number).ok())
            .ok_or(CommandError::from_static(error))
    };
    let first = number(1, "ERR invalid first DB index")?;
    let second = number(2, "ERR invalid second DB index")?;
    let (first, second) = (check_database_exists(call, first)?, check_database_exists(call, second)?);
    call.keys.keyspace.swap(first, second);
    if first != second {
        call.record_database_change(Change::Swapped { first, second });
    }
    call.dirty += 1;
    call.reply.ok();
    Ok(())
}

/// FLUSHDB [ASYNC | SYNC]
pub(crate) fn flushdb(call: &mut Call<'_>) -> CommandResult {
    let db = call.session.db;
    flush(call, &[db])
}

/// FLUSHALL [ASYNC | SYNC]
fn flushall(call: &mut Call<'_>) -> CommandResult {
    let from_bytes = call.reply.queue.len();
    let numbers: Vec<usize> = call.keys.keyspace.database_numbers().collect();
    flush(call, &numbers)?;
    if schedule_save_after_flush(call.keys.keyspace, call.server) && !call.session.is_script {
        call.server.defer_until_saved(call.session, from_bytes);
    }
    Ok(())
}

/// Schedules a save so that the old dump cannot restore the flushed keys. Returns whether the reply must wait
/// for the save, as in Redis.
fn schedule_save_after_flush(keyspace: &mut Keyspace, server: &mut Server) -> bool {
    // A snapshot in progress is now obsolete. Its replicas will reconnect and sync again.
    cancel_snapshot(keyspace, server, Purpose::Sync);
    if !server.persistence.saves.has_waiters() {
        cancel_snapshot(keyspace, server, Purpose::Save);
    }
    if server.config.save.is_empty() {
        return false;
    }
    server.persistence.saves.scheduled = true;
    // A replica need not wait, because its primary has already replied. Nor need a node with an AOF, because
    // the AOF records the command itself.
    !server.replication.is_replica()
        && !server.persistence.aof.is_loadable()
        && server.persistence.saves.backoff_elapsed(server.now)
}

fn flush(call: &mut Call<'_>, databases: &[usize]) -> CommandResult {
    // As in Redis's default configuration, memory is freed lazily unless SYNC is given.
    let wait = match call.args.len() {
        1 => false,
        2 if call.is_keyword(1, "SYNC") => true,
        2 if call.is_keyword(1, "ASYNC") => false,
        _ => return Err(CommandError::SYNTAX),
    };
    for db in databases.iter().copied() {
        call.dirty += call.keys.keyspace.database(db).len();
        if wait {
            call.keys.keyspace.clear(db);
        } else {
            call.keys.keyspace.clear_lazily(db);
        }
        call.record_database_change(Change::Flushed { db });
    }
    call.server.ownership.imports.abort_all(&mut call.server.clients);
    call.server.await_deletion(call.session);
    call.dirty += 1;
    call.reply.ok();
    Ok(())
}

const DANGEROUS_CATEGORIES: Category = Category::KEYSPACE.union(Category::DANGEROUS);
const ALL_SHARDS_TIPS: &[&str] = &["request_policy:all_shards", "response_policy:all_succeeded"];

pub(super) const TABLE: &[Command] = &[
    Command::new("swapdb", 3, Group::Server, swapdb)
        .flags(Flags::WRITE.union(Flags::FAST))
        .with_categories(DANGEROUS_CATEGORIES)
        .usage("index1 index2")
        .with_docs("4.0.0", "Swap the contents of two databases."),
    Command::new("flushdb", -1, Group::Server, flushdb)
        .flags(Flags::WRITE)
        .with_categories(DANGEROUS_CATEGORIES)
        .tips(ALL_SHARDS_TIPS)
        .usage("[ASYNC | SYNC]")
        .with_docs("1.0.0", "Delete all keys in the selected database."),
    Command::new("flushall", -1, Group::Server, flushall)
        .flags(Flags::WRITE)
        .with_categories(DANGEROUS_CATEGORIES)
        .tips(ALL_SHARDS_TIPS)
        .usage("[ASYNC | SYNC]")
        .with_docs("1.0.0", "Delete all keys in all databases."),
];
