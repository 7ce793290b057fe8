//! MULTI, EXEC and DISCARD.

use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::Mark;
use pycluster_server::clients::{PartialReply, QueuedCommand, SessionFlags, Transaction, WaitReason, Watch};
use pycluster_server::scripts::ExecProgress;
use pycluster_server::server::clients::AclRequest;

use super::{BASE_FLAGS, FAST_FLAGS, row};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::nested::NestedExecutor;

/// MULTI. The dispatcher has already rejected a nested MULTI.
fn multi(call: &mut Call<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::MULTI);
    call.server.transactions.get_or_create(call.session);
    call.reply.ok();
    Ok(())
}

/// DISCARD
fn discard(call: &mut Call<'_>) -> CommandResult {
    if !call.session.flags.contains(SessionFlags::MULTI) {
        return Err(CommandError::from_static("ERR DISCARD without MULTI"));
    }
    call.server.discard_transaction(call.session);
    call.reply.ok();
    Ok(())
}

/// EXEC. The dispatcher has already checked that the queued commands' keys are in one slot that this node
/// serves.
fn exec(call: &mut Call<'_>) -> CommandResult {
    let reply_start = call.reply.mark();
    if let Some(ExecProgress { transaction, next, reply }) = take_suspended_progress(call) {
        call.reply.raw(&reply);
        return run_queued(call, reply_start, transaction, next);
    }
    if !call.session.flags.contains(SessionFlags::MULTI) {
        return Err(CommandError::from_static("ERR EXEC without MULTI"));
    }
    let Some(mut transaction) = call.session.transaction.take() else {
        return Err(CommandError::from_static("ERR EXEC without MULTI"));
    };
    let changed =
        transaction.watches().find(|watch| watched_key_changed(call, watch)).map(|watch| watch.name.slot);
    if changed.is_some() {
        call.server.add_reply_dependency(call.session, changed);
    }
    let has_lost_watches = transaction.has_lost_watches;
    call.server.unwatch(&mut transaction);
    let refused = transaction.is_aborted;
    if !refused && changed.is_none() && !has_lost_watches {
        call.session.flags.insert(SessionFlags::IN_EXEC);
        call.reply.array(transaction.commands().len());
        return run_queued(call, reply_start, transaction, 0);
    }
    end_transaction(call, transaction);
    if refused {
        return Err(CommandError::from_static("EXECABORT Transaction discarded because of previous errors."));
    }
    call.reply.null_array();
    Ok(())
}

/// Returns whether a watched key has changed. A key whose slot has moved to another shard counts as changed,
/// because it may have been modified there.
fn watched_key_changed(call: &mut Call<'_>, watch: &Watch) -> bool {
    let (server, slot) = (&*call.server, watch.name.slot);
    let has_moved = server.identity.cluster
        && !server.ownership.topology.is_owned_by_shard(slot)
        && server.ownership.topology.open_slot(slot).is_none();
    has_moved
        || server.transactions.watches.has_changed(watch)
        || (watch.existed && !call.keys.in_database(watch.name.db).exists(&watch.name.as_hashed_key()))
}

/// Takes the saved progress of this EXEC if one of its scripts is suspended.
#[inline]
fn take_suspended_progress(call: &mut Call<'_>) -> Option<ExecProgress> {
    call.server.scripting.scripts.running.as_mut()?.exec.take()
}

/// Runs the queued commands from index `first`, each like an ordinary client command.
fn run_queued(
    call: &mut Call<'_>,
    reply_start: Mark,
    transaction: Box<Transaction>,
    first: usize,
) -> CommandResult {
    let mut gaps: Vec<(u64, usize)> = Vec::new();
    let mut first_gap = None;
    let mut nested = NestedExecutor::begin(call);
    for (index, command) in transaction.commands().iter().enumerate().skip(first) {
        let QueuedCommand { entry, slot, first_key, .. } = *command;
        let args = transaction.args(command);
        if call.session.flags.contains(SessionFlags::ACL_RESTRICTED) {
            let asked = AclRequest { session: call.session, reply: call.reply, entry, args };
            if let Err(error) = call.server.reauthorize_queued(asked) {
                call.server.monitoring.stats.count_error(error.code());
                call.reply.error_bytes(error.as_bytes());
                continue;
            }
            // After a denied SELECT, the command runs in another database than the dispatcher expected.
            if call.server.ownership.migrations.is_slot_partially_sent()
                && entry.spec.flags.contains(Flags::WRITE)
            {
                call.server.export_command_keys_now(call.keys.keyspace, call.session.db, entry.spec, args);
            }
        }
        nested.run(call, args, entry, slot, first_key);
        match call.session.waiting {
            WaitReason::Control(id) => {
                call.session.waiting = WaitReason::No;
                first_gap.get_or_insert_with(|| call.reply.mark());
                gaps.push((id, call.reply.queue.len()));
                call.server.scripting.scripts.forbids_suspend = true;
            }
            WaitReason::Script => {
                let reply = call.reply.take_since(reply_start);
                if let Some(running) = &mut call.server.scripting.scripts.running {
                    running.exec = Some(ExecProgress { transaction, next: index, reply });
                }
                return Ok(());
            }
            _ => {}
        }
    }
    nested.end(call);
    call.server.scripting.scripts.forbids_suspend = false;
    if let Some(first_gap) = first_gap {
        defer_partial_reply(call, first_gap, &gaps);
    }
    end_transaction(call, transaction);
    Ok(())
}

/// Leaves the transaction state and recycles the transaction's buffers.
fn end_transaction(call: &mut Call<'_>, transaction: Box<Transaction>) {
    call.session.flags.remove(SessionFlags::IN_EXEC | SessionFlags::MULTI);
    call.server.transactions.spare.put(transaction);
}

/// Until Python has filled all gaps, holds back the part of the reply that starts at the first gap. Each gap
/// is a control request id and its offset in the reply.
#[cold]
fn defer_partial_reply(call: &mut Call<'_>, first_gap: Mark, gaps: &[(u64, usize)]) {
    let end = call.reply.queue.len();
    let rest = call.reply.take_since(first_gap);
    let start = end - rest.len();
    let ends = gaps.iter().skip(1).map(|(_, at)| *at).chain([end]);
    let parts = gaps.iter().zip(ends).map(|((id, at), end)| (*id, rest[at - start..end - start].to_vec()));
    call.session.partial_reply = Some(Box::new(PartialReply::new(parts)));
    call.session.waiting = WaitReason::Control(gaps[0].0);
}

pub(super) const TABLE: &[Command] = &[
    row("multi", 1, multi, FAST_FLAGS.union(Flags::NO_MULTI))
        .with_docs("1.2.0", "Start a transaction. Commands are queued until EXEC."),
    row("exec", 1, exec, BASE_FLAGS.union(Flags::SKIP_COMMANDLOG))
        .with_docs("1.2.0", "Run the queued commands atomically."),
    row("discard", 1, discard, FAST_FLAGS)
        .with_docs("2.0.0", "Abort the transaction and drop its queued commands."),
];
