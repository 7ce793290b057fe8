//! Marks the write-behind journals of an outdated snapshot, once that snapshot has become its shard's data.

use pycluster_store::keyspace::{Keyspace, OutdatedJournal};
use pycluster_system::log_lines;

use crate::server::Server;

impl Server {
    /// Marks the loaded journals and replicates the marks. Does nothing on a replica, whose data must stay equal to
    /// its primary's.
    pub(crate) fn mark_outdated_journals(&mut self, keyspace: &mut Keyspace) {
        if self.replication.is_replica() {
            return;
        }
        for journal in keyspace.outdated_journals.take().unwrap_or_default() {
            let Some(subcommand) = keyspace.mark_outdated_journal(&journal) else { continue };
            keyspace.stats.dirty += 1;
            if self.stream.is_enabled() {
                let id = journal.last_id.to_string();
                let args: [&[u8]; 5] =
                    [b"XGROUP", subcommand.as_bytes(), &journal.key, OutdatedJournal::GROUP, id.as_bytes()];
                self.stream.begin_command();
                self.stream.add(journal.db, args.into_iter());
                self.stream.end_command();
            }
            log_lines::add(&format!(
                "the journal {} comes from a snapshot that may be outdated; WriteBehind writes its entries only on request",
                journal.key.escape_ascii()
            ));
        }
    }
}
