//! `MIGRATE`: transfers individual keys to another server.
//!
//! A background thread runs each transfer while this node keeps serving clients. Commands that would modify
//! one of the keys wait until the transfer ends, so the value deleted here is the value that arrived there.
//! All other commands run normally.

mod transfer;

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use pycluster_store::keyspace::HashedKey;
use pycluster_store::segmented::KeyTable;
use pycluster_system::waker::Waker;

use crate::clients::{ClientKey, Watch};

pub use transfer::{Outcome, Transfer};

/// Maximum number of concurrent transfers. Each uses a thread and holds its payload in memory.
pub(crate) const MIGRATIONS_MAX: usize = 32;

/// The state of one `MIGRATE` command.
#[derive(Debug)]
pub struct Migration {
    id: u64,
    client: ClientKey,
    /// The keys to delete afterwards if they are unchanged. Empty for `COPY`.
    pub keys: Vec<Watch>,
    outcome: Option<Outcome>,
}

/// All `MIGRATE` commands in progress.
#[derive(Debug)]
pub struct Migrations {
    waker: Option<Arc<Waker>>,
    last_id: u64,
    list: Vec<Migration>,
    /// True while a slot migration has sent only part of a slot.
    is_slot_partially_sent: bool,
    /// True if write commands must check their keys. Cached so that the common path tests a single flag.
    may_block_writes: bool,
    /// The keys that must not be modified, with the number of migrations that hold each.
    held: KeyTable<usize>,
    reports: Receiver<(u64, Outcome)>,
    reporter: Sender<(u64, Outcome)>,
}

impl Migrations {
    /// Creates an empty set. `waker` is signalled when a transfer ends.
    pub fn new(waker: Option<Arc<Waker>>) -> Self {
        let (reporter, reports) = channel();
        Self {
            waker,
            last_id: 0,
            list: Vec::new(),
            is_slot_partially_sent: false,
            may_block_writes: false,
            held: KeyTable::default(),
            reports,
            reporter,
        }
    }

    /// Returns true if any `MIGRATE` is in progress.
    #[inline]
    pub fn is_active(&self) -> bool {
        !self.list.is_empty()
    }

    /// Returns true if a write command may have to wait for one of its keys, or send the key first.
    #[inline]
    pub fn may_block_writes(&self) -> bool {
        self.may_block_writes
    }

    /// Returns true while a slot migration has sent only part of a slot.
    pub fn is_slot_partially_sent(&self) -> bool {
        self.is_slot_partially_sent
    }

    /// Sets whether a slot migration has sent only part of a slot.
    pub(crate) fn set_slot_partially_sent(&mut self, is_partial: bool) {
        self.is_slot_partially_sent = is_partial;
        self.update_may_block_writes();
    }

    fn update_may_block_writes(&mut self) {
        self.may_block_writes = self.is_slot_partially_sent || !self.list.is_empty();
    }

    /// Returns true if the limit on concurrent transfers is reached.
    pub fn is_full(&self) -> bool {
        self.list.len() >= MIGRATIONS_MAX
    }

    /// Starts a transfer for `client` and holds `keys`, which are to be deleted afterwards. Returns an ID for
    /// [`Migrations::take_finished`].
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub fn begin(&mut self, client: ClientKey, keys: Vec<Watch>, transfer: Transfer) -> io::Result<u64> {
        self.last_id += 1;
        let (id, reporter, waker) = (self.last_id, self.reporter.clone(), self.waker.clone());
        std::thread::Builder::new().name("pycluster-migrate".to_owned()).spawn(move || {
            // The node may have shut down in the meantime.
            if reporter.send((id, transfer.run())).is_ok()
                && let Some(waker) = waker
            {
                waker.wake();
            }
        })?;
        for Watch { name, .. } in &keys {
            *self.held.get_or_insert(name.db, &name.as_hashed_key(), usize::default).1 += 1;
        }
        self.list.push(Migration { id, client, keys, outcome: None });
        self.update_may_block_writes();
        Ok(id)
    }

    /// Returns true if a migration holds the key, so it must not be modified.
    pub fn is_key_locked(&self, db: usize, key: &HashedKey<'_>) -> bool {
        self.held.get(db, key).is_some()
    }

    /// Collects the transfers that have ended since the last call, releases their keys, and returns their
    /// clients.
    pub fn collect_finished_transfers(&mut self) -> Vec<ClientKey> {
        let mut clients = Vec::new();
        for (id, outcome) in self.reports.try_iter() {
            if let Some(migration) = self.list.iter_mut().find(|migration| migration.id == id) {
                migration.outcome = Some(outcome);
                clients.push(migration.client);
                for Watch { name, .. } in &migration.keys {
                    let key = name.as_hashed_key();
                    let count = self.held.get_mut(name.db, &key).map(|(_, count)| {
                        *count -= 1;
                        *count
                    });
                    if count == Some(0) {
                        self.held.remove(name.db, &key);
                    }
                }
            }
        }
        clients
    }

    /// Removes a finished migration and returns its keys and outcome. Returns `None` while it is in progress.
    pub fn take_finished(&mut self, id: u64) -> Option<(Vec<Watch>, Outcome)> {
        let is_done = |migration: &Migration| migration.id == id && migration.outcome.is_some();
        let migration = self.list.swap_remove(self.list.iter().position(is_done)?);
        self.update_may_block_writes();
        Some((migration.keys, migration.outcome?))
    }

    /// Removes the finished migrations whose outcome no client has collected, and returns their keys.
    pub fn take_abandoned(&mut self) -> Vec<Watch> {
        let done = self.list.extract_if(.., |migration| migration.outcome.is_some());
        let keys = done.flat_map(|migration| migration.keys).collect();
        self.update_may_block_writes();
        keys
    }
}
