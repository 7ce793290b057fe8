//! The idempotency token of a request, which a client keeps while the request is blocked or suspended.

use pycluster_resp::slot::SlotIndex;
use pycluster_store::once::{Record, StoredReply, Token};

/// A token and the properties of its command.
#[derive(Clone, Copy, Debug)]
pub struct TokenRequest {
    pub token: Token,
    /// The client will not retry the session's tokens below this sequence number.
    pub acknowledged: u64,
    pub fingerprint: u32,
    pub slot: Option<SlotIndex>,
}

impl TokenRequest {
    /// Returns the record that stores `reply` for this token.
    #[inline]
    pub fn record(&self, reply: StoredReply) -> Record {
        Record { sequence: self.token.sequence, fingerprint: self.fingerprint, slot: self.slot, reply }
    }
}
