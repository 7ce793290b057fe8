//! Checkpoints, with which a script's client finds out when no crash or failover can undo the data that it has read.
//!
//! The client polls, because a deferred reply would make the other users of a shared connection wait for the disk.

use crate::server::Server;

impl Server {
    /// Returns `None` once the stream up to `checkpoint` is on every in-sync replica, and fsynced if there is an AOF.
    /// Otherwise returns the checkpoint to pass next time. If `checkpoint` is not a position in this node's
    /// replication history, a new one is set at the end of the stream.
    pub fn poll_checkpoint(&mut self, checkpoint: &[u8]) -> Option<String> {
        let (id, end) = (&self.replication.history.id, self.stream.log.end());
        let known = str::from_utf8(checkpoint)
            .ok()
            .and_then(|text| text.strip_prefix(id.as_str())?.strip_prefix(':'));
        let offset = known.and_then(|text| text.parse().ok()).map_or(end, |offset: u64| offset.min(end));
        let aof = &mut self.persistence.aof;
        let is_on_disk = !aof.is_enabled() || aof.loadable_offset().is_some_and(|synced| synced >= offset);
        let is_replicated = self.replication.is_on_all_in_sync_replicas(&self.clients, offset);
        if is_on_disk && is_replicated {
            let progress = &mut self.replication.progress;
            progress.checkpoint_offset = progress.checkpoint_offset.max(offset);
            self.publish_up_to_date_offset(self.persistence.aof.durable_offset());
            return None;
        }
        let next = format!("{id}:{offset}");
        if known.is_none() && !self.replication.is_replica() {
            aof.request_fsync(&self.stream.log);
            self.replication.acknowledgement_wanted |= !is_replicated;
        }
        Some(next)
    }
}
