//! Replication settings.

use pycluster_system::tcp_liveness::link_timeout;

use super::Config;

const BACKLOG_BYTES_DEFAULT: u64 = 10 << 20;
/// How much shorter the default `ack-timeout` is than the link timeout. The remainder is the node timeout plus one
/// retransmission. `NOACK` names the cause, so it must arrive before the Python client abandons its attempt.
const ACK_TIMEOUT_LEAD_MS: i64 = 2_750;
const DERIVED_ACK_TIMEOUT_MS_MIN: i64 = 1_000;

/// When the reply to a write is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// Immediately, without waiting for replicas.
    Eventual,
    /// After `ack-replicas` replicas have acknowledged the write.
    Acknowledged,
}

/// The replication settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct ReplicationSettings {
    /// The size of the replication backlog, and how many seconds the backlog is kept while there is no
    /// replica (0 means never).
    pub backlog_bytes: u64,
    pub backlog_ttl_s: i64,
    pub ping_period_s: i64,
    pub timeout_s: i64,
    /// The seconds that a full sync waits for more replicas to join, and the number of replicas that ends the
    /// wait early (0 means no limit).
    pub sync_delay_s: i64,
    pub sync_replicas_max: i64,
    /// Writes are accepted only if this many replicas have responded within `min_replicas_max_lag` seconds; 0
    /// disables the check.
    pub min_replicas_to_write: i64,
    pub min_replicas_max_lag: i64,
    pub read_only: bool,
    pub serve_stale_data: bool,
    pub priority: i64,
    pub announced: bool,
    pub(crate) announce_port: i64,
    pub consistency: Consistency,
    /// The node belongs to a Redis port that is a store (`consistency-default replicated`), so it answers a write
    /// only once the write is in the AOF.
    pub is_replicated_by_default: bool,
    /// False if the user has chosen eventual mode (`consistency-default eventual`).
    pub confirms_deletions: bool,
    /// The number of replicas that must acknowledge a write before its reply is sent, and the timeout for
    /// those acknowledgements in milliseconds (0 derives it from the node timeout).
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
            is_replicated_by_default: false,
            confirms_deletions: true,
            ack_replicas: 1,
            ack_timeout_ms: 0,
        }
    }
}

impl Config {
    /// Returns the effective `ack-timeout`. The default outlasts a short network fault and TCP's recovery.
    #[inline]
    pub fn ack_timeout_ms(&self) -> i64 {
        match self.replication.ack_timeout_ms {
            0 => (link_timeout().as_millis() as i64 - ACK_TIMEOUT_LEAD_MS).max(DERIVED_ACK_TIMEOUT_MS_MIN),
            timeout_ms => timeout_ms,
        }
    }

    /// Returns the effective size of the replication backlog. The backlog counts towards `maxmemory`, so the
    /// default size is capped at a quarter of `maxmemory`, and any other size at half of `maxmemory`.
    #[inline]
    pub fn backlog_bytes(&self) -> u64 {
        match (self.maxmemory, self.replication.backlog_bytes) {
            (0, bytes) => bytes,
            (limit_bytes, BACKLOG_BYTES_DEFAULT) => BACKLOG_BYTES_DEFAULT.min(limit_bytes / 4),
            (limit_bytes, bytes) => bytes.min(limit_bytes / 2),
        }
    }
}
