//! The search indexes over a node's keys. See docs/internals/search.md.
//!
//! The [`Catalog`] holds the definitions, and is saved and replicated with the keys. The indexes are derived
//! data: each node builds its own, and `keyspace/indexing.rs` keeps them up to date.

mod coverage;
mod documents;
mod live_index;
mod saved;
mod size_estimate;

pub use documents::VisibleDocuments;
pub(crate) use documents::with_document;
pub use live_index::{BackfillCause, LiveIndex};
pub use saved::SAVED_INDEX_AUX_FIELD;

use std::sync::Arc;

use pycluster_search::{Catalog, Cursors, Document, Index};
use pycluster_system::clock::monotonic_us;

use coverage::Coverage;

/// The only database that is indexed, as in Redis.
pub const INDEXED_DB: usize = 0;
/// The auxiliary RDB field that holds the encoded catalog.
pub const CATALOG_AUX_FIELD: &str = "pycluster-search";
/// The command that merges an encoded catalog into a node's.
pub const MERGE_CATALOG_COMMAND: &[u8] = b"FT._MERGECATALOG";

/// The catalog, the indexes and the open cursors.
#[derive(Default)]
pub struct Search {
    catalog: Catalog,
    /// One for each definition in the catalog, sorted by name.
    indexes: Vec<LiveIndex>,
    coverage: Coverage,
    /// Whether any index has a backfill. Like the next field, it spares each request a scan of all indexes.
    is_backfilling: bool,
    /// Whether any index may have vectors of removed documents.
    has_stale_vectors: bool,
    /// Dropped and replaced indexes, which are freed incrementally.
    retired: Vec<Index>,
    /// The indexes whose graphs the snapshot in progress has yet to write.
    unsaved_names: Vec<Vec<u8>>,
    pub cursors: Cursors,
    /// Whether a client may be waiting for a backfill, the removal of expired fields, or pending vectors.
    pub has_waiters: bool,
    /// Set during a command of a slot import, which then calls [`Self::insert_pending_vectors`].
    pub defers_vectors: bool,
}

impl Search {
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    #[inline]
    pub fn has_indexes(&self) -> bool {
        !self.indexes.is_empty()
    }

    pub fn indexes(&self) -> &[LiveIndex] {
        &self.indexes
    }

    /// Returns the index that has this name or alias.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn index(&self, name: &[u8]) -> pycluster_search::Result<&LiveIndex> {
        Ok(&self.indexes[self.position(name)?])
    }

    pub(crate) fn index_mut(&mut self, name: &[u8]) -> pycluster_search::Result<&mut LiveIndex> {
        let position = self.position(name)?;
        Ok(&mut self.indexes[position])
    }

    fn position(&self, name: &[u8]) -> pycluster_search::Result<usize> {
        let (name, _) = self.catalog.resolve(name)?;
        let position = self.indexes.binary_search_by(|index| index.name.as_slice().cmp(name));
        Ok(position.expect("every definition has an index"))
    }

    /// Returns whether an index has a prefix that matches the key.
    pub fn covers(&self, db: usize, key: &[u8]) -> bool {
        db == INDEXED_DB && self.coverage.index_names(key).next().is_some()
    }

    /// Updates all indexes with a key's current value, or with `None` if it has no indexable value.
    pub fn update(&mut self, key: &[u8], document: Option<Document<'_>>) {
        for name in self.coverage.index_names(key) {
            let position = self.indexes.binary_search_by(|live| live.name.cmp(name));
            let live = &mut self.indexes[position.expect("every covering index exists")];
            live.update(key, document, self.defers_vectors);
            self.has_stale_vectors |= live.index.has_stale_vectors();
        }
    }

    /// Records which background work remains, after indexes were changed other than by [`Self::update`].
    pub(crate) fn update_pending_work(&mut self) {
        self.is_backfilling = self.indexes.iter().any(LiveIndex::is_backfilling);
        self.has_stale_vectors = self.indexes.iter().any(|live| live.index.has_stale_vectors());
    }

    /// Inserts deferred vectors for about `limit_us`. Returns true if none remains in an index that answers
    /// queries.
    pub fn insert_pending_vectors(&mut self, limit_us: u64) -> bool {
        let mut deadline_us = None;
        for index in self.indexes.iter_mut().map(LiveIndex::most_complete_mut) {
            while index.insert_pending_vector() {
                let now_us = monotonic_us();
                if now_us > *deadline_us.get_or_insert(now_us + limit_us) {
                    return false;
                }
            }
        }
        true
    }

    /// Replaces the catalog, and creates and drops indexes accordingly.
    pub fn set_catalog(&mut self, catalog: Catalog, cause: BackfillCause) {
        let mut old = std::mem::take(&mut self.indexes).into_iter().peekable();
        for (name, definition) in catalog.indexes() {
            while let Some(dropped) = old.next_if(|index| index.name.as_slice() < name) {
                self.retire(dropped);
            }
            let live = match old.next_if(|index| index.name == name) {
                Some(index) if index.definition() == definition => {
                    self.indexes.push(index);
                    continue;
                }
                Some(index) => {
                    self.coverage.remove(&index);
                    index.redefine(Arc::clone(definition), cause, &mut self.retired)
                }
                None => LiveIndex::new(name, Arc::clone(definition), cause),
            };
            self.coverage.add(&live);
            self.indexes.push(live);
        }
        old.for_each(|dropped| self.retire(dropped));
        self.update_pending_work();
        self.cursors.retain_indexes(|name| catalog.resolve(name).is_ok());
        self.catalog = catalog;
    }

    fn retire(&mut self, live: LiveIndex) {
        self.coverage.remove(&live);
        live.retire(&mut self.retired);
    }

    /// Merges an encoded catalog into this one. If that changes it, returns the entries that were newer.
    ///
    /// # Errors
    /// Fails if `encoded` is invalid.
    pub fn merge_catalog(
        &mut self,
        encoded: &[u8],
        cause: BackfillCause,
    ) -> pycluster_search::Result<Option<Catalog>> {
        let (mut catalog, newer) = (self.catalog.clone(), self.catalog.decode_newer(encoded)?);
        let has_changed = catalog.merge(&newer);
        self.set_catalog(catalog, cause);
        Ok(has_changed.then_some(newer))
    }

    /// Drops all indexes if `db` is the indexed database.
    pub(crate) fn on_database_flushed(&mut self, db: usize) {
        if db == INDEXED_DB && !self.catalog.is_unused() {
            let mut catalog = self.catalog.clone();
            catalog.drop_all();
            self.set_catalog(catalog, BackfillCause::NewDefinition);
        }
    }

    /// Drops all indexes without leaving tombstones. Returns the previous catalog.
    pub(crate) fn take_catalog(&mut self) -> Catalog {
        std::mem::take(&mut self.indexes).into_iter().for_each(|index| self.retire(index));
        self.update_pending_work();
        std::mem::take(&mut self.catalog)
    }

    /// Builds all indexes again, because all keys have been replaced.
    pub(crate) fn rebuild(&mut self) {
        let catalog = self.take_catalog();
        self.set_catalog(catalog, BackfillCause::ReplacedKeys);
    }

    pub fn is_backfilling(&self) -> bool {
        self.is_backfilling
    }

    /// Returns the index whose backfill has had the least time, so that a large index does not delay a small
    /// one, and the list of retired indexes.
    pub(crate) fn next_to_backfill(&mut self) -> Option<(&mut LiveIndex, &mut Vec<Index>)> {
        let pending = self.indexes.iter_mut().filter(|index| index.is_backfilling());
        Some((pending.min_by_key(|index| index.backfill_slices())?, &mut self.retired))
    }

    /// Returns whether [`Self::free_step`] has work.
    #[inline]
    pub(crate) fn has_retired(&self) -> bool {
        !self.retired.is_empty() || self.has_stale_vectors
    }

    /// Frees up to `budget` documents of retired indexes, or else one vector of a removed document.
    pub fn free_step(&mut self, budget: usize) {
        if !self.retired.is_empty() {
            self.retired.pop_if(|index| index.free_step(budget));
        } else if let Some(live) = self.indexes.iter_mut().find(|live| live.index.has_stale_vectors()) {
            live.index.remove_stale_vector();
            if !live.index.has_stale_vectors() {
                self.update_pending_work();
            }
        } else {
            self.has_stale_vectors = false;
        }
    }
}
