//! Checks and executes the commands that a script calls.

use pycluster_config::PersistenceDefault;
use pycluster_protocol::{CommandError, Entry, Flags, KeyFlags, destination_database, for_each_key};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Protocol};
use pycluster_server::access::DenialContext;
use pycluster_server::acl::Request;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};
use pycluster_server::cluster::ownership::cluster_slot;
use pycluster_server::limits::coordination as coordination_limit;
use pycluster_server::limits::memory::out_of_memory_error;
use pycluster_server::scripts::{ControlRequestState, RunningScript, ScriptRules};
use pycluster_server::server::clients::AclRequest;

use crate::call::Call;
use crate::registry;
use crate::shared::nested::NestedExecutor;

/// Runs the command that the script has called, and passes the reply back to the script.
pub(crate) fn run_called_command(
    call: &mut Call<'_>,
    nested: &mut NestedExecutor,
    running: &mut RunningScript,
) {
    let RunningScript { machine, session, rules, control_request: question, .. } = running;
    let is_replicated = machine.is_replicated();
    let (request_args, mut reply) = machine.request_and_reply_buffers();
    let args = request_args.args();
    let found = find_command(call, session, args).and_then(|entry| {
        let slot = check_allowed(call, session, rules, reply.protocol, entry, args);
        if slot.is_err() {
            call.server.monitoring.stats.command(entry.id).rejected += 1;
        }
        Ok((entry, slot?))
    });
    let (entry, slot) = match found {
        Ok(found) => found,
        Err(error) => {
            let is_denied = error.as_bytes().starts_with(ACL_FAILURE_PREFIX);
            call.server.monitoring.stats.count_error(if is_denied { b"NOPERM" } else { error.code() });
            call.server.record_oom_error(call.keys.keyspace, call.session, &error);
            return reply.error_bytes(error.as_bytes());
        }
    };
    rules.has_written |= entry.spec.flags.contains(Flags::WRITE);
    session.flags.set(SessionFlags::UNREPLICATED, !is_replicated);
    if (call.keys.keyspace.has_snapshot() || call.server.ownership.migrations.may_block_writes())
        && entry.spec.flags.contains(Flags::WRITE)
    {
        flush_keys_before_write(call, session.db, entry, args);
    }
    let mark = reply.mark();
    nested.run_in_session(call, (session, &mut reply), args, entry, slot);
    if session.waiting != WaitReason::No {
        reply.truncate(mark);
        *question = await_control_request(call, session);
        if *question == ControlRequestState::None {
            reply.error(&format!(
                "ERR {} can't be called from scripts here",
                entry.spec.name.replace('|', " ")
            ));
        }
    }
}

/// Prepares for a script's write command. Any large values that the command may change are written to the
/// snapshot in progress. The command's keys are sent to the target of a slot migration.
#[cold]
fn flush_keys_before_write(call: &mut Call<'_>, db: usize, entry: Entry, args: Args<'_>) {
    let (keyspace, server) = (&mut *call.keys.keyspace, &mut *call.server);
    // A command whose keys cannot be determined changes nothing.
    let _ = for_each_key(entry.spec, args, |_, index| {
        let key = keyspace.hash_key(args.get(index));
        keyspace.write_to_snapshot_now(db, &key);
    });
    server.export_command_keys_now(keyspace, db, entry.spec, args);
}

/// Handles `server.acl_check_cmd()`: reports whether the client's user may run a command.
pub(crate) fn check_acl(call: &Call<'_>, running: &mut RunningScript) {
    let RunningScript { machine, session, .. } = running;
    let (request_args, mut reply) = machine.request_and_reply_buffers();
    let args = request_args.args();
    let found = call.server.commands.find(session, args.get(0)).and_then(|entry| {
        match entry.spec.subcommands_count {
            0 => Some(entry),
            _ => registry().find_subcommand(entry, args.get(1)),
        }
    });
    match found {
        Some(entry) => {
            let request = Request::new(entry, args, session.db, call.keys.keyspace.database_count());
            reply.integer(i64::from(session.user.check(&request).is_ok()));
        }
        None => reply.error("ERR Invalid command passed to server.acl_check_cmd()"),
    }
}

/// Handles `server.checkpoint()`.
pub(crate) fn poll_checkpoint(call: &mut Call<'_>, running: &mut RunningScript) {
    let (request_args, mut reply) = running.machine.request_and_reply_buffers();
    match call.server.poll_checkpoint(request_args.args().get(0)) {
        Some(checkpoint) => reply.bulk(checkpoint.as_bytes()),
        None => reply.null(),
    }
}

/// Handles `server.last_loss()`.
pub(crate) fn report_last_loss(call: &Call<'_>, running: &mut RunningScript) {
    let (_, mut reply) = running.machine.request_and_reply_buffers();
    reply.array(2);
    reply.integer(call.server.replication.loss_unix_ms);
    reply.integer(call.server.replication.rollback_unix_ms);
}

/// Handles `server.await_deletion()`.
pub(crate) fn await_deletion(call: &mut Call<'_>, running: &mut RunningScript) {
    call.server.await_deletion(call.session);
    running.machine.request_and_reply_buffers().1.null();
}

/// Handles `server.is_default_cache()`.
pub(crate) fn report_is_default_cache(call: &Call<'_>, running: &mut RunningScript) {
    let (_, mut reply) = running.machine.request_and_reply_buffers();
    if call.server.config.persistence_default == PersistenceDefault::Cache {
        reply.integer(1);
    } else {
        reply.null();
    }
}

/// Handles a called command that has started to wait. A script can wait for a control request to Python, but
/// not for anything slower.
#[cold]
fn await_control_request(call: &mut Call<'_>, session: &mut Session) -> ControlRequestState {
    let WaitReason::Control(id) = std::mem::take(&mut session.waiting) else {
        return ControlRequestState::None;
    };
    if call.server.scripting.scripts.forbids_suspend {
        call.server.waiting.control.cancel(id);
        return ControlRequestState::None;
    }
    call.server.waiting.control.assign_to_script(id, call.session.local_host());
    ControlRequestState::Pending(id)
}

/// The code is not TRYAGAIN, after which clients would repeat a script that may have written.
const MIGRATING_KEY_ERROR: CommandError =
    CommandError::from_static("ERR A key that the script has not declared is being migrated between nodes");

/// The prefix of the error for a command that the client's user may not run.
const ACL_FAILURE_PREFIX: &[u8] = b"ERR ACL failure in script: ";

/// Looks up the command that the script has called.
fn find_command(call: &Call<'_>, session: &Session, args: Args<'_>) -> Result<Entry, CommandError> {
    let found = call.server.commands.find(session, args.get(0));
    let first = found.ok_or(CommandError::from_static("ERR Unknown command called from script"))?;
    registry()
        .resolve_subcommand(first, args)
        .ok_or_else(|| CommandError::unknown_subcommand(first.spec.name, args.get(1)))
}

/// Checks that the script may run a command, and returns the slot of its keys.
fn check_allowed(
    call: &mut Call<'_>,
    session: &Session,
    rules: &ScriptRules,
    protocol: Protocol,
    entry: Entry,
    args: Args<'_>,
) -> Result<Option<SlotIndex>, CommandError> {
    let flags = entry.spec.flags;
    if !entry.spec.accepts_arg_count(args.len()) {
        return Err(CommandError::from_static("ERR Wrong number of args calling command from script"));
    }
    if flags.contains(Flags::NOSCRIPT) {
        return Err(CommandError::from_static("ERR This Valkey command is not allowed from script"));
    }
    if !rules.has_written && rules.is_over_maxmemory && !rules.allows_oom && flags.contains(Flags::DENYOOM) {
        return Err(out_of_memory_error(call.server));
    }
    if flags.contains(Flags::DENYOOM) && !rules.allows_oom {
        let bytes = args.iter_from(1).map(|arg| arg.len() as u64).sum();
        call.check_memory(bytes, bytes)?;
    }
    if session.flags.contains(SessionFlags::ACL_RESTRICTED) {
        let asked = AclRequest { session: call.session, reply: call.reply, entry, args };
        call.server.check_user(asked, session.db, Some(DenialContext::Script)).map_err(|denial| {
            let text = denial.message(&session.user, entry.spec);
            CommandError::new([ACL_FAILURE_PREFIX, text.as_slice()].concat())
        })?;
    }
    if rules.read_only && flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE) {
        return Err(CommandError::from_static("ERR Write commands are not allowed from read-only scripts."));
    }
    if !rules.has_written {
        call.server.check_node_state::<false>(session, protocol, entry.spec, flags)?;
    }
    let slot = if call.server.identity.cluster { slot_of(call, rules, entry, args)? } else { None };
    if call.server.ownership.topology.has_open_slots()
        && slot.is_some_and(|slot| may_use_key_on_source(call, session.db, slot, entry, args))
    {
        return Err(MIGRATING_KEY_ERROR);
    }
    if flags.contains(Flags::WRITE)
        && call.server.ownership.migrations.may_block_writes()
        && writes_key_in_transit(call, session.db, entry, args)
    {
        return Err(MIGRATING_KEY_ERROR);
    }
    if rules.only_slot.is_none()
        && call.server.waiting.pauses.are_slots_paused()
        && call.server.is_paused_for(flags, slot)
    {
        // The script did not declare this slot, so the script was not paused before it started.
        return Err(MIGRATING_KEY_ERROR);
    }
    if flags.contains(Flags::DENYOOM) {
        let mut keys = call.keys.in_database(session.db);
        let verdict = coordination_limit::check_write(&mut keys, &call.server.config, entry.spec.name, args);
        // As with `maxmemory`, a script that has started to write runs to its end.
        if !rules.has_written && !rules.allows_oom {
            verdict?;
        }
    }
    Ok(slot)
}

/// Returns whether `slot` is being imported key by key, and one of the command's keys may still be on the source.
/// The source has checked only the declared keys, in the client's database, before it redirected the script.
#[cold]
fn may_use_key_on_source(call: &Call<'_>, db: usize, slot: SlotIndex, entry: Entry, args: Args<'_>) -> bool {
    if !call.server.ownership.topology.open_slot(slot).is_some_and(|open| open.is_import) {
        return false;
    }
    let is_declared = |name: &[u8]| {
        let mut is_found = false;
        let keys = for_each_key(call.spec, call.args, |_, index| is_found |= call.args.get(index) == name);
        keys.is_ok() && is_found && db == call.keys.db
    };
    let mut is_unknown = false;
    let keys = for_each_key(entry.spec, args, |flags, index| {
        let key = call.keys.hash_key_in_slot(args.get(index), slot);
        is_unknown |= !flags.contains(KeyFlags::NOT_KEY)
            && call.keys.keyspace.find_unexpired(db, &key, call.keys.now_ms).is_none()
            && !is_declared(key.bytes);
    });
    keys.is_ok() && is_unknown
}

/// Returns whether the command changes a key that MIGRATE is transferring. A script waits for its declared keys
/// before it starts, but cannot wait once it runs.
#[cold]
fn writes_key_in_transit(call: &Call<'_>, db: usize, entry: Entry, args: Args<'_>) -> bool {
    let is_locked = |db: usize, index: usize| {
        call.server.ownership.migrations.is_key_locked(db, &call.keys.keyspace.hash_key(args.get(index)))
    };
    let mut is_found = destination_database(entry.spec, args, call.keys.keyspace.database_count())
        .is_some_and(|(db, index)| is_locked(db, index));
    let keys = for_each_key(entry.spec, args, |flags, index| {
        is_found |= !flags.contains(KeyFlags::RO) && is_locked(db, index);
    });
    keys.is_ok() && is_found
}

/// Returns the slot of a command's keys in cluster mode. This node must serve the slot.
fn slot_of(
    call: &Call<'_>,
    rules: &ScriptRules,
    entry: Entry,
    args: Args<'_>,
) -> Result<Option<SlotIndex>, CommandError> {
    const CROSS_SLOT_ERROR: CommandError =
        CommandError::from_static("ERR Script attempted to access keys that do not hash to the same slot");
    match cluster_slot(
        &call.server.ownership.topology,
        call.server.now,
        call.keys.keyspace,
        call.session,
        entry.spec,
        args,
        None,
    ) {
        Ok(slot) if slot.is_none() || rules.only_slot.is_none() || slot == rules.only_slot => Ok(slot),
        Ok(_) => Err(CROSS_SLOT_ERROR),
        Err(_) => Err(CommandError::from_static("ERR Attempted to access a non local key in a cluster node")),
    }
}
