//! Write-behind journals that come from a snapshot of unknown age.
//!
//! Their entries may have reached the database since, followed by newer changes of the same rows. A consumer group
//! marks the last such entry, and the client sets the marked entries aside (`client/patterns/writing/recovery.py`).

use super::journal_state::OutdatedJournal;
use super::space::Keyspace;
use crate::collections::stream::{Group, StreamId};
use crate::collections::{Object, ObjectMut};
use crate::evict::is_coordination_key;

impl Keyspace {
    /// Adds a stream that has just been loaded to [`Keyspace::outdated_journals`], if it is a journal with entries.
    pub(crate) fn record_loaded_stream(&mut self, db: usize, key: &[u8]) {
        let entry = self.find_unexpired(db, &self.hash_key(key), i64::MIN);
        let last_id =
            match entry.filter(|entry| is_coordination_key(*entry, 0)).and_then(|entry| entry.object()) {
                Some(Object::Stream(stream))
                    if stream.log.range(StreamId::MIN, StreamId::MAX).next().is_some() =>
                {
                    stream.log.last_id
                }
                _ => return,
            };
        if let Some(journals) = &mut self.outdated_journals {
            journals.push(OutdatedJournal { db, key: key.into(), last_id });
        }
    }

    /// Marks a journal's outdated entries. Returns the subcommand of XGROUP with the same effect, or `None` if the
    /// journal no longer exists.
    pub fn mark_outdated_journal(&mut self, journal: &OutdatedJournal) -> Option<&'static str> {
        let key = self.hash_key(&journal.key);
        self.write_to_snapshot_now(journal.db, &key);
        let ObjectMut { object: Object::Stream(stream), .. } = self.object_mut(journal.db, &key)? else {
            return None;
        };
        if let Some(group) = stream.groups.get_mut(OutdatedJournal::GROUP) {
            group.last_id = journal.last_id;
            return Some("SETID");
        }
        stream.groups.add(OutdatedJournal::GROUP, Group::new(journal.last_id, None));
        Some("CREATE")
    }
}
