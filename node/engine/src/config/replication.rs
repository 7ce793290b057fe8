//! Settings of replication.

use super::Config;

const BACKLOG_BYTES_DEFAULT: u64 = 10 << 20;

/// Whether writes are confirmed before replicas have them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// At once.
    Eventual,
    /// When `ack-replicas` replicas have acknowledged them.
    Acknowledged,
}

/// How this node replicates.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationSettings {
    /// Bytes at the end of the stream that are kept for replicas that come back, and seconds without any replica after
    /// which they are dropped; 0: never.
    pub backlog_bytes: u64,
    pub backlog_ttl_s: i64,
    pub ping_period_s: i64,
    pub timeout_s: i64,
    /// Seconds in which replicas may join one that waits for an image, and how many need no more waiting; 0: any.
    pub sync_delay_s: i64,
    pub sync_replicas_max: i64,
    /// Replicas that have to be heard of within `min_replicas_max_lag` seconds for writes to be taken; 0: none.
    pub min_replicas_to_write: i64,
    pub min_replicas_max_lag: i64,
    pub read_only: bool,
    pub serve_stale_data: bool,
    pub priority: i64,
    pub announced: bool,
    pub announce_port: i64,
    pub consistency: Consistency,
    /// Replicas that have to acknowledge a write before it is confirmed, and how long that may take, in milliseconds.
    pub ack_replicas: i64,
    pub ack_timeout_ms: i64,
}

impl Default for ReplicationSettings {
    fn default() -> Self {
        Self {
            backlog_bytes: BACKLOG_BYTES_DEFAULT,
            backlog_ttl_s: 3_600,
            ping_period_s: 10,
            timeout_s: 60,
            sync_delay_s: 0,
            sync_replicas_max: 0,
            min_replicas_to_write: 0,
            min_replicas_max_lag: 10,
            read_only: true,
            serve_stale_data: true,
            priority: 100,
            announced: true,
            announce_port: 0,
            consistency: Consistency::Eventual,
            ack_replicas: 1,
            ack_timeout_ms: 1_000,
        }
    }
}

impl Config {
    /// The size of the replication backlog in effect. The backlog counts towards `maxmemory`, so the default size is limited to a
    /// quarter of that, and any other size to half.
    #[inline]
    pub fn backlog_bytes(&self) -> u64 {
        match (self.maxmemory, self.replication.backlog_bytes) {
            (0, bytes) => bytes,
            (limit_bytes, BACKLOG_BYTES_DEFAULT) => BACKLOG_BYTES_DEFAULT.min(limit_bytes / 4),
            (limit_bytes, bytes) => bytes.min(limit_bytes / 2),
        }
    }
}
