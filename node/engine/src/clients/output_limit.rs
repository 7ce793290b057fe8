//! How much a client may leave unread before it is closed.

use super::{Client, ClientKind, Session, SessionFlags};
use crate::config::{Config, OutputLimit};

/// A client that has not said the password gets few and short replies, and may not leave many unread.
const UNAUTHENTICATED: OutputLimit = OutputLimit { hard_bytes: 1 << 10, soft_bytes: 0, soft_seconds: 0 };

impl Session {
    /// The limit of this client's class. A monitor is sent what it did not ask for, as a subscriber is, and so is who wants
    /// to hear of changes to keys that it has not read.
    fn output_limit(&self, config: &Config) -> OutputLimit {
        let limits = &config.output_limits;
        if self.flags.contains(SessionFlags::UNAUTHENTICATED) {
            return UNAUTHENTICATED;
        }
        match self.kind() {
            ClientKind::PubSub => limits.pubsub,
            _ if self.flags.intersects(SessionFlags::MONITOR | SessionFlags::TRACKING_TARGET) => {
                limits.pubsub
            }
            _ if self.hears_broadcasts() => limits.pubsub,
            // Who comes back is sent the backlog at once.
            ClientKind::Replica if limits.replica.hard_bytes > 0 => OutputLimit {
                hard_bytes: limits.replica.hard_bytes.max(config.backlog_bytes()),
                ..limits.replica
            },
            ClientKind::Replica => limits.replica,
            ClientKind::Normal | ClientKind::Primary => limits.normal,
        }
    }
}

impl Client {
    /// True when what waits to be sent has passed the hard limit, or the soft one for too long. The longest command that a
    /// replica has yet to be sent does not count: however often it came back, it could not do without.
    pub fn is_over_output_limit(&mut self, config: &Config, now_us: u64) -> bool {
        let limit = self.session.output_limit(config);
        let queued_bytes = self.reply.queue.len() as u64;
        let waiting_bytes = match &self.session.replica {
            // An image is made no faster than it is taken. Counted, one that is larger than the limit could never be sent.
            Some(link) if link.takes_image() => link.excess_bytes,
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
