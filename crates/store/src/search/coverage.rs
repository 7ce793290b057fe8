//! Finds the indexes that cover a key, without visiting the other indexes.

use std::collections::BTreeSet;

use super::LiveIndex;
use crate::prefix_map::PrefixMap;

/// The names of the indexes for each key prefix.
#[derive(Default)]
pub(super) struct Coverage(PrefixMap<BTreeSet<Vec<u8>>>);

impl Coverage {
    pub(super) fn add(&mut self, live: &LiveIndex) {
        let mut prefixes: Vec<&Vec<u8>> = live.definition().prefixes.iter().collect();
        prefixes.sort_unstable();
        // A key that matched two prefixes of one index would be indexed twice.
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        for prefix in prefixes {
            self.0.get_or_insert_default(prefix).insert(live.name.clone());
        }
    }

    pub(super) fn remove(&mut self, live: &LiveIndex) {
        for prefix in &live.definition().prefixes {
            if self.0.get_mut(prefix).is_some_and(|names| names.remove(&live.name) && names.is_empty()) {
                self.0.remove(prefix);
            }
        }
    }

    /// Returns the name of each index that covers `key`, once.
    pub(super) fn index_names<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Vec<u8>> {
        self.0.matches(key).flatten()
    }
}
