//! The synonym groups of an index. A query expands its words, so a change needs no reindexing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::lowercase;
use crate::{Error, Reply, Result};

/// The most words in all groups together. Every change of the catalog encodes them again.
const MEMBERS_MAX: usize = 65_536;

type Sets = BTreeMap<Arc<[u8]>, BTreeSet<Arc<[u8]>>>;

#[derive(Clone, Debug, Default)]
pub struct Synonyms {
    words_by_group: Sets,
    groups_by_word: Sets,
    member_count: usize,
}

impl Synonyms {
    /// Returns the reply of `FT.SYNDUMP`: the groups of each word.
    pub fn to_reply(&self) -> Reply {
        let entries = self.groups_by_word.iter();
        let entries = entries.map(|(word, groups)| {
            (Reply::bulk(word), Reply::Array(groups.iter().map(Reply::bulk).collect()))
        });
        Reply::Map(entries.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.member_count == 0
    }

    /// Adds words to a group, which is created if necessary.
    pub(crate) fn add(&mut self, group: &[u8], words: &[&[u8]]) -> Result<()> {
        let group: Arc<[u8]> = group.into();
        for word in words {
            // Only the terms for stems contain control characters.
            if word.is_empty() || word.iter().any(u8::is_ascii_control) {
                return Err(Error::invalid("A synonym must not be empty or contain control characters"));
            }
            let word: Arc<[u8]> = Arc::from(&*lowercase(word));
            self.groups_by_word.entry(Arc::clone(&word)).or_default().insert(Arc::clone(&group));
            let is_new = self.words_by_group.entry(Arc::clone(&group)).or_default().insert(word);
            self.member_count += usize::from(is_new);
            if self.member_count > MEMBERS_MAX {
                return Err(Error::invalid(format!("An index can have at most {MEMBERS_MAX} synonyms")));
            }
        }
        Ok(())
    }

    /// Returns each group's ID, followed by its words.
    pub(crate) fn groups(&self) -> impl Iterator<Item = Vec<Vec<u8>>> {
        let groups = self.words_by_group.iter();
        groups.map(|(group, words)| std::iter::once(group).chain(words).map(|text| text.to_vec()).collect())
    }

    /// Returns the words of all groups that contain `word`, which must be in lower case.
    pub(crate) fn of(&self, word: &[u8]) -> BTreeSet<&[u8]> {
        let groups = self.groups_by_word.get(word).into_iter().flatten();
        groups.filter_map(|group| self.words_by_group.get(group)).flatten().map(|word| &**word).collect()
    }
}
