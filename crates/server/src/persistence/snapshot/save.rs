//! The state and statistics of RDB saves.

use std::{fmt, io};

use pycluster_system::clock::Now;

use super::Purpose;
use crate::clients::{ClientKey, Clients, SessionFlags, WaitReason};

/// The delay before an automatic save is retried after a failure.
const RETRY_DELAY_S: i64 = 5;

/// The save in progress.
#[derive(Clone, Copy, Debug)]
struct RunningSave {
    started_at: Now,
    /// The value of the change counter when the save started.
    dirty: u64,
    /// True for an automatic save that a full sync may preempt. It is retried afterwards.
    is_preemptible: bool,
}

/// The state and statistics of RDB saves.
#[derive(Debug)]
pub struct SaveState {
    current: Option<RunningSave>,
    /// A save should start as soon as no other snapshot is in progress.
    pub scheduled: bool,
    /// Clients that are blocked until the running save ends.
    waiting: Vec<ClientKey>,
    /// The end time of the last successful save, or the node's start time.
    pub last_saved_at: Now,
    last_attempt_at: Now,
    /// True if a full sync has preempted a save since the last successful one. The next save is not
    /// preemptible, so that reconnecting replicas cannot starve saves.
    was_preempted: bool,
    pub last_succeeded: bool,
    /// The duration of the last save in seconds, whether or not it succeeded.
    pub(crate) last_duration_s: Option<i64>,
    /// The number of saves attempted, which is also the sequence number of the latest one.
    pub count: u64,
    /// The sequence number of the last save that succeeded or failed.
    pub(crate) ended_count: u64,
    /// The sequence number of the last save that succeeded.
    pub(crate) succeeded_count: u64,
    /// True if a full sync has replaced the data, and neither a snapshot nor an AOF base has the new data.
    pub(crate) is_sync_unsaved: bool,
    /// The value of the change counter that the last successful save covers.
    dirty: u64,
}

/// The reason why a save could not be started.
#[derive(Debug)]
pub enum SaveError {
    /// Another snapshot is in progress.
    Busy(Purpose),
    /// A system call failed.
    Io(io::Error),
}

impl SaveState {
    /// Creates the state of a node that started at `start` and has not saved yet.
    pub fn new(start: Now) -> Self {
        Self {
            current: None,
            scheduled: false,
            waiting: Vec::new(),
            last_saved_at: start,
            last_attempt_at: start,
            was_preempted: false,
            last_succeeded: true,
            last_duration_s: None,
            count: 0,
            ended_count: 0,
            succeeded_count: 0,
            is_sync_unsaved: false,
            dirty: 0,
        }
    }

    /// Returns true if a save is in progress.
    pub fn is_running(&self) -> bool {
        self.current.is_some()
    }

    /// Returns the seconds since the running save started.
    pub(crate) fn elapsed_s(&self, now: Now) -> Option<i64> {
        self.current.map(|current| now.seconds_since(current.started_at))
    }

    /// Returns true if a save is running and a full sync may preempt it.
    #[inline]
    pub(crate) fn is_preemptible(&self) -> bool {
        self.current.is_some_and(|current| current.is_preemptible)
    }

    /// Returns the Unix time in seconds of the last successful save, or of the node's start.
    pub fn last_saved_s(&self) -> i64 {
        self.last_saved_at.unix_ms() / 1_000
    }

    /// Returns the number of changes since the last successful save.
    pub fn unsaved_changes(&self, dirty: u64) -> u64 {
        dirty.saturating_sub(self.dirty)
    }

    /// Records that the data matches the file on disk, for example after loading it.
    pub(crate) fn mark_clean(&mut self, dirty: u64) {
        self.dirty = dirty;
    }

    /// Registers a client that waits for the result of the running save.
    pub fn add_waiter(&mut self, client: ClientKey) {
        self.waiting.push(client);
    }

    /// Returns true if a client is waiting for the running save.
    pub fn has_waiters(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Records that a save is about to be attempted.
    pub(crate) fn record_attempt(&mut self, now: Now) {
        self.scheduled = false;
        self.count += 1;
        self.last_attempt_at = now;
    }

    /// Records that the attempted save failed to start.
    pub(crate) fn record_start_failure(&mut self) {
        self.last_succeeded = false;
        self.ended_count = self.count;
    }

    /// Records that a save has started, with the change counter at `dirty`.
    pub fn begin(&mut self, now: Now, dirty: u64) {
        self.current = Some(RunningSave { started_at: now, dirty, is_preemptible: false });
    }

    /// Marks the running automatic save as preemptible, unless a save was already preempted.
    pub(crate) fn allow_preemption(&mut self) {
        let is_preemptible = !self.was_preempted;
        self.current = self.current.map(|current| RunningSave { is_preemptible, ..current });
    }

    /// Records that a full sync preempted the save.
    pub(crate) fn record_preemption(&mut self) {
        self.was_preempted = true;
    }

    /// Records the outcome of the running save and replies to the waiting clients.
    pub fn end(&mut self, clients: &mut Clients, succeeded: bool, now: Now) {
        let Some(current) = self.current.take() else { return };
        self.last_duration_s = Some(now.seconds_since(current.started_at));
        self.last_succeeded = succeeded;
        self.ended_count = self.count;
        if succeeded {
            self.last_saved_at = now;
            self.succeeded_count = self.count;
            self.is_sync_unsaved = false;
            self.was_preempted = false;
            self.dirty = current.dirty;
        }
        self.reply_to_waiters(clients, succeeded);
    }

    /// Cancels the running save without counting it as a success or a failure. Waiting clients get an error.
    pub fn cancel(&mut self, clients: &mut Clients) {
        self.current = None;
        self.reply_to_waiters(clients, false);
    }

    fn reply_to_waiters(&mut self, clients: &mut Clients, succeeded: bool) {
        for key in std::mem::take(&mut self.waiting) {
            let Some(client) = clients.get_mut(key) else { continue };
            if client.session.waiting != WaitReason::Save {
                continue;
            }
            client.session.waiting = WaitReason::No;
            let flags = &mut client.session.flags;
            let silent = flags.intersects(SessionFlags::REPLY_OFF | SessionFlags::SKIP_CONTROL_REPLY);
            flags.remove(SessionFlags::SKIP_CONTROL_REPLY);
            match (silent, succeeded) {
                (true, _) => {}
                (false, true) => client.reply.ok(),
                (false, false) => client.reply.error("ERR"),
            }
            clients.schedule_processing(key);
        }
    }

    /// Returns true if an automatic save may start: the last save succeeded, or the retry delay has elapsed.
    pub fn backoff_elapsed(&self, now: Now) -> bool {
        self.last_succeeded || now.seconds_since(self.last_attempt_at) > RETRY_DELAY_S
    }
}

impl fmt::Display for SaveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy(_) => f.write_str("another snapshot is in progress"),
            Self::Io(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for SaveError {}
