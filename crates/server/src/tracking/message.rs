//! An invalidation message, encoded at most once per protocol version regardless of the number of recipients.

use pycluster_resp::{Protocol, Push};

use crate::clients::TrackingId;

/// An invalidation that waits until its recipient is back in the client table.
#[derive(Debug)]
pub(crate) struct PostponedInvalidation {
    pub id: TrackingId,
    keys: Option<Vec<Box<[u8]>>>,
}

impl PostponedInvalidation {
    pub(crate) fn new(id: TrackingId, message: &InvalidationMessage<'_>) -> Self {
        Self { id, keys: message.keys.as_ref().map(|keys| keys.iter().map(|key| Box::from(*key)).collect()) }
    }

    pub(crate) fn message(&self) -> InvalidationMessage<'_> {
        InvalidationMessage::new(self.keys.as_ref().map(|keys| keys.iter().map(|key| &**key).collect()))
    }
}

/// An invalidation message for the given keys, or for all keys if there is no list.
#[derive(Debug)]
pub(crate) struct InvalidationMessage<'k> {
    keys: Option<Vec<&'k [u8]>>,
    resp2: Option<Push>,
    resp3: Option<Push>,
}

impl<'k> InvalidationMessage<'k> {
    pub(crate) fn new(keys: Option<Vec<&'k [u8]>>) -> Self {
        Self { keys, resp2: None, resp3: None }
    }

    /// Returns the message encoded for `protocol`.
    pub(crate) fn encoded_for(&mut self, protocol: Protocol) -> &Push {
        let encoded = if protocol == Protocol::Resp3 { &mut self.resp3 } else { &mut self.resp2 };
        encoded.get_or_insert_with(|| Push::invalidation(self.keys.as_deref(), protocol))
    }
}
