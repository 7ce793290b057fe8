//! Tracks which version of the shard's cluster map entry a node's data belongs to, including while it catches
//! up.

/// The newest version of the shard's entry in which this data was the primary's. 0 if unknown or on a
/// standalone node.
///
/// After a partial resync with a new primary, a replica gets that primary's version only on reaching the
/// offset at which that primary took over. Until then, other replicas may have more data of the previous
/// version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataVersion {
    version: u64,
    /// The stream offset from which `version` applies. `previous` applies below it.
    since: u64,
    previous: u64,
}

impl DataVersion {
    /// Creates a version that applies at every offset.
    pub fn new(version: u64) -> Self {
        Self { version, since: 0, previous: 0 }
    }

    /// Returns the version of data that includes the stream up to `end`.
    pub fn version_at(&self, end: u64) -> u64 {
        if end >= self.since { self.version } else { self.previous }
    }

    /// Returns whether the data has yet to reach the offset at which `version` applies.
    pub(crate) fn is_pending(&self) -> bool {
        self.since > 0
    }

    /// Records that the data, now at `end`, follows a primary with `version` that took over at offset
    /// `since`.
    pub(crate) fn adopt_primary_version(&mut self, version: u64, since: u64, end: u64) {
        let previous = self.version_at(end);
        *self = if end >= since { Self::new(version) } else { Self { version, since, previous } };
    }

    /// Updates the version when the entry changes but the primary stays the same.
    pub fn update(&mut self, version: u64) {
        self.version = version;
    }

    /// Records that the data has advanced to `end`. Returns whether it has just reached the pending version.
    pub fn advance(&mut self, end: u64) -> bool {
        let has_reached = self.is_pending() && end >= self.since;
        if has_reached {
            *self = Self::new(self.version);
        }
        has_reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lagging_replica_keeps_its_previous_data_version() {
        let mut version = DataVersion::new(4);
        version.adopt_primary_version(5, 1_000, 700);
        assert_eq!((version.version_at(700), version.version_at(999), version.version_at(1_000)), (4, 4, 5));
        version.update(6);
        assert_eq!((version.version_at(999), version.version_at(1_000)), (4, 6));
        // The primary fails, and another one takes over at a later offset.
        version.adopt_primary_version(7, 1_200, 800);
        assert_eq!((version.version_at(1_100), version.version_at(1_200)), (4, 7));
        assert!(!version.advance(1_199) && version.advance(1_200) && !version.advance(1_201));
        assert_eq!(version, DataVersion::new(7));
    }

    #[test]
    fn caught_up_replica_gets_the_new_data_version_immediately() {
        let mut version = DataVersion::new(4);
        version.adopt_primary_version(5, 1_000, 1_000);
        assert_eq!(version, DataVersion::new(5));
    }
}
