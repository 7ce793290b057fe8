//! Output buffer limits: how much unread output a client may have before it is disconnected.

use pycluster_config::{Config, OutputLimit};

use super::{Client, ClientKind, Session, SessionFlags};

/// An unauthenticated client receives only a few short replies, so its limit is small.
const UNAUTHENTICATED_OUTPUT_LIMIT: OutputLimit =
    OutputLimit { hard_bytes: 1 << 10, soft_bytes: 0, soft_seconds: 0 };
const NO_OUTPUT_LIMIT: OutputLimit = OutputLimit { hard_bytes: 0, soft_bytes: 0, soft_seconds: 0 };

impl Session {
    /// Returns the limit for this client's class. Monitors and the recipients of redirected or broadcast
    /// invalidations receive unsolicited output, so they use the pub/sub limit.
    fn output_limit(&self, config: &Config) -> OutputLimit {
        let limits = &config.output_limits;
        // A proxy's anonymous link keeps that flag even if no login is required.
        if self.flags.contains(SessionFlags::UNAUTHENTICATED)
            && !self.flags.contains(SessionFlags::PROXY_LINK)
        {
            return UNAUTHENTICATED_OUTPUT_LIMIT;
        }
        match self.kind() {
            ClientKind::PubSub => limits.pubsub,
            _ if self.flags.intersects(SessionFlags::MONITOR | SessionFlags::TRACKING_TARGET) => {
                limits.pubsub
            }
            _ if self.is_broadcast_tracking() => limits.pubsub,
            // A reconnecting replica may be sent the entire backlog at once.
            ClientKind::Replica if limits.replica.hard_bytes > 0 => OutputLimit {
                hard_bytes: limits.replica.hard_bytes.max(config.backlog_bytes()),
                ..limits.replica
            },
            ClientKind::Replica => limits.replica,
            // The proxy applies the limit to each client itself. It would treat a closed link as a failure,
            // and retry.
            _ if self.flags & (SessionFlags::PROXY_LINK | SessionFlags::DEDICATED_LINK)
                == SessionFlags::PROXY_LINK =>
            {
                NO_OUTPUT_LIMIT
            }
            ClientKind::Normal | ClientKind::Primary => limits.normal,
        }
    }
}

impl Client {
    /// Returns whether the pending output exceeds the hard limit, or has exceeded the soft limit for too
    /// long. The longest command pending for a replica is not counted, because the replica would need it
    /// again after every reconnect.
    pub fn is_over_output_limit(&mut self, config: &Config, now_us: u64) -> bool {
        let limit = self.session.output_limit(config);
        let queued_bytes = self.reply.queue.len() as u64;
        let waiting_bytes = match &self.session.replica {
            // A snapshot is produced only as fast as the replica reads it. If snapshots counted towards the
            // limit, a snapshot larger than the limit could never be sent.
            Some(link) if link.is_receiving_snapshot() => link.excess_bytes,
            Some(link) => queued_bytes + link.excess_bytes,
            None => queued_bytes,
        };
        if limit.soft_bytes == 0 || waiting_bytes <= limit.soft_bytes {
            self.over_soft_limit_since_us = None;
        } else {
            let since_us = *self.over_soft_limit_since_us.get_or_insert(now_us);
            if now_us.saturating_sub(since_us) > limit.soft_seconds.saturating_mul(1_000_000) {
                return true;
            }
        }
        limit.hard_bytes > 0 && waiting_bytes > limit.hard_bytes
    }
}
