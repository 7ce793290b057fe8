//! Postpones writes to keys that cannot be changed yet. A large value must first be written to the snapshot
//! in progress, and a key that MIGRATE is transferring stays unchanged until it has arrived at the target.
//! During a slot migration, the keys that a command uses are sent ahead of the command.

use pycluster_protocol::{CommandSpec, FirstKey, Flags, KeyFlags, destination_database, for_each_key};
use pycluster_resp::Args;
use pycluster_server::Core;
use pycluster_server::clients::Session;
use pycluster_store::keyspace::HashedKey;

/// Returns whether the command must wait. If so, registers the client to be woken when the keys may have been
/// released.
#[cold]
pub(super) fn writes_held_keys(
    core: &mut Core,
    session: &Session,
    spec: &CommandSpec,
    args: Args<'_>,
    first_key: Option<FirstKey>,
) -> bool {
    let mut held = has_held_key(core, session.db, spec, args, first_key);
    if spec.name == "exec"
        && let Some(transaction) = &session.transaction
    {
        let db_count = core.keyspace.database_count();
        for (command, db) in transaction.commands_with_databases(session.db, db_count) {
            let args = transaction.args(command);
            held |= has_held_key(core, db, command.entry.spec, args, command.first_key);
        }
    }
    if held {
        core.server.wait_for_key(session);
    }
    held
}

fn has_held_key(
    core: &mut Core,
    db: usize,
    spec: &CommandSpec,
    args: Args<'_>,
    first_key: Option<FirstKey>,
) -> bool {
    if !spec.flags.contains(Flags::WRITE) {
        let is_writing_script =
            spec.flags.contains(Flags::NO_MANDATORY_KEYS) && !spec.flags.contains(Flags::READONLY);
        return is_writing_script && declares_locked_key(core, db, spec, args);
    }
    let Core { keyspace, server, .. } = core;
    let destination = destination_database(spec, args, keyspace.database_count());
    let mut held = false;
    let mut check_key = |db: usize, flags: KeyFlags, index: usize| {
        let is_slot_partly_exported =
            server.ownership.migrations.is_slot_partially_sent() && !flags.contains(KeyFlags::NOT_KEY);
        if flags.contains(KeyFlags::RO) && !is_slot_partly_exported {
            return;
        }
        let bytes = args.get(index);
        let key = match first_key.filter(|key| key.index == index) {
            Some(FirstKey { slot, hash, .. }) => HashedKey { bytes, slot, hash },
            None => keyspace.hash_key(bytes),
        };
        if is_slot_partly_exported {
            held |= !server.export_key_early(keyspace, db, &key, flags.contains(KeyFlags::RM), false);
        }
        if flags.contains(KeyFlags::RO) {
            return;
        }
        held |= server.ownership.migrations.is_key_locked(db, &key);
        // A value that is deleted or overwritten is moved to the snapshot, so the command need not wait.
        if keyspace.has_snapshot() && !flags.intersects(KeyFlags::OW | KeyFlags::RM) {
            held |= keyspace.conflicts_with_snapshot(db, &key);
        }
    };
    let found = for_each_key(spec, args, |flags, index| check_key(db, flags, index));
    if let Some((db, index)) = destination {
        check_key(db, KeyFlags::OW, index);
    }
    // A command whose keys cannot be extracted changes nothing.
    found.is_ok() && held
}

/// Returns whether MIGRATE is transferring one of a script's declared keys. A running script cannot wait for it.
fn declares_locked_key(core: &Core, db: usize, spec: &CommandSpec, args: Args<'_>) -> bool {
    let mut is_locked = false;
    let found = for_each_key(spec, args, |_, index| {
        is_locked |=
            core.server.ownership.migrations.is_key_locked(db, &core.keyspace.hash_key(args.get(index)));
    });
    found.is_ok() && is_locked
}
