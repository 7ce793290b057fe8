//! Clients blocked on keys, and the order in which they are served.
//!
//! A blocking command that finds no data ends with `Call::block_on_keys`
//! (`crates/commands/src/shared/blocking/`), and its request stays in the client's input buffer. When one of
//! its keys changes (the handler calls `call.record_change`, as for every change), the blocked command is
//! re-executed from the start. This happens right after the command or transaction that made the change, and
//! before any other command. If the command blocks again, it keeps its queue position and its deadline.
//! Clients blocked on a key are therefore served in FIFO order.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use pycluster_store::keyspace::HashedKey;
use pycluster_store::once::Token;
use pycluster_store::segmented::{KeyName, KeyTable};

use super::Changes;
use crate::clients::{
    BlockedState, ClientKey, Session, SessionFlags, TokenRequest, WaitReason, WakeCondition,
};

/// The error sent to a client unblocked by `CLIENT UNBLOCK ... ERROR`.
pub const UNBLOCKED_ERROR: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// The reason a client is unblocked without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnblockReason {
    /// The timeout expired, or `CLIENT UNBLOCK` was called.
    TimedOut,
    /// `CLIENT UNBLOCK ... ERROR` was called.
    Error,
    /// The node became a replica, which accepts no writes.
    RoleChanged,
    /// The client was waiting for the AOF, which has been disabled.
    AofOff,
}

/// The clients blocked on one key.
#[derive(Debug, Default)]
struct KeyQueue {
    /// Keyed by ticket, so in arrival order. A map keeps removal cheap even with ten thousand waiters.
    waiters: BTreeMap<u64, Waiter>,
    wake_on_delete_count: usize,
    /// The key is in [`BlockedClients::ready`].
    ready: bool,
}

/// A client blocked on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiter {
    pub ticket: u64,
    pub client: ClientKey,
    pub waited_for: WakeCondition,
}

/// The registry of blocked clients.
#[derive(Debug, Default)]
pub struct BlockedClients {
    last_ticket: u64,
    keys: KeyTable<KeyQueue>,
    /// Number of keys whose deletion also wakes clients.
    wake_on_delete_keys_count: usize,
    /// Blocked clients by client id.
    clients: HashMap<u64, ClientKey>,
    /// Timeouts, as `(deadline_us, client id)`.
    deadlines: BTreeSet<(u64, u64)>,
    /// Scheduled retries of commands that can be unblocked by elapsed time alone, as `(due_us, client id)`.
    retries: BTreeSet<(u64, u64)>,
    /// The unanswered idempotency tokens of blocked commands, each with the id of its client.
    tokens: BTreeSet<(Token, u64)>,
    /// Keys that have changed, in order of change.
    ready: Vec<KeyName>,
    /// Clients that the reactor has yet to unblock.
    released: Vec<(ClientKey, UnblockReason)>,
}

impl BlockedClients {
    /// Returns the number of blocked clients.
    pub fn clients_len(&self) -> usize {
        self.clients.len()
    }

    /// Returns the number of blocked clients that have a timeout.
    pub(crate) fn clients_with_timeout_len(&self) -> usize {
        self.deadlines.len()
    }

    /// Returns the number of keys with blocked clients.
    pub fn keys_len(&self) -> usize {
        self.keys.len()
    }

    /// Returns the number of keys whose deletion also wakes clients.
    pub fn wake_on_delete_keys_len(&self) -> usize {
        self.wake_on_delete_keys_count
    }

    /// Returns the client with this id, if it is blocked.
    pub fn client(&self, id: u64) -> Option<ClientKey> {
        self.clients.get(&id).copied()
    }

    /// Iterates over all blocked clients.
    pub fn clients(&self) -> impl Iterator<Item = ClientKey> {
        self.clients.values().copied()
    }

    /// Returns whether a blocked client may need to be served or unblocked.
    #[inline]
    pub fn has_work(&self) -> bool {
        !self.ready.is_empty() || !self.released.is_empty()
    }

    /// Returns the time of the next timeout or retry, in microseconds on the monotonic clock.
    #[inline]
    pub fn next_deadline_us(&self) -> Option<u64> {
        let earliest = self.deadlines.first().into_iter().chain(self.retries.first());
        earliest.map(|(due_us, _)| *due_us).min()
    }

    /// Pops the next client whose command is due for a retry.
    pub fn pop_due_retry(&mut self, now_us: u64) -> Option<ClientKey> {
        while self.retries.first().is_some_and(|(due_us, _)| *due_us <= now_us) {
            let client = self.retries.pop_first().and_then(|(_, id)| self.client(id));
            if client.is_some() {
                return client;
            }
        }
        None
    }

    /// Pops the next client whose timeout has expired.
    pub fn pop_timed_out(&mut self, now_us: u64) -> Option<ClientKey> {
        let (deadline_us, id) = *self.deadlines.first()?;
        if deadline_us > now_us {
            return None;
        }
        self.deadlines.pop_first();
        self.client(id)
    }

    /// Schedules a client to be unblocked by the reactor after the running command.
    pub(crate) fn schedule_unblock(&mut self, client: ClientKey, release: UnblockReason) {
        self.released.push((client, release));
    }

    /// Takes the clients that are scheduled to be unblocked.
    pub fn take_scheduled_unblocks(&mut self) -> Vec<(ClientKey, UnblockReason)> {
        std::mem::take(&mut self.released)
    }

    /// Marks a key as ready because it was modified or deleted.
    #[inline]
    pub fn signal_key_ready(&mut self, db: usize, key: &HashedKey<'_>) {
        if let Some((name, queue)) = self.keys.get_mut(db, key)
            && !queue.ready
        {
            queue.ready = true;
            self.ready.push(name.clone());
        }
    }

    /// In one database, marks as ready all keys that have blocked clients.
    pub(crate) fn signal_all_keys_ready(&mut self, db: usize) {
        for (name, queue) in self.keys.iter_mut().filter(|(name, queue)| name.db == db && !queue.ready) {
            queue.ready = true;
            self.ready.push(name.clone());
        }
    }

    /// Takes the ready keys.
    pub fn take_ready_keys(&mut self) -> Vec<KeyName> {
        let ready = std::mem::take(&mut self.ready);
        for name in &ready {
            if let Some((_, queue)) = self.keys.get_mut(name.db, &name.as_hashed_key()) {
                queue.ready = false;
            }
        }
        ready
    }

    /// Returns the waiter that follows `ticket` in the key's queue.
    pub fn waiter_after(&self, name: &KeyName, ticket: u64) -> Option<Waiter> {
        let queue = self.keys.get(name.db, &name.as_hashed_key())?;
        queue.waiters.range(ticket + 1..).next().map(|(_, waiter)| *waiter)
    }

    /// Returns whether a client blocked on this key must be woken when the key is deleted.
    pub fn wakes_on_delete(&self, name: &KeyName) -> bool {
        self.keys.get(name.db, &name.as_hashed_key()).is_some_and(|queue| queue.wake_on_delete_count > 0)
    }

    /// Blocks the client whose command is running.
    pub fn block(&mut self, changes: &mut Changes, session: &mut Session, wait: Wait<'_>) {
        session.waiting = WaitReason::Keys;
        self.last_ticket += 1;
        let ticket = self.last_ticket;
        let Wait { db, keys, waited_for, deadline_us, memo } = wait;
        let mut names = Vec::with_capacity(keys.len());
        for key in keys {
            let (name, queue, inserted) = self.keys.get_or_insert(db, &key, KeyQueue::default);
            let waiter = Waiter { ticket, client: session.key, waited_for };
            // A key that is listed twice is registered only once.
            if queue.waiters.insert(ticket, waiter).is_none() {
                queue.wake_on_delete_count += usize::from(waited_for.wake_on_delete);
                self.wake_on_delete_keys_count +=
                    usize::from(waited_for.wake_on_delete && queue.wake_on_delete_count == 1);
                names.push(name.clone());
            }
            if inserted {
                changes.register_key(key.hash);
            }
        }
        self.clients.insert(session.id, session.key);
        self.deadlines.extend(deadline_us.map(|deadline_us| (deadline_us, session.id)));
        session.flags.insert(SessionFlags::RETRYING_BLOCKED);
        session.blocked = Some(Box::new(BlockedState {
            ticket,
            keys: names,
            deadline_us,
            retry_at_us: None,
            memo,
            wake_condition: waited_for,
            released: false,
            is_skipped: false,
            token: None,
        }));
    }

    /// Schedules a retry of a blocked client's command at `due_us`, replacing any earlier schedule.
    pub fn schedule_retry(&mut self, session: &mut Session, due_us: Option<u64>) {
        let Some(blocked) = &mut session.blocked else { return };
        if let Some(previous_us) = std::mem::replace(&mut blocked.retry_at_us, due_us) {
            self.retries.remove(&(previous_us, session.id));
        }
        self.retries.extend(due_us.map(|due_us| (due_us, session.id)));
    }

    /// Records the idempotency token of a command that has blocked.
    pub fn set_token(&mut self, session: &mut Session, request: TokenRequest) {
        if let Some(blocked) = &mut session.blocked {
            blocked.token = Some(request);
            self.tokens.insert((request.token, session.id));
        }
    }

    /// Returns whether the client with this id is blocked with `token`, and no attempt has been answered.
    pub fn is_waiting(&self, token: Token, id: u64) -> bool {
        self.tokens.contains(&(token, id))
    }

    /// Retries the commands that other clients than `id` have blocked with a token that is now answered.
    #[inline]
    pub fn wake_other_attempts(&mut self, token: Token, id: u64) {
        while !self.tokens.is_empty()
            && let Some(&(_, other)) = self.tokens.range((token, 0)..=(token, u64::MAX)).next()
        {
            self.tokens.remove(&(token, other));
            self.retries.extend((other != id).then_some((0, other)));
        }
    }

    /// Unblocks a client.
    pub fn unblock(&mut self, changes: &mut Changes, session: &mut Session) {
        session.flags.remove(SessionFlags::RETRYING_BLOCKED);
        if let Some(blocked) = session.blocked.take() {
            self.unregister(changes, session.id, &blocked);
        }
    }

    /// Removes a client from the key queues and the timers.
    fn unregister(&mut self, changes: &mut Changes, id: u64, blocked: &BlockedState) {
        for name in &blocked.keys {
            let key = name.as_hashed_key();
            let Some((_, queue)) = self.keys.get_mut(name.db, &key) else { continue };
            queue.waiters.remove(&blocked.ticket);
            queue.wake_on_delete_count -= usize::from(blocked.wake_condition.wake_on_delete);
            self.wake_on_delete_keys_count -=
                usize::from(blocked.wake_condition.wake_on_delete && queue.wake_on_delete_count == 0);
            if queue.waiters.is_empty() {
                self.keys.remove(name.db, &key);
                changes.unregister_key(name.hash);
            }
        }
        self.clients.remove(&id);
        if let Some(request) = blocked.token {
            self.tokens.remove(&(request.token, id));
        }
        if let Some(deadline_us) = blocked.deadline_us {
            self.deadlines.remove(&(deadline_us, id));
        }
        if let Some(due_us) = blocked.retry_at_us {
            self.retries.remove(&(due_us, id));
        }
    }
}

/// The parameters of a blocking command's wait.
#[derive(Debug)]
pub struct Wait<'k> {
    pub db: usize,
    pub keys: Vec<HashedKey<'k>>,
    pub waited_for: WakeCondition,
    pub deadline_us: Option<u64>,
    pub memo: Box<[u64]>,
}
