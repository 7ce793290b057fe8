//! The set of logical databases. It can be as large as Redis allows, because databases that were never
//! written to use no memory.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use super::database::Database;

/// Number of databases that are preallocated and indexed directly by number.
const PREALLOCATED_MAX: usize = 16;

/// All databases of a keyspace, indexed by number.
pub struct Databases {
    /// The preallocated databases, followed by the others in order of first use.
    all: Vec<Database>,
    preallocated: usize,
    /// Maps the number of each lazily created database to its index in `all`.
    indexes: BTreeMap<usize, usize>,
    /// The configured number of databases.
    count: usize,
    /// An empty placeholder for reads from databases that were never used.
    placeholder: Database,
}

impl Databases {
    /// Creates `count` empty databases.
    pub fn new(count: usize) -> Self {
        let preallocated = count.min(PREALLOCATED_MAX);
        let all = (0..preallocated).map(Database::new).collect();
        Self { all, preallocated, indexes: BTreeMap::new(), count, placeholder: Database::new(count) }
    }

    /// Returns an empty set with the same count and the same databases allocated.
    pub fn empty_like(&self) -> Self {
        let mut empty = Self::new(self.count);
        for number in self.indexes.keys() {
            empty.index_or_create(*number);
        }
        empty
    }

    /// Returns the configured number of databases.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Returns the numbers of the allocated databases in ascending order. Only these can contain keys.
    pub(crate) fn allocated_numbers(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.preallocated).chain(self.indexes.keys().copied())
    }

    /// Returns the next allocated database after `number`, wrapping around to 0.
    pub(crate) fn next_allocated_number(&self, number: usize) -> usize {
        let next = number + 1;
        if next < self.preallocated {
            return next;
        }
        self.indexes.range(next..).next().map_or(0, |(number, _)| *number)
    }

    /// Returns the number of keys in all databases, including hidden keys.
    pub(super) fn stored_len(&self) -> u64 {
        self.iter().map(|database| database.len() + database.hidden_len()).sum()
    }

    /// Iterates over the allocated databases in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Database> {
        self.all.iter()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Database> {
        self.all.iter_mut()
    }

    /// Swaps two databases.
    pub fn swap(&mut self, a: usize, b: usize) {
        let (a, b) = (self.index_or_create(a), self.index_or_create(b));
        self.all.swap(a, b);
    }

    #[inline]
    fn index_of(&self, number: usize) -> Option<usize> {
        if number < self.preallocated { Some(number) } else { self.indexes.get(&number).copied() }
    }

    #[inline]
    fn index_or_create(&mut self, number: usize) -> usize {
        self.index_of(number).unwrap_or_else(|| self.create(number))
    }

    #[cold]
    fn create(&mut self, number: usize) -> usize {
        assert!(number < self.count, "database {number} is out of range (count: {})", self.count);
        let mut database = Database::new(number);
        database.set_hidden_slots(self.all[0].hidden_slots());
        self.all.push(database);
        self.indexes.insert(number, self.all.len() - 1);
        self.all.len() - 1
    }
}

impl Index<usize> for Databases {
    type Output = Database;

    #[inline]
    fn index(&self, number: usize) -> &Database {
        self.index_of(number).map_or(&self.placeholder, |position| &self.all[position])
    }
}

impl IndexMut<usize> for Databases {
    #[inline]
    fn index_mut(&mut self, number: usize) -> &mut Database {
        let position = self.index_or_create(number);
        &mut self.all[position]
    }
}

/// Describes the database limit and how to raise it, for errors about an out-of-range database.
pub fn describe_database_limit(count: usize) -> String {
    let limit = match count {
        1 => "only one database is configured".to_owned(),
        _ => format!("only {count} databases are configured"),
    };
    format!("{limit} (see the databases setting, or cluster-databases in cluster mode)")
}

#[cfg(test)]
mod tests {
    use pycluster_resp::slot::SlotIndex;

    use super::*;

    #[test]
    fn databases_are_allocated_on_first_write() {
        let mut databases = Databases::new(i32::MAX as usize);
        let first: Vec<usize> = (0..PREALLOCATED_MAX).collect();
        assert!(databases[2_000_000].is_empty());
        assert_eq!(databases.allocated_numbers().collect::<Vec<_>>(), first);
        assert_eq!(databases.next_allocated_number(15), 0);
        for number in [65_535, 300] {
            assert!(!databases.index_mut(number).is_hidden(SlotIndex::new(0).unwrap()));
        }
        databases.swap(0, 40);
        assert_eq!(
            databases.allocated_numbers().collect::<Vec<_>>(),
            [&first[..], &[40, 300, 65_535]].concat()
        );
        assert_eq!(
            [14, 15, 40, 100, 65_535].map(|number| databases.next_allocated_number(number)),
            [15, 40, 300, 300, 0]
        );
        assert_eq!(databases.empty_like().allocated_numbers().count(), 19);
    }

    #[test]
    fn count_of_one_allocates_a_single_database() {
        let databases = Databases::new(1);
        assert_eq!(
            (databases.count(), databases.allocated_numbers().count(), databases.next_allocated_number(0)),
            (1, 1, 0)
        );
    }
}
