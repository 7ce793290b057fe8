//! The records of one session.

use std::collections::VecDeque;

use pycluster_resp::slot::SlotIndex;

use super::token::SessionKey;

/// The memory of a session without records: its entry in a B-tree whose nodes are half full.
pub(super) const SESSION_BYTES: usize = 2 * (size_of::<SessionKey>() + size_of::<TokenSession>());
const INLINE_BYTES_MAX: usize = 22;
/// A session keeps room for this many records after they are acknowledged, so that short pipelines do not
/// allocate.
const RETAINED_RECORDS_MAX: usize = 32;

/// An encoded reply. Most are short enough to need no allocation.
#[derive(Clone, Debug)]
pub enum StoredReply {
    Inline(u8, [u8; INLINE_BYTES_MAX]),
    Heap(Box<[u8]>),
    /// The form that replicas and files get, which has this length, followed by the reply.
    Local(u32, Box<[u8]>),
}

impl StoredReply {
    #[inline]
    pub fn new(reply: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        match bytes.get_mut(..reply.len()) {
            Some(used) => used.copy_from_slice(reply),
            None => return Self::Heap(reply.into()),
        }
        Self::Inline(reply.len() as u8, bytes)
    }

    /// Stores a reply of which replicas and files get only `exported`, which has digests in place of values.
    pub fn local(exported: &[u8], reply: &[u8]) -> Self {
        match u32::try_from(exported.len()) {
            Ok(length) => Self::Local(length, [exported, reply].concat().into()),
            Err(_) => Self::new(exported),
        }
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Self::Heap(bytes) => bytes,
            Self::Local(length, bytes) => &bytes[*length as usize..],
        }
    }

    /// Returns the bytes that replicas and files get.
    #[inline]
    pub(super) fn exported_bytes(&self) -> &[u8] {
        match self {
            Self::Local(length, bytes) => &bytes[..*length as usize],
            _ => self.as_bytes(),
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Inline(..) => 0,
            Self::Heap(bytes) | Self::Local(_, bytes) => bytes.len(),
        }
    }
}

/// The result of an executed token.
#[derive(Clone, Debug)]
pub struct Record {
    pub sequence: u64,
    /// A hash of the command, which detects a token that is reused for another command.
    pub fingerprint: u32,
    /// The slot with which the record migrates, or `None` if the command has no key.
    pub slot: Option<SlotIndex>,
    pub reply: StoredReply,
}

/// A session's unacknowledged records.
#[derive(Debug, Default)]
pub(super) struct TokenSession {
    /// Tokens with a lower sequence number are never executed.
    floor: u64,
    /// Sorted by sequence number, and all at or above `floor`.
    records: VecDeque<Record>,
    reply_bytes: usize,
}

impl TokenSession {
    pub(super) fn floor(&self) -> u64 {
        self.floor
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// Returns the memory allocated for records.
    #[inline]
    pub(crate) fn record_bytes(&self) -> usize {
        self.records.capacity() * size_of::<Record>() + self.reply_bytes
    }

    #[inline]
    pub(super) fn find(&self, sequence: u64) -> Option<&Record> {
        self.position(sequence).ok().map(|index| &self.records[index])
    }

    #[inline]
    fn position(&self, sequence: u64) -> Result<usize, usize> {
        if self.records.back().is_none_or(|last| last.sequence < sequence) {
            return Err(self.records.len());
        }
        self.records.binary_search_by_key(&sequence, |record| record.sequence)
    }

    /// Drops the records below `floor`.
    #[inline]
    pub(crate) fn raise_floor(&mut self, floor: u64) {
        if floor <= self.floor {
            return;
        }
        self.floor = floor;
        while let Some(first) = self.records.front().filter(|first| first.sequence < floor) {
            self.reply_bytes -= first.reply.heap_bytes();
            self.records.pop_front();
        }
        if self.records.capacity() > RETAINED_RECORDS_MAX.max(4 * self.records.len()) {
            self.records.shrink_to(RETAINED_RECORDS_MAX.max(self.records.len()));
        }
    }

    /// Adds or replaces a record, and then drops the oldest records while they need more than `bytes_max`.
    #[inline]
    pub(super) fn insert(&mut self, record: Record, bytes_max: usize) {
        if record.sequence < self.floor {
            return;
        }
        self.reply_bytes += record.reply.heap_bytes();
        match self.position(record.sequence) {
            Ok(index) => {
                self.reply_bytes -= std::mem::replace(&mut self.records[index], record).reply.heap_bytes();
            }
            Err(index) => {
                if self.records.len() == self.records.capacity() {
                    self.records.reserve_exact(1 + self.records.len() / 4);
                }
                self.records.insert(index, record);
            }
        }
        while self.records.len() * size_of::<Record>() + self.reply_bytes > bytes_max
            && let Some(first) = self.records.front()
        {
            self.raise_floor(first.sequence.saturating_add(1));
        }
    }

    /// Drops all records and frees their memory.
    pub(crate) fn drop_records(&mut self) {
        if let Some(last) = self.records.back() {
            self.floor = last.sequence.saturating_add(1);
        }
        (self.records, self.reply_bytes) = (VecDeque::new(), 0);
    }

    /// Removes records as if their commands had never run. Returns whether there were any.
    pub(super) fn undo(&mut self, is_undone: impl Fn(&Record) -> bool) -> bool {
        let before = self.records.len();
        self.records.retain(|record| !is_undone(record));
        self.reply_bytes = self.records.iter().map(|record| record.reply.heap_bytes()).sum();
        self.records.len() < before
    }
}
