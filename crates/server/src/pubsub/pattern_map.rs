//! A map of glob patterns, indexed by their literal prefix.

use std::collections::BTreeMap;
use std::sync::Arc;

use pycluster_resp::glob;

/// Only this much of a prefix is indexed, which limits the lookups for one channel.
const PREFIX_BYTES_MAX: usize = 128;

type Group<T> = BTreeMap<Arc<[u8]>, T>;

/// Patterns with a value each. A channel is compared only with the patterns whose literal prefix it starts with.
#[derive(Debug, Default)]
pub(crate) struct PatternMap<T> {
    /// The patterns by the length of their prefix, and then by the prefix. No inner map is empty.
    lengths: BTreeMap<usize, BTreeMap<Box<[u8]>, Group<T>>>,
}

impl<T> PatternMap<T> {
    /// Inserts a pattern, replacing any previous value.
    pub(crate) fn insert(&mut self, pattern: Arc<[u8]>, value: T) {
        let prefix: Box<[u8]> = prefix_of(&pattern).into();
        self.lengths.entry(prefix.len()).or_default().entry(prefix).or_default().insert(pattern, value);
    }

    pub(crate) fn contains(&self, pattern: &[u8]) -> bool {
        let prefix = prefix_of(pattern);
        let group = self.lengths.get(&prefix.len()).and_then(|groups| groups.get(prefix));
        group.is_some_and(|group| group.contains_key(pattern))
    }

    pub(crate) fn remove(&mut self, pattern: &[u8]) {
        let prefix = prefix_of(pattern);
        let Some(groups) = self.lengths.get_mut(&prefix.len()) else { return };
        let Some(group) = groups.get_mut(prefix) else { return };
        group.remove(pattern);
        if group.is_empty() {
            groups.remove(prefix);
        }
        if groups.is_empty() {
            self.lengths.remove(&prefix.len());
        }
    }

    /// Removes any one pattern. Returns false if there was none.
    pub(crate) fn pop(&mut self) -> bool {
        let first = self.lengths.values().flat_map(BTreeMap::values).flat_map(BTreeMap::keys).next().cloned();
        first.inspect(|pattern| self.remove(pattern)).is_some()
    }

    /// Retains the patterns whose value satisfies `keep`.
    pub(crate) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.lengths.retain(|_, groups| {
            groups.retain(|_, group| {
                group.retain(|_, value| keep(value));
                !group.is_empty()
            });
            !groups.is_empty()
        });
    }

    /// Iterates over the patterns that match `channel`.
    #[inline]
    pub(crate) fn matching(&self, channel: &[u8]) -> impl Iterator<Item = &Arc<[u8]>> {
        self.lengths
            .iter()
            .map_while(move |(length, groups)| Some(groups.get(channel.get(..*length)?)))
            .flatten()
            .flat_map(BTreeMap::keys)
            .filter(move |pattern| glob::matches(pattern, channel, false))
    }
}

fn prefix_of(pattern: &[u8]) -> &[u8] {
    let literal = pattern.iter().take(PREFIX_BYTES_MAX).take_while(|byte| !b"*?[\\".contains(byte));
    &pattern[..literal.count()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_finds_the_same_patterns_as_a_scan() {
        let long = "n".repeat(2 * PREFIX_BYTES_MAX);
        let mut patterns = vec!["", "*", "*s", "n*", "n?ws", "n[ae]*", "n\\*", "new", "news", "news*", &long];
        let mut map = PatternMap::default();
        patterns.iter().for_each(|pattern| map.insert(pattern.as_bytes().into(), ()));
        while !patterns.is_empty() {
            for channel in ["", "n", "n*", "new", "news", "newsroom", "yes", &long, &long[1..]] {
                let mut found: Vec<&[u8]> = map.matching(channel.as_bytes()).map(|it| &**it).collect();
                let mut expected: Vec<&[u8]> = patterns.iter().map(|it| it.as_bytes()).collect();
                expected.retain(|pattern| glob::matches(pattern, channel.as_bytes(), false));
                found.sort_unstable();
                expected.sort_unstable();
                assert_eq!(found, expected, "{channel}");
            }
            let removed = patterns.remove(0).as_bytes();
            assert!(map.contains(removed));
            map.remove(removed);
            assert!(!map.contains(removed));
        }
        assert!(map.lengths.is_empty() && !map.pop());
    }
}
