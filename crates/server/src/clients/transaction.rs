//! A client's transaction state: its queued commands and watched keys.
//!
//! Queued commands, watched keys and subscriptions count towards `client-query-buffer-limit`. EXEC checks
//! each command's permissions again, because the rules may have changed.

use pycluster_protocol::{Entry, FirstKey, Flags, selected_database};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{ArgStore, Args, StoredArgs};
use pycluster_store::keyspace::HashedKey;
use pycluster_store::segmented::{Hashed, KeyName, SegmentedTable};

/// A watched key and its state at the time of WATCH.
#[derive(Clone, Debug)]
pub struct Watch {
    pub name: KeyName,
    /// Whether the key existed.
    pub existed: bool,
    /// The change counter for watched keys at the time of WATCH.
    pub since: u64,
}

impl Hashed for Watch {
    fn hash(&self) -> u64 {
        self.name.hash
    }
}

/// A transaction that has allocated more than this is not reused.
const REUSE_BYTES_MAX: usize = 64 << 10;

/// A command queued for EXEC.
#[derive(Clone, Copy, Debug)]
pub struct QueuedCommand {
    pub entry: Entry,
    /// The slot of the command's keys, in cluster mode.
    pub slot: Option<SlotIndex>,
    pub first_key: Option<FirstKey>,
    args: StoredArgs,
}

/// A client's queued commands and watched keys.
#[derive(Debug)]
pub struct Transaction {
    args: ArgStore,
    commands: Vec<QueuedCommand>,
    /// The union of the queued commands' flags.
    flags: Flags,
    /// The database chosen by a queued SELECT.
    db: Option<usize>,
    /// A command was rejected instead of queued, so EXEC will abort.
    pub is_aborted: bool,
    /// A proxy's client watched keys on an earlier link, so they may have changed unnoticed.
    pub has_lost_watches: bool,
    watches: SegmentedTable<Watch>,
    watches_bytes: usize,
}

impl Default for Transaction {
    fn default() -> Self {
        Self {
            args: ArgStore::default(),
            commands: Vec::new(),
            flags: Flags::empty(),
            db: None,
            is_aborted: false,
            has_lost_watches: false,
            watches: SegmentedTable::default(),
            watches_bytes: 0,
        }
    }
}

impl Transaction {
    /// Queues a command.
    #[inline]
    pub fn push(
        &mut self,
        args: Args<'_>,
        entry: Entry,
        slot: Option<SlotIndex>,
        first_key: Option<FirstKey>,
    ) {
        let args = self.args.push(args);
        self.flags |= entry.spec.flags;
        self.commands.push(QueuedCommand { entry, slot, first_key, args });
    }

    /// Adds flags that a queued command needs in addition to its static flags.
    pub fn add_flags(&mut self, flags: Flags) {
        self.flags |= flags;
    }

    /// Returns the queued commands in order.
    pub fn commands(&self) -> &[QueuedCommand] {
        &self.commands
    }

    /// Returns the queued commands in order, each with the database in which it will run if EXEC starts in
    /// `db`.
    pub fn commands_with_databases(
        &self,
        mut db: usize,
        db_count: usize,
    ) -> impl Iterator<Item = (&QueuedCommand, usize)> {
        self.commands.iter().map(move |command| {
            db = selected_database(command.entry.spec, self.args(command), db_count).unwrap_or(db);
            (command, db)
        })
    }

    /// Returns the arguments of a queued command.
    #[inline]
    pub fn args(&self, command: &QueuedCommand) -> Args<'_> {
        self.args.get(command.args)
    }

    /// Returns the union of the queued commands' flags.
    pub fn flags(&self) -> Flags {
        self.flags
    }

    /// Returns the database for the next queued command, if an earlier SELECT changes it.
    pub fn db(&self) -> Option<usize> {
        self.db
    }

    /// Records a queued SELECT.
    pub fn select(&mut self, db: usize) {
        self.db = Some(db);
    }

    /// Returns whether every queued command is allowed on stale data.
    pub fn allows_stale_data(&self) -> bool {
        self.commands.iter().all(|command| command.entry.spec.flags.contains(Flags::STALE))
    }

    /// Returns the watched keys.
    pub fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.watches.iter()
    }

    /// Removes and returns an arbitrary watched key.
    pub(crate) fn pop_watch(&mut self) -> Option<Watch> {
        let watch = self.watches.pop()?;
        self.watches_bytes -= watch.name.bytes.len() + size_of::<Watch>();
        Some(watch)
    }

    /// Returns the number of watched keys.
    pub fn watches_len(&self) -> usize {
        self.watches.len()
    }

    /// Watches a key, calling `begin` to create the watch. Returns false if the key is already watched.
    pub fn watch(&mut self, db: usize, key: &HashedKey<'_>, begin: impl FnOnce() -> Watch) -> bool {
        let (_, is_new) = self.watches.find_or_insert(key.hash, |watch| watch.name.matches(db, key), begin);
        if is_new {
            self.watches_bytes += key.bytes.len() + size_of::<Watch>();
        }
        is_new
    }

    /// Returns the bytes in use for the queued commands and watched keys.
    #[inline]
    pub fn len_bytes(&self) -> usize {
        self.args.len_bytes() + self.commands.len() * size_of::<QueuedCommand>() + self.watches_bytes
    }

    /// Returns the bytes allocated for the queued commands and watched keys.
    pub fn memory_bytes(&self) -> usize {
        self.args.capacity_bytes()
            + self.args.owned_bytes()
            + self.commands.capacity() * size_of::<QueuedCommand>()
            + self.watches_bytes
    }

    /// Marks the transaction as aborted. Queued commands are discarded, and later commands will be discarded
    /// too.
    pub fn abort(&mut self) {
        self.clear();
        self.is_aborted = true;
    }

    /// Discards the queued commands.
    fn clear(&mut self) {
        self.args.clear();
        self.commands.clear();
        self.flags = Flags::empty();
        self.db = None;
        self.is_aborted = false;
    }

    fn capacity_bytes(&self) -> usize {
        self.args.capacity_bytes()
            + self.commands.capacity() * size_of::<QueuedCommand>()
            + self.watches.capacity() * size_of::<Watch>()
    }
}

/// A cached empty transaction. Most transactions are so short that allocating a transaction would cost as
/// much as running it.
#[derive(Debug, Default)]
pub struct CachedTransaction(Option<Box<Transaction>>);

impl CachedTransaction {
    /// Returns an empty transaction, reusing the cached one if possible.
    pub fn take(&mut self) -> Box<Transaction> {
        self.0.take().unwrap_or_default()
    }

    /// Caches a finished transaction for reuse. It must have no watched keys.
    pub fn put(&mut self, mut transaction: Box<Transaction>) {
        transaction.clear();
        if transaction.capacity_bytes() <= REUSE_BYTES_MAX {
            self.0 = Some(transaction);
        }
    }
}
