//! A map that finds the entries whose names are prefixes of a key.

use std::collections::{BTreeMap, HashMap};

/// A map from key prefixes to values. A key needs one lookup per distinct length of the prefixes, regardless of
/// their number.
#[derive(Debug, Default)]
pub struct PrefixMap<V> {
    values: HashMap<Box<[u8]>, V>,
    /// The number of prefixes of each length.
    lengths: BTreeMap<usize, usize>,
}

impl<V: Default> PrefixMap<V> {
    pub fn len(&self) -> usize {
        self.values.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub fn get_mut(&mut self, prefix: &[u8]) -> Option<&mut V> {
        self.values.get_mut(prefix)
    }

    pub fn get_or_insert_default(&mut self, prefix: &[u8]) -> &mut V {
        self.values.entry(prefix.into()).or_insert_with(|| {
            *self.lengths.entry(prefix.len()).or_default() += 1;
            V::default()
        })
    }

    pub fn remove(&mut self, prefix: &[u8]) {
        if self.values.remove(prefix).is_some()
            && let Some(count) = self.lengths.get_mut(&prefix.len())
        {
            *count -= 1;
            if *count == 0 {
                self.lengths.remove(&prefix.len());
            }
        }
    }

    /// Returns the values of the prefixes of `key`, shortest prefix first.
    pub fn matches<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a V> {
        prefixes_of(key, &self.lengths).filter_map(|prefix| self.values.get(prefix))
    }

    /// Calls `visit` with each prefix of `key` that is in the map, and with its value.
    pub fn for_each_match(&mut self, key: &[u8], mut visit: impl FnMut(&[u8], &mut V)) {
        for prefix in prefixes_of(key, &self.lengths) {
            if let Some(value) = self.values.get_mut(prefix) {
                visit(prefix, value);
            }
        }
    }
}

fn prefixes_of<'a>(key: &'a [u8], lengths: &'a BTreeMap<usize, usize>) -> impl Iterator<Item = &'a [u8]> {
    lengths.keys().map_while(|length| key.get(..*length))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn matches_equal_a_scan_of_all_prefixes(
            changes in vec((any::<bool>(), vec(0..2u8, 0..4)), 0..40),
            key in vec(0..2u8, 0..5),
        ) {
            let (mut map, mut model) = (PrefixMap::<Vec<u8>>::default(), BTreeSet::new());
            for (is_insertion, prefix) in changes {
                if is_insertion {
                    map.get_or_insert_default(&prefix).clone_from(&prefix);
                    model.insert(prefix);
                } else {
                    map.remove(&prefix);
                    model.remove(&prefix);
                }
            }
            let expected: Vec<_> = model.iter().filter(|prefix| key.starts_with(prefix)).collect();
            prop_assert_eq!(map.matches(&key).collect::<Vec<_>>(), expected);
        }
    }
}
