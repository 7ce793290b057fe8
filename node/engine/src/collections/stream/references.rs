//! Deleting and trimming entries that consumer groups still reference (`KEEPREF`, `DELREF`, `ACKED`).

use super::trim::{Bound, Trim, Trimmed};
use super::{Stream, StreamId};

/// How deletion treats the references that consumer groups hold to an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum References {
    /// `KEEPREF`: leave the entry's ID in the PELs.
    #[default]
    Keep,
    /// `DELREF`: also remove the entry from all PELs.
    Delete,
    /// `ACKED`: only delete entries that every group has read and acknowledged.
    Respect,
}

/// The effects of trimming on the log and the consumer groups.
#[derive(Debug, Default)]
pub struct StreamTrimmed {
    pub trimmed: Trimmed,
    /// The removed PEL entries, as ordered pairs of group name and ID.
    pub acknowledged: Vec<(Vec<u8>, StreamId)>,
    /// Entries that were deleted individually because they follow an entry that a group still needs.
    pub deleted: Vec<StreamId>,
}

impl Stream {
    /// Returns true if any group has not yet read or acknowledged the entry.
    pub fn is_needed(&self, id: StreamId) -> bool {
        self.groups.iter().any(|(_, group)| group.needs(id))
    }

    /// Removes the entry from all PELs. Calls `note` with the name of each group in which it was pending.
    pub fn forget(&mut self, id: StreamId, mut note: impl FnMut(&[u8])) {
        for (name, group) in self.groups.iter_mut() {
            if group.acknowledge(id) {
                note(name);
            }
        }
    }

    /// Trims the oldest entries, as far as `references` allows.
    ///
    /// As in Redis, approximate trimming becomes exact with `DELREF` and `ACKED`, because group references
    /// prevent the removal of entire blocks.
    pub fn trim(&mut self, asked: &Trim, references: References) -> StreamTrimmed {
        let mut done = StreamTrimmed::default();
        if references == References::Keep {
            done.trimmed = self.log.trim(asked);
            return done;
        }
        let mut kept = self.log.first_kept(asked);
        if references == References::Delete {
            done.acknowledged = self.forget_before(kept);
        } else if let Some(needed) = self.first_needed(kept) {
            done.deleted = self.unneeded_behind(needed, asked);
            kept = Some(needed);
        }
        let bound = kept.map_or(Bound::Length(0), Bound::Id);
        done.trimmed = self.log.trim(&Trim { bound, approximate: false, limit: None });
        // As in Redis, trimming does not advance `max_deleted_id`. All groups have already read past these
        // entries.
        let max_deleted_id = self.log.max_deleted_id;
        for id in &done.deleted {
            self.log.delete(*id);
        }
        self.log.max_deleted_id = max_deleted_id;
        done
    }

    /// Removes the live entries before `kept` from all PELs, or all live entries if `kept` is `None`.
    fn forget_before(&mut self, kept: Option<StreamId>) -> Vec<(Vec<u8>, StreamId)> {
        let log = &self.log;
        let mut forgotten = Vec::new();
        for (name, group) in self.groups.iter_mut() {
            let pending = group.pending_range(..).map(|(id, _)| id);
            let before = pending.take_while(|id| kept.is_none_or(|kept| *id < kept));
            // Skip entries that were deleted earlier, because this trim does not remove them.
            let gone: Vec<StreamId> = before.filter(|id| log.contains(*id)).collect();
            for id in gone {
                group.acknowledge(id);
                forgotten.push((name.to_vec(), id));
            }
        }
        forgotten
    }

    /// Returns the first entry that a group still needs, if it is before `kept`.
    fn first_needed(&self, kept: Option<StreamId>) -> Option<StreamId> {
        let of_groups = self.groups.iter().flat_map(|(_, group)| {
            let pending = group.pending_range(..).map(|(id, _)| id).find(|id| self.log.contains(*id));
            let unread = group.last_id.next().and_then(|next| self.log.range(next, StreamId::MAX).next());
            pending.into_iter().chain(unread.map(|entry| entry.id))
        });
        of_groups.min().filter(|first| kept.is_none_or(|kept| *first < kept))
    }

    /// Returns the entries after `first` that are within the trim threshold and that no group needs. Proceeds
    /// block by block, as Redis does.
    fn unneeded_behind(&self, first: StreamId, asked: &Trim) -> Vec<StreamId> {
        // Every group has read up to this ID.
        let read = self.groups.iter().map(|(_, group)| group.last_id).min().unwrap_or(StreamId::MAX);
        let (mut removed, mut unneeded) = (0, Vec::new());
        for (own_id, block) in &self.log.blocks {
            let within_limit = asked.limit.is_none_or(|limit| removed + block.live() <= limit);
            if *own_id > read || !within_limit {
                break;
            }
            let last_id = block.last_id(*own_id);
            let goes_whole = match asked.bound {
                Bound::Length(length) => self.log.len() - removed >= length.saturating_add(block.live()),
                Bound::Id(id) => last_id < id,
            };
            if last_id < first {
                removed += block.live();
                continue;
            }
            for entry in self.log.range(*own_id, last_id) {
                let is_kept = match asked.bound {
                    Bound::Length(length) => self.log.len() - removed <= length,
                    Bound::Id(id) => entry.id >= id,
                };
                if !goes_whole && is_kept {
                    return unneeded;
                }
                if !self.is_needed(entry.id) {
                    removed += 1;
                    if entry.id > first {
                        unneeded.push(entry.id);
                    }
                }
            }
            if !goes_whole {
                break;
            }
        }
        unneeded
    }
}
