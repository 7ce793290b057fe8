//! The keyspace's record of the outdated write-behind journals that it has loaded.

use crate::collections::stream::StreamId;

/// A journal with entries, as it was loaded.
#[derive(Debug)]
pub struct OutdatedJournal {
    pub db: usize,
    pub key: Box<[u8]>,
    pub last_id: StreamId,
}

impl OutdatedJournal {
    /// The name of the consumer group whose last delivered ID is the last outdated entry.
    pub const GROUP: &[u8] = b"pycluster-recovered";
}
