//! One index and the progress of its backfill.

use std::sync::Arc;

use pycluster_resp::slot::SLOT_COUNT;
use pycluster_search::{Definition, Document, Index, IndexStats};
use pycluster_system::log_lines;

use super::size_estimate::SizeEstimate;

/// Queries wait for a backfill until it has run for this long, so that small indexes are always complete.
const BACKFILL_WAIT_US: u64 = 1_000_000;
/// They also wait for this many slices, because a busy or suspended node may do little in that time.
const BACKFILL_WAIT_SLICES: u64 = 250;
/// Maximum number of bytes of an index's name that the log shows.
const SHOWN_NAME_BYTES_MAX: usize = 128;

/// The reason why existing keys must be indexed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackfillCause {
    /// The index was created or altered. The previous definition's index, if any, answers meanwhile.
    NewDefinition,
    /// The keys were loaded or swapped.
    ReplacedKeys,
}

struct Backfill {
    cause: BackfillCause,
    /// The SCAN cursor of the next key, or of the last key once `is_scanned` is set.
    cursor: u64,
    /// Whether all keys have been scanned. Saved vector graphs are restored afterwards.
    is_scanned: bool,
    size: SizeEstimate,
    /// The time of the first slice, on the monotonic clock.
    started_us: Option<u64>,
    slices: u64,
    /// The complete index of the previous definition, which serves queries until the backfill ends.
    previous: Option<Index>,
}

pub struct LiveIndex {
    pub name: Vec<u8>,
    pub index: Index,
    backfill: Option<Box<Backfill>>,
}

impl LiveIndex {
    pub(super) fn new(name: &[u8], definition: Arc<Definition>, cause: BackfillCause) -> Self {
        let is_skipped = definition.skips_initial_scan && cause == BackfillCause::NewDefinition;
        let backfill = (!is_skipped).then(|| Backfill::new(cause, None));
        Self { name: name.to_vec(), index: Index::new(definition), backfill }
    }

    /// Returns the index for a changed definition. It is built from the keys, in addition to the old one.
    pub(super) fn redefine(
        self,
        definition: Arc<Definition>,
        mut cause: BackfillCause,
        retired: &mut Vec<Index>,
    ) -> Self {
        let mut previous = match self.backfill {
            None => Some(self.index),
            Some(backfill) => {
                retired.push(self.index);
                if backfill.cause == BackfillCause::ReplacedKeys {
                    cause = backfill.cause;
                }
                backfill.previous
            }
        };
        // A merged catalog can skip versions, and so replace an index by an unrelated one.
        retired.extend(previous.take_if(|index| {
            cause == BackfillCause::ReplacedKeys || !definition.extends(index.definition())
        }));
        Self {
            name: self.name,
            index: Index::new(definition),
            backfill: Some(Backfill::new(cause, previous)),
        }
    }

    pub(super) fn retire(self, retired: &mut Vec<Index>) {
        retired.extend(self.backfill.and_then(|backfill| backfill.previous));
        retired.push(self.index);
    }

    pub fn definition(&self) -> &Arc<Definition> {
        self.index.definition()
    }

    /// Returns the complete index of the previous definition, while an altered index is being built.
    pub fn previous(&self) -> Option<&Index> {
        self.backfill.as_ref()?.previous.as_ref()
    }

    /// Returns the index that answers queries, unless a backfill is building the only one.
    pub(crate) fn complete_index_mut(&mut self) -> Option<&mut Index> {
        match &mut self.backfill {
            Some(backfill) => backfill.previous.as_mut(),
            None => Some(&mut self.index),
        }
    }

    /// Returns the index that answers queries, or else the incomplete one.
    pub(super) fn most_complete_mut(&mut self) -> &mut Index {
        self.backfill.as_mut().and_then(|backfill| backfill.previous.as_mut()).unwrap_or(&mut self.index)
    }

    /// Indexes a key that has one of the prefixes. With `defers_vectors`, the vectors of a new document remain
    /// pending.
    pub(super) fn update(&mut self, key: &[u8], document: Option<Document<'_>>, defers_vectors: bool) {
        let update = |index: &mut Index| {
            if defers_vectors && !index.contains(key) {
                index.backfill(key, document);
            } else {
                index.update(key, document);
            }
        };
        update(&mut self.index);
        if let Some(previous) = self.backfill.as_mut().and_then(|backfill| backfill.previous.as_mut()) {
            update(previous);
        }
    }

    pub fn stats(&self) -> IndexStats {
        let mut stats = self.index.stats();
        stats.is_indexing = self.is_backfilling();
        stats.scanned_share = self
            .backfill
            .as_ref()
            .map_or(1.0, |backfill| (backfill.cursor % u64::from(SLOT_COUNT)) as f64 / f64::from(SLOT_COUNT));
        stats
    }

    pub fn is_backfilling(&self) -> bool {
        self.backfill.is_some()
    }

    pub fn backfill_cause(&self) -> Option<BackfillCause> {
        self.backfill.as_ref().map(|backfill| backfill.cause)
    }

    /// Returns whether a query should wait for the backfill.
    pub fn delays_queries(&self, now_us: u64) -> bool {
        let is_recent = |started_us| now_us < started_us + BACKFILL_WAIT_US;
        self.backfill.as_ref().is_some_and(|backfill| {
            backfill.slices < BACKFILL_WAIT_SLICES || backfill.started_us.is_none_or(is_recent)
        })
    }

    /// Returns how many slices the backfill has run, which shows whether it advances.
    pub fn backfill_slices(&self) -> u64 {
        self.backfill.as_ref().map_or(0, |backfill| backfill.slices)
    }

    /// Starts a slice of the backfill. Returns the SCAN cursor at which it continues, unless the scan is complete.
    pub(crate) fn begin_backfill_slice(&mut self, now_us: u64) -> Option<u64> {
        let backfill = self.backfill.as_mut()?;
        backfill.started_us.get_or_insert(now_us);
        backfill.slices += 1;
        (!backfill.is_scanned).then_some(backfill.cursor)
    }

    /// Records that the scan has reached `cursor`, after `keys` more keys that added `bytes` to the index. The
    /// cursor 0 completes the scan.
    pub(crate) fn record_scan(&mut self, cursor: u64, keys: u64, bytes: usize) {
        let Some(backfill) = &mut self.backfill else { return };
        backfill.size.scanned_keys += keys;
        backfill.size.scanned_bytes += bytes as u64;
        if cursor == 0 { backfill.is_scanned = true } else { backfill.cursor = cursor }
    }

    /// Ends a slice. After the scan, it restores saved graphs while `has_time`, and then completes the backfill.
    pub(crate) fn end_backfill_slice(&mut self, has_time: &dyn Fn() -> bool, retired: &mut Vec<Index>) {
        let completed = self.backfill.take_if(|backfill| {
            backfill.is_scanned && !self.index.has_pending_vectors() && self.index.restore_graphs(has_time)
        });
        retired.extend(completed.and_then(|backfill| backfill.previous));
        if self.index.take_discarded_graphs() {
            let name = self.name[..self.name.len().min(SHOWN_NAME_BYTES_MAX)].escape_ascii();
            log_lines::add(&format!(
                "a saved vector graph of the search index '{name}' is incomplete, damaged or outdated; \
                 it is rebuilt from the keys"
            ));
        }
    }

    /// Returns the memory of the complete index, if it is known.
    pub(super) fn complete_bytes(&self) -> Option<u64> {
        self.backfill
            .as_ref()
            .map_or(Some(self.index.memory_bytes() as u64), |backfill| backfill.size.saved_bytes)
    }

    pub(super) fn set_saved_bytes(&mut self, bytes: u64) {
        if let Some(backfill) = &mut self.backfill {
            backfill.size.saved_bytes = Some(bytes);
        }
    }

    /// Returns the memory to reserve if the index is being built from `key_count` keys, and otherwise 0.
    pub(crate) fn reserve_bytes(&self, key_count: u64) -> u64 {
        self.backfill.as_ref().map_or(0, |backfill| {
            let bytes = self.index.memory_bytes();
            // An altered index is at least as large as its previous version.
            let previous_bytes = backfill.previous.as_ref().map_or(0, Index::memory_bytes);
            backfill.size.remaining_bytes(bytes, key_count).max(previous_bytes.saturating_sub(bytes) as u64)
        })
    }
}

impl Backfill {
    fn new(cause: BackfillCause, previous: Option<Index>) -> Box<Self> {
        Box::new(Self {
            cause,
            cursor: 0,
            is_scanned: false,
            size: SizeEstimate::default(),
            started_us: None,
            slices: 0,
            previous,
        })
    }
}
