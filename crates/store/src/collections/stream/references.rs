//! Deleting and trimming entries that consumer groups still reference (`KEEPREF`, `DELREF`, `ACKED`).

use super::trim::{TrimRequest, TrimResult, TrimThreshold};
use super::{Stream, StreamId};

/// How deletion treats the references that consumer groups hold to an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReferencePolicy {
    /// `KEEPREF`: leave the entry's ID in the PELs.
    #[default]
    KeepRef,
    /// `DELREF`: also remove the entry from all PELs.
    DelRef,
    /// `ACKED`: only delete entries that every group has read and acknowledged.
    Acked,
}

/// The effects of trimming on the log and the consumer groups.
#[derive(Debug, Default)]
pub struct StreamTrimResult {
    pub trimmed: TrimResult,
    /// The removed PEL entries, as ordered pairs of group name and ID.
    pub acknowledged: Vec<(Vec<u8>, StreamId)>,
    /// Entries that were deleted individually because they follow an entry that a group still needs.
    pub deleted: Vec<StreamId>,
}

impl Stream {
    /// Returns true if any group has not yet read or acknowledged the entry.
    pub fn is_needed(&self, id: StreamId) -> bool {
        self.groups.iter().any(|(_, group)| group.needs_entry(id))
    }

    /// Removes the entry from all PELs. Calls `on_removed` with the name of each group in which it was
    /// pending.
    pub fn remove_references(&mut self, id: StreamId, mut on_removed: impl FnMut(&[u8])) {
        for (name, group) in self.groups.iter_mut() {
            if group.acknowledge(id) {
                on_removed(name);
            }
        }
    }

    /// Trims the oldest entries, as far as `references` allows.
    ///
    /// As in Redis, approximate trimming becomes exact with `DELREF` and `ACKED`, because group references
    /// prevent the removal of entire blocks.
    pub fn trim(&mut self, request: &TrimRequest, references: ReferencePolicy) -> StreamTrimResult {
        let mut result = StreamTrimResult::default();
        if references == ReferencePolicy::KeepRef {
            result.trimmed = self.log.trim(request);
            return result;
        }
        let mut first_retained = self.log.first_retained(request);
        if references == ReferencePolicy::DelRef {
            result.acknowledged = self.remove_references_before(first_retained);
        } else if let Some(needed) = self.first_needed(first_retained) {
            result.deleted = self.unneeded_after(needed, request);
            first_retained = Some(needed);
        }
        let bound = first_retained.map_or(TrimThreshold::MaxLen(0), TrimThreshold::MinId);
        result.trimmed = self.log.trim(&TrimRequest { bound, approximate: false, limit: None });
        // As in Redis, trimming does not advance `max_deleted_id`. All groups have already read past these
        // entries.
        let max_deleted_id = self.log.max_deleted_id;
        for id in &result.deleted {
            self.log.delete(*id);
        }
        self.log.max_deleted_id = max_deleted_id;
        result
    }

    /// Removes the live entries before `first_retained` from all PELs. If `first_retained` is `None`, removes
    /// all live entries from the PELs.
    fn remove_references_before(&mut self, first_retained: Option<StreamId>) -> Vec<(Vec<u8>, StreamId)> {
        let log = &self.log;
        let mut removed_references = Vec::new();
        for (name, group) in self.groups.iter_mut() {
            let pending = group.pending_range(..).map(|(id, _)| id);
            let before =
                pending.take_while(|id| first_retained.is_none_or(|first_retained| *id < first_retained));
            // Skip entries that were deleted earlier, because this trim does not remove them.
            let trimmed_ids: Vec<StreamId> = before.filter(|id| log.contains(*id)).collect();
            for id in trimmed_ids {
                group.acknowledge(id);
                removed_references.push((name.to_vec(), id));
            }
        }
        removed_references
    }

    /// Returns the first entry that a group still needs, if it is before `first_retained`.
    fn first_needed(&self, first_retained: Option<StreamId>) -> Option<StreamId> {
        let candidates = self.groups.iter().flat_map(|(_, group)| {
            let pending = group.pending_range(..).map(|(id, _)| id).find(|id| self.log.contains(*id));
            let unread = group.last_id.next().and_then(|next| self.log.range(next, StreamId::MAX).next());
            pending.into_iter().chain(unread.map(|entry| entry.id))
        });
        candidates.min().filter(|first| first_retained.is_none_or(|first_retained| *first < first_retained))
    }

    /// Returns the entries after `first` that are within the trim threshold and that no group needs. Proceeds
    /// block by block, as Redis does.
    fn unneeded_after(&self, first: StreamId, request: &TrimRequest) -> Vec<StreamId> {
        // Every group has read up to this ID.
        let read_by_all = self.groups.iter().map(|(_, group)| group.last_id).min().unwrap_or(StreamId::MAX);
        let (mut removed, mut unneeded) = (0, Vec::new());
        for (master_id, block) in &self.log.blocks {
            let within_limit = request.limit.is_none_or(|limit| removed + block.live() <= limit);
            if *master_id > read_by_all || !within_limit {
                break;
            }
            let last_id = block.last_id(*master_id);
            let covers_block = match request.bound {
                TrimThreshold::MaxLen(length) => {
                    self.log.len() - removed >= length.saturating_add(block.live())
                }
                TrimThreshold::MinId(id) => last_id < id,
            };
            if last_id < first {
                removed += block.live();
                continue;
            }
            for entry in self.log.range(*master_id, last_id) {
                let is_retained = match request.bound {
                    TrimThreshold::MaxLen(length) => self.log.len() - removed <= length,
                    TrimThreshold::MinId(id) => entry.id >= id,
                };
                if !covers_block && is_retained {
                    return unneeded;
                }
                if !self.is_needed(entry.id) {
                    removed += 1;
                    if entry.id > first {
                        unneeded.push(entry.id);
                    }
                }
            }
            if !covers_block {
                break;
            }
        }
        unneeded
    }
}
