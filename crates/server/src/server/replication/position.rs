//! The replication position of this node's data, by which `cluster/replication_position.py` orders the
//! replicas of a shard.
//!
//! A primary keeps no stream while there is no reader, so its offset would not advance. It then counts
//! keyspace changes instead of bytes, so that newer data still has a higher position.
//!
//! Version 0 means unknown, as in files of other servers. A standalone node increments the version at each
//! start.

use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::write::ReplicationInfo;

use crate::clients::Session;
use crate::replication::Log;
use crate::server::{Core, Server};

impl Server {
    /// Returns the replication position to store in a snapshot or the AOF.
    pub fn replication_info(&self, keyspace: &Keyspace) -> ReplicationInfo {
        let replication = &self.replication;
        ReplicationInfo {
            // A primary needs this too, because it may restart as a replica. Any database will do if the stream
            // continues with SELECT.
            db: Some(self.stream_db().unwrap_or(0)),
            // A standalone node has no cluster map. It counts its starts as versions, so that its newest file
            // can be identified.
            version: replication.version.max(u64::from(!self.ownership.is_member)),
            shard: replication.data_shard.clone(),
            id: replication.history.id.clone(),
            offset: self.position_offset(keyspace) as i64,
            is_resumable: replication.has_backlog,
            is_exact: !replication.needs_full_sync,
        }
    }

    /// Returns the stream offset plus the number of changes that were made without a stream.
    pub(crate) fn position_offset(&self, keyspace: &Keyspace) -> u64 {
        let since = self.replication.streamless_since_changes;
        self.stream.log.end() + since.map_or(0, |since| keyspace.stats.dirty.saturating_sub(since))
    }

    /// Advances the stream offset past the changes that were made without a stream.
    pub fn skip_unreplicated_changes(&mut self, keyspace: &Keyspace) {
        let offset = self.position_offset(keyspace);
        if offset > self.stream.log.end() {
            self.stream.log = Log::starting_at(offset);
            self.replication.notified_offset = offset;
        }
        if let Some(since) = &mut self.replication.streamless_since_changes {
            *since = keyspace.stats.dirty;
        }
    }

    /// Switches between counting stream bytes and counting changes, depending on whether the stream is
    /// `wanted`.
    pub(crate) fn update_offset_counting(&mut self, keyspace: &Keyspace, wanted: bool) {
        let is_streamless = !wanted && !self.replication.is_replica();
        if is_streamless != self.replication.streamless_since_changes.is_some() {
            self.skip_unreplicated_changes(keyspace);
            self.replication.streamless_since_changes = is_streamless.then_some(keyspace.stats.dirty);
        }
    }

    /// Writes the replication position to the AOF after the replication id or data version has changed.
    pub fn on_position_changed(&mut self, keyspace: &mut Keyspace) {
        if self.persistence.aof.is_enabled() {
            self.dispatch_changes(keyspace);
            self.persistence.aof.flush_to_writer(&self.stream.log);
            self.persistence.aof.write_position_marker(self.replication_info(keyspace));
        }
    }
}

impl Core {
    /// Adopts the primary's replication id and version once the data has reached the primary's promotion.
    ///
    /// `link` is the primary's session. The caller must apply no later command first, because the AOF would
    /// record it under the previous id.
    pub fn adopt_primary_history(&mut self, link: &Session) {
        let Self { keyspace, server, .. } = self;
        let end = server.stream.log.end();
        let Some(upstream) = &mut server.replication.upstream else { return };
        let Some(promotion) = upstream.promotion.take_if(|promotion| end >= promotion.offset) else { return };
        let replication = &mut server.replication;
        let is_new_id =
            !promotion.replication_id.is_empty() && promotion.replication_id != replication.history.id;
        if is_new_id {
            replication.history.shift_replication_id(promotion.replication_id, end);
            replication.close_replicas(&mut server.clients);
        }
        let version = promotion.version.unwrap_or(replication.version);
        if is_new_id || version != replication.version {
            (replication.version, replication.upstream_db) = (version, link.db);
            server.on_position_changed(keyspace);
        }
    }

    /// Records that this node's data is the primary's data in this version of the shard's cluster map entry.
    pub fn set_data_version(&mut self, version: u64, shard: &str) {
        let replication = &mut self.server.replication;
        let previous = replication.version;
        match replication.upstream.as_mut().and_then(|upstream| upstream.promotion.as_mut()) {
            Some(promotion) => promotion.version = Some(version),
            None => replication.version = version,
        }
        if (previous, replication.data_shard.as_str()) != (replication.version, shard) {
            shard.clone_into(&mut replication.data_shard);
            self.server.on_position_changed(&mut self.keyspace);
        }
    }
}
