//! The state of a client that is blocked on keys.

use pycluster_store::keyspace::ValueType;
use pycluster_store::segmented::KeyName;

use super::TokenRequest;

/// The condition on a changed key under which a blocked command is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WakeCondition {
    /// Retry when the key holds a value of this type.
    pub value_type: ValueType,
    /// Also retry when the key is deleted or has another type, because the command must then return an error.
    pub wake_on_delete: bool,
}

/// The state of a blocked client, kept until its command is answered.
#[derive(Debug)]
pub struct BlockedState {
    /// The client's sequence number in order of arrival.
    pub ticket: u64,
    pub keys: Vec<KeyName>,
    /// The timeout on the monotonic clock, in microseconds. `None` blocks indefinitely.
    pub deadline_us: Option<u64>,
    /// When to retry the command even if no key has changed, on the monotonic clock.
    pub(crate) retry_at_us: Option<u64>,
    /// Values that the command computed on its first attempt and needs on retries, such as the last ids of
    /// streams.
    pub memo: Box<[u64]>,
    pub(crate) wake_condition: WakeCondition,
    /// CLIENT UNBLOCK has unblocked the client, but the reply has not been written yet.
    pub released: bool,
    /// The client was not served because its link to another host was silent.
    pub is_skipped: bool,
    pub token: Option<TokenRequest>,
}
