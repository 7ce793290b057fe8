//! The kinds of subscription, and the commands that a subscribed client may run.

use super::{CommandError, CommandSpec};

/// Revokes a [`DEPARTURE_NOTICE`](crate::proxy_link::DEPARTURE_NOTICE) after an abandoned step.
pub const WITHDRAWAL_NOTICE: &[u8] = b"?TRYAGAIN the subscriptions stay\r\n";

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscriptionKind {
    Channel,
    Pattern,
    /// A channel whose messages stay within the shard that serves its slot.
    Shard,
}

impl SubscriptionKind {
    /// Returns whether this subscription receives redirected invalidations. It needs no disconnection after a gap,
    /// because a message then invalidates all keys.
    pub fn is_for_invalidations(self, name: &[u8]) -> bool {
        self == Self::Channel && name == b"__redis__:invalidate"
    }

    /// Parses the topic name used in bus messages.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Channel, Self::Pattern, Self::Shard].into_iter().find(|topic| topic.name() == name)
    }

    /// Returns the topic name used in bus messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Channel => "channel",
            Self::Pattern => "pattern",
            Self::Shard => "shard",
        }
    }

    /// Returns the message types that confirm subscribing and unsubscribing.
    pub fn confirmation_types(self) -> (&'static str, &'static str) {
        match self {
            Self::Channel => ("subscribe", "unsubscribe"),
            Self::Pattern => ("psubscribe", "punsubscribe"),
            Self::Shard => ("ssubscribe", "sunsubscribe"),
        }
    }
}

/// Returns whether a RESP2 client may run this command while subscribed. Such a client could not distinguish
/// the replies to other commands from pub/sub messages.
pub fn is_allowed_while_subscribed(spec: &CommandSpec) -> bool {
    const ALLOWED_COMMANDS: [&str; 9] = [
        "ping",
        "subscribe",
        "unsubscribe",
        "psubscribe",
        "punsubscribe",
        "ssubscribe",
        "sunsubscribe",
        "quit",
        "reset",
    ];
    ALLOWED_COMMANDS.contains(&spec.name)
}

/// Returns the error for a command that is not allowed while subscribed.
pub fn subscribed_mode_error(spec: &CommandSpec) -> CommandError {
    CommandError::new(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        spec.name
    ))
}
