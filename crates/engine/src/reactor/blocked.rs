//! Serves clients that are blocked on keys, and handles their timeouts.

use pycluster_commands::{Outcome, dispatch};
use pycluster_protocol::Entry;
use pycluster_server::Core;
use pycluster_server::changes::{UNBLOCKED_ERROR, UnblockReason};
use pycluster_server::clients::{Client, ClientKey, SessionFlags, WaitReason};
use pycluster_store::keyspace::{Keys, ValueType};
use pycluster_store::once::StoredReply;
use pycluster_store::segmented::KeyName;
use pycluster_system::sockets::has_hung_up;
use pycluster_system::tcp_liveness::has_missed_probe;

use super::Reactor;

/// Maximum number of timeouts handled before other clients are served again.
const TIMEOUTS_PER_BATCH_MAX: usize = 256;

impl Reactor {
    /// Retries blocked commands whose keys have changed, and unblocks clients that were released.
    #[inline]
    pub(super) fn serve_blocked(&mut self, core: &mut Core) {
        if core.server.waiting.blocking.has_work() && !core.server.scripting.scripts.is_busy() {
            Self::serve_ready_keys(core);
        }
    }

    #[cold]
    fn serve_ready_keys(core: &mut Core) {
        while core.server.waiting.blocking.has_work() {
            for (key, release) in core.server.waiting.blocking.take_scheduled_unblocks() {
                unblock(core, key, release);
            }
            for name in core.server.waiting.blocking.take_ready_keys() {
                serve_key(core, &name);
            }
        }
    }

    /// Resumes MIGRATE commands whose transfer has succeeded or failed, and wakes the clients that were
    /// waiting to change those keys.
    #[inline(never)]
    pub(super) fn serve_migrations(&mut self, core: &mut Core) {
        if !core.server.ownership.migrations.is_active() {
            return;
        }
        let done = core.server.ownership.migrations.collect_finished_transfers();
        if done.is_empty() {
            return;
        }
        for key in done {
            retry_command(core, key);
        }
        // These migrations' clients have disconnected or were unblocked, so the keys stay on this node.
        for watch in core.server.ownership.migrations.take_abandoned() {
            core.server.remove_internal_watch(&watch);
        }
        core.server.persistence.snapshots.release_waiters(&mut core.server.clients);
    }

    /// Resumes the search commands whose jobs on the other shards have ended.
    #[inline(never)]
    pub(super) fn serve_searches(&mut self, core: &mut Core) {
        for key in core.server.ownership.search.collect_finished() {
            retry_command(core, key);
        }
        // A result remains if its client has disconnected, was unblocked, or now waits for a pause to end.
        let server = &mut core.server;
        server.ownership.search.drop_abandoned(|key, id| {
            let blocked = server.clients.get_mut(key).and_then(|client| client.session.blocked.as_ref());
            blocked.is_some_and(|blocked| *blocked.memo == [id])
        });
    }

    #[inline(never)]
    pub(super) fn handle_timeouts(&mut self, core: &mut Core) {
        // The timer fires again immediately for any remaining timeouts.
        for _ in 0..TIMEOUTS_PER_BATCH_MAX {
            let Some(key) = core.server.waiting.blocking.pop_timed_out(core.server.now.monotonic_us) else {
                break;
            };
            unblock(core, key, UnblockReason::TimedOut);
        }
        if core.server.scripting.scripts.is_busy() {
            return;
        }
        for _ in 0..TIMEOUTS_PER_BATCH_MAX {
            let Some(key) = core.server.waiting.blocking.pop_due_retry(core.server.now.monotonic_us) else {
                break;
            };
            retry_command(core, key);
        }
    }

    /// Retries commands that are blocked on keys which this node no longer serves, so that they get a
    /// redirect.
    pub(super) fn redirect_blocked(&mut self, core: &mut Core) {
        let waiting: Vec<_> = core.server.waiting.blocking.clients().collect();
        for key in waiting {
            let server = &mut core.server;
            let session = server.clients.get_mut(key).map(|client| &client.session);
            let slot = session.and_then(|session| Some(session.blocked.as_ref()?.keys.first()?.slot));
            // Whether a replica may serve the key depends on the command, so let the dispatcher decide.
            if slot.is_some_and(|slot| !server.ownership.topology.allows_blocking(slot)) {
                retry_command(core, key);
            }
        }
    }
}

/// Serves the clients blocked on a key, in order of arrival, for as long as the key has data for them.
fn serve_key(core: &mut Core, name: &KeyName) {
    let mut ticket = 0;
    let mut found = value_type(core, name);
    while let Some(waiter) = core.server.waiting.blocking.waiter_after(name, ticket) {
        ticket = waiter.ticket;
        let wanted = waiter.waited_for;
        if found == Some(wanted.value_type) || wanted.wake_on_delete {
            if core.server.clients.get_mut(waiter.client).is_some_and(skip_if_unreachable) {
                continue;
            }
            retry_command(core, waiter.client);
            found = value_type(core, name);
        } else if found.is_none() && !core.server.waiting.blocking.wakes_on_delete(name) {
            return;
        }
    }
}

/// Returns whether a waiter must be skipped, because it would consume data that it may never receive.
fn skip_if_unreachable(client: &mut Client) -> bool {
    if client.session.flags.contains(SessionFlags::PROBED)
        && has_missed_probe(&client.socket)
        && let Some(blocked) = &mut client.session.blocked
    {
        blocked.is_skipped = true;
        return true;
    }
    // Epoll can report a push before a waiter's earlier EOF. The EOF event will cancel the wait.
    has_hung_up(&client.socket)
}

fn value_type(core: &mut Core, name: &KeyName) -> Option<ValueType> {
    let now_ms = core.server.now.unix_ms();
    let keys = Keys::new(&mut core.keyspace, name.db, now_ms, false);
    keys.find_unexpired(&name.as_hashed_key()).map(|entry| entry.value_type())
}

/// Retries a blocked client's command, which may block again.
fn retry_command(core: &mut Core, key: ClientKey) {
    let Some(mut client) = core.server.clients.take(key) else {
        return;
    };
    if client.session.flags.contains(SessionFlags::KILLED) {
        // A killed client would consume data that it cannot receive, and would hold up other clients until it
        // is closed.
        core.server.waiting.blocking.unblock(&mut core.server.changes, &mut client.session);
    } else if client.session.waiting == WaitReason::Keys
        && let Some(length) = client.pending_request_len
    {
        client.session.waiting = WaitReason::No;
        let args = client.parser.args(&client.input[..length]);
        let prepared = dispatch::prepare(core, &client.session, args);
        if !core.server.defers_read_replies() {
            // Changes are not tracked by slot, but a woken read still waits for the durability of the write
            // that woke it.
            client.session.revealed_offset = core.server.stream.log.end();
        }
        let outcome = dispatch::run(core, &mut client.session, &mut client.reply, args, &prepared);
        if outcome == Outcome::Done {
            drop_request(&mut client);
        }
    }
    return_client(core, client);
}

/// Resumes a suspended long-running script for another time slice.
#[cold]
pub(super) fn resume_script(core: &mut Core, key: ClientKey) {
    let Some(mut client) = core.server.clients.take(key) else { return };
    if let Some(length) = client.pending_request_len {
        client.session.waiting = WaitReason::No;
        let args = client.parser.args(&client.input[..length]);
        let prepared = dispatch::prepare(core, &client.session, args);
        let has_outlasted_lease = core.server.has_script_outlasted_lease();
        let outcome = dispatch::resume(core, &mut client.session, &mut client.reply, args, &prepared);
        if outcome == Outcome::Done {
            drop_request(&mut client);
            if has_outlasted_lease {
                core.server.withhold_output(&mut client);
            }
        }
    }
    if client.session.waiting == WaitReason::Script {
        core.server.clients.put(client)
    } else {
        return_client(core, client)
    }
}

/// Unblocks a client with a null reply or an error, if it is still blocked.
fn unblock(core: &mut Core, key: ClientKey, release: UnblockReason) {
    let Some(mut client) = core.server.clients.take(key) else {
        return;
    };
    if let Some(request) = client.session.blocked.as_ref().and_then(|blocked| blocked.token)
        && !core.server.waiting.blocking.is_waiting(request.token, client.session.id)
    {
        // Another attempt with this token has been answered, and this one must get the same reply.
        core.server.clients.put(client);
        return retry_command(core, key);
    }
    // A client that is now waiting for something else detects the timeout from its deadline.
    if client.session.waiting == WaitReason::Keys {
        client.session.waiting = WaitReason::No;
        write_unblock_reply(core, &mut client, release);
        core.server.waiting.blocking.unblock(&mut core.server.changes, &mut client.session);
        drop_request(&mut client);
    }
    return_client(core, client);
}

/// Returns the command that a waiting client will retry.
pub(super) fn pending_command(core: &Core, client: &Client) -> Option<Entry> {
    let request = client.input.get(..client.pending_request_len?)?;
    let args = core.server.commands.registry.without_token(client.parser.args(request));
    core.server.commands.find(&client.session, args.get(0))
}

fn write_unblock_reply(core: &mut Core, client: &mut Client, release: UnblockReason) {
    let entry = pending_command(core, client);
    let (mark, start) = (client.reply.mark(), client.reply.queue.len());
    let failed = release != UnblockReason::TimedOut;
    if failed {
        client.reply.error(match release {
            UnblockReason::RoleChanged => {
                "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)"
            }
            _ => UNBLOCKED_ERROR,
        });
        core.server.monitoring.stats.count_error(b"UNBLOCKED");
    } else {
        client.reply.null_array();
        if let Some(request) = client.session.blocked.as_ref().and_then(|blocked| blocked.token) {
            // The record is not replicated: it has no effect to accompany, and writes may be paused.
            let record = request.record(StoredReply::new(&client.reply.queue.bytes_since(mark)));
            core.keyspace.once.update(
                request.token.session,
                0,
                Some(record),
                core.server.config.once_limits(),
            );
            core.server.waiting.blocking.wake_other_attempts(request.token, client.session.id);
        }
    }
    if let Some(entry) = entry {
        let stats = core.server.monitoring.stats.command(entry.id);
        stats.calls += 1;
        stats.rejected += u64::from(failed);
    }
    core.server.monitoring.stats.commands_processed += 1;
    client.session.commands_total += 1;
    let silent = SessionFlags::REPLY_OFF | SessionFlags::REPLY_SKIP_NEXT;
    if client.session.flags.intersects(silent) {
        client.reply.truncate(mark);
    }
    client.session.flags.remove(SessionFlags::REPLY_SKIP_NEXT);
    // A timeout reveals that the keys were empty, possibly because of an unconfirmed pop.
    let range = start..client.reply.queue.len();
    core.server.defer_reply(
        &mut client.session,
        (!failed && !range.is_empty()).then_some(range),
        client.reply.request,
    );
}

/// Removes the answered request from the client's input.
fn drop_request(client: &mut Client) {
    if let Some(length) = client.pending_request_len.take() {
        client.parser.reset();
        client.input.drain(..length);
        if client.input.is_empty() {
            client.input = Vec::new();
        }
    }
}

/// Returns a client to the table. Its reply is sent and its next requests are run after the running client's
/// requests.
fn return_client(core: &mut Core, client: Box<Client>) {
    let key = client.key;
    core.server.clients.put(client);
    core.server.clients.schedule_processing(key);
}
