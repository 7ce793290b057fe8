//! A client's transaction: the commands it has queued, the keys it watches.

use crate::command_table::{Entry, FirstKey, Flags};
use crate::keyspace::HashedKey;
use crate::resp::{ArgStore, Args, StoredArgs};
use crate::segmented::{Hashed, KeyName, Segmented};
use crate::slot::SlotIndex;

/// A key that a client watches, as it was when that began.
#[derive(Clone, Debug)]
pub struct Watch {
    pub name: KeyName,
    /// Whether there was such a key.
    pub existed: bool,
    /// Changes of watched keys that there had been.
    pub since: u64,
}

impl Hashed for Watch {
    fn hash(&self) -> u64 {
        self.name.hash
    }
}

/// A transaction whose allocations are larger than this is not kept for the next client.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// A command that waits for EXEC.
#[derive(Clone, Copy, Debug)]
pub struct QueuedCommand {
    pub entry: Entry,
    /// In a cluster, the slot of its keys.
    pub slot: Option<SlotIndex>,
    pub first_key: Option<FirstKey>,
    args: StoredArgs,
}

/// What a client has queued and watches.
#[derive(Debug)]
pub struct Transaction {
    args: ArgStore,
    commands: Vec<QueuedCommand>,
    /// Flags that any of the queued commands has.
    flags: Flags,
    /// The database that a queued SELECT chooses.
    db: Option<usize>,
    /// A command was refused while it should have been queued: EXEC will not run the others.
    pub refused: bool,
    watches: Segmented<Watch>,
    watches_bytes: usize,
}

impl Default for Transaction {
    fn default() -> Self {
        Self {
            args: ArgStore::default(),
            commands: Vec::new(),
            flags: Flags::empty(),
            db: None,
            refused: false,
            watches: Segmented::default(),
            watches_bytes: 0,
        }
    }
}

impl Transaction {
    /// Queue a command.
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

    /// Note what a queued command needs beside what its own flags say.
    pub fn add_flags(&mut self, flags: Flags) {
        self.flags |= flags;
    }

    /// The queued commands, in order.
    pub fn commands(&self) -> &[QueuedCommand] {
        &self.commands
    }

    /// The arguments of a queued command.
    #[inline]
    pub fn args(&self, command: &QueuedCommand) -> Args<'_> {
        self.args.get(command.args)
    }

    /// Flags that any of the queued commands has.
    pub fn flags(&self) -> Flags {
        self.flags
    }

    /// The database that the next command will be run in, if one of those before it selects another.
    pub fn db(&self) -> Option<usize> {
        self.db
    }

    /// Note that a SELECT was queued.
    pub fn select(&mut self, db: usize) {
        self.db = Some(db);
    }

    /// Whether each of the queued commands is served where data is too old.
    pub fn may_be_stale(&self) -> bool {
        self.commands.iter().all(|command| command.entry.spec.flags.contains(Flags::STALE))
    }

    /// The watched keys.
    pub fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.watches.iter()
    }

    /// Take out one of the watched keys, whichever.
    pub fn unwatch(&mut self) -> Option<Watch> {
        let watch = self.watches.pop()?;
        self.watches_bytes -= watch.name.bytes.len() + size_of::<Watch>();
        Some(watch)
    }

    /// Number of watched keys.
    pub fn watches_len(&self) -> usize {
        self.watches.len()
    }

    /// Watch a key, which `begin` begins; false if it is watched already.
    pub fn watch(&mut self, db: usize, key: &HashedKey<'_>, begin: impl FnOnce() -> Watch) -> bool {
        let (_, made) = self.watches.find_or_insert(key.hash, |watch| watch.name.is(db, key), begin);
        if made {
            self.watches_bytes += key.bytes.len() + size_of::<Watch>();
        }
        made
    }

    /// Bytes that the client makes us keep.
    #[inline]
    pub fn len_bytes(&self) -> usize {
        self.args.len_bytes() + self.commands.len() * size_of::<QueuedCommand>() + self.watches_bytes
    }

    /// Bytes allocated for the queued commands and the watched keys.
    pub fn memory_bytes(&self) -> usize {
        self.args.capacity_bytes()
            + self.args.owned_bytes()
            + self.commands.capacity() * size_of::<QueuedCommand>()
            + self.watches_bytes
    }

    /// Note that a command was refused: what was queued is lost, and what follows will be.
    pub fn refuse(&mut self) {
        self.clear();
        self.refused = true;
    }

    /// Forget what was queued.
    fn clear(&mut self) {
        self.args.clear();
        self.commands.clear();
        self.flags = Flags::empty();
        self.db = None;
        self.refused = false;
    }

    fn capacity_bytes(&self) -> usize {
        self.args.capacity_bytes()
            + self.commands.capacity() * size_of::<QueuedCommand>()
            + self.watches.capacity() * size_of::<Watch>()
    }
}

/// An empty transaction for the next client that begins one: most are short, and allocating would cost as much as they.
#[derive(Debug, Default)]
pub struct SpareTransaction(Option<Box<Transaction>>);

impl SpareTransaction {
    /// An empty transaction.
    pub fn take(&mut self) -> Box<Transaction> {
        self.0.take().unwrap_or_default()
    }

    /// Take back one that is over, and watches nothing.
    pub fn put(&mut self, mut transaction: Box<Transaction>) {
        transaction.clear();
        if transaction.capacity_bytes() <= KEPT_BYTES_MAX {
            self.0 = Some(transaction);
        }
    }
}
