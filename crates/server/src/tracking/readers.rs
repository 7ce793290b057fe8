//! The set of clients that have read a key. It is efficient both for a few clients and for thousands.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry;

use crate::clients::TrackingId;

/// Larger sets use a hash table instead of a vector.
const SMALL_SET_LEN_MAX: usize = 32;

/// A set of tracking ids.
#[derive(Debug, Default)]
pub struct Readers {
    few: Vec<TrackingId>,
    many: Option<Box<HashTable<TrackingId>>>,
}

impl Readers {
    /// Returns the number of ids.
    pub fn count(&self) -> usize {
        self.many.as_ref().map_or(self.few.len(), |many| many.len())
    }

    /// Adds an id, and returns false if it was already present. Before the set grows, ids for which
    /// `is_alive` is false are removed; otherwise a key that is never written would accumulate the id of
    /// every past client.
    #[inline]
    pub fn insert(&mut self, id: TrackingId, is_alive: impl Fn(TrackingId) -> bool) -> bool {
        match &mut self.many {
            Some(many) => {
                if many.len() == many.capacity() && many.find(hash(id), |other| *other == id).is_none() {
                    many.retain(|id| is_alive(*id));
                }
                match many.entry(hash(id), |other| *other == id, |id| hash(*id)) {
                    Entry::Occupied(_) => false,
                    Entry::Vacant(entry) => {
                        entry.insert(id);
                        true
                    }
                }
            }
            None if self.few.contains(&id) => false,
            None => {
                if self.few.len() == SMALL_SET_LEN_MAX {
                    self.few.retain(|id| is_alive(*id));
                }
                self.few.push(id);
                if self.few.len() > SMALL_SET_LEN_MAX {
                    let mut many = HashTable::with_capacity(2 * SMALL_SET_LEN_MAX);
                    for id in std::mem::take(&mut self.few) {
                        many.insert_unique(hash(id), id, |id| hash(*id));
                    }
                    self.many = Some(Box::new(many));
                }
                true
            }
        }
    }

    /// Iterates over the ids, in insertion order while the set is small.
    pub fn iter(&self) -> impl Iterator<Item = TrackingId> {
        self.few.iter().chain(self.many.iter().flat_map(|many| many.iter())).copied()
    }
}

/// Ids are sequential, so a multiplicative hash spreads them well.
fn hash(id: TrackingId) -> u64 {
    u64::from(id).wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tracking_clients_are_deduplicated_and_pruned_after_disconnect() {
        let mut readers = Readers::default();
        for id in 0..1_000 {
            assert!(readers.insert(id, |_| true));
            assert!(!readers.insert(id / 2, |_| true));
        }
        let mut all: Vec<_> = readers.iter().collect();
        all.sort_unstable();
        assert!(all.into_iter().eq(0..1_000));
        // A million short-lived clients must not make the set grow.
        for id in 1_000..1_001_000 {
            readers.insert(id, |other| other + 10 > id);
        }
        assert!(readers.count() < 2_000, "{}", readers.count());
    }
}
