//! Announces the number of subscribers of a name, so that PUBLISH in a script or transaction of a proxy's client can
//! count the receivers on another shard.
//!
//! Nodes announce only sets of names. A name with `n` subscribers is therefore accompanied by one marker for each
//! number from 2 to `n`. A marker is a channel name, so it is confirmed and resynchronized like any subscription.

use pycluster_hashing::sha1_hex;
use pycluster_protocol::SubscriptionKind;

/// The markers of one channel or pattern.
pub(crate) struct CountMarkers(Vec<u8>);

impl CountMarkers {
    pub(crate) fn new(topic: SubscriptionKind, name: &[u8]) -> Self {
        let kind: &[u8] = if topic == SubscriptionKind::Pattern { b"p" } else { b"c" };
        Self([b"\0subscribers:", kind, &sha1_hex(name)].concat())
    }

    /// Returns the channel name that is announced while there are at least `count` subscribers.
    pub(crate) fn marker(&self, count: u32) -> Vec<u8> {
        [&self.0[..], &count.to_be_bytes()].concat()
    }

    /// Returns the number of subscribers of a name that has at least one, by exponential search.
    pub(crate) fn count(&self, is_announced: impl Fn(&[u8]) -> bool) -> usize {
        let mut count = 1_u32;
        while let Some(double) = count.checked_mul(2).filter(|double| is_announced(&self.marker(*double))) {
            count = double;
        }
        for bit in (0..count.ilog2()).rev() {
            if is_announced(&self.marker(count | 1 << bit)) {
                count |= 1 << bit;
            }
        }
        count as usize
    }
}
