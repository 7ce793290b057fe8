//! The setting overrides of CONFIG SET at the ports of a primary of release 0.4.0. This release commits such a change
//! to the cluster map instead, and only passes inherited overrides on, so that they survive a rolling upgrade.
//!
//! The primary sends the complete set after each change and whenever a replica connects, so a replica that
//! was disconnected or restarted catches up. The set is sent as the argument of a `PING`, which every other
//! reader of the stream and of the AOF ignores. The argument consists of `pycluster-settings`, the shard ID,
//! and the names and values, separated by NUL bytes.

use std::collections::BTreeMap;

const MESSAGE_TAG: &str = "pycluster-settings";

/// A setting that was changed through the plain port.
#[derive(Debug)]
struct Override {
    value: String,
    /// This node's previous value. A replica restores it when the primary drops the override.
    original: String,
}

/// This node's copy of a plain port's setting overrides.
#[derive(Debug, Default)]
pub struct PortSettings {
    /// This node's shard; empty on a standalone node. During an import the stream contains another shard's
    /// messages.
    pub shard: String,
    overrides: BTreeMap<&'static str, Override>,
    /// Whether there has ever been an override. Until then nothing is sent.
    is_used: bool,
    is_unsent: bool,
}

impl PortSettings {
    /// Records an override. `previous` is the value that it replaced.
    pub fn insert(&mut self, name: &'static str, value: String, previous: String) {
        let original = self.overrides.remove(name).map_or(previous, |entry| entry.original);
        self.overrides.insert(name, Override { value, original });
        (self.is_used, self.is_unsent) = (true, true);
    }

    /// Removes an override, if there is one.
    pub fn remove(&mut self, name: &str) {
        self.is_unsent |= self.overrides.remove(name).is_some();
    }

    /// Iterates over the overridden settings, each with this node's original value.
    pub fn original_values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.overrides.iter().map(|(name, entry)| (*name, entry.original.as_str()))
    }

    /// Schedules the set to be sent again, for a replica that has just connected.
    pub fn schedule_resend(&mut self) {
        self.is_unsent = self.is_used;
    }

    /// Returns whether [`take_message`](Self::take_message) has a set to send.
    #[inline]
    pub(crate) fn is_unsent(&self) -> bool {
        self.is_unsent
    }

    /// Encodes the set for the stream and marks it as sent.
    pub fn take_message(&mut self) -> String {
        self.is_unsent = false;
        let pairs = self.overrides.iter().flat_map(|(name, entry)| [*name, entry.value.as_str()]);
        [MESSAGE_TAG, self.shard.as_str()].into_iter().chain(pairs).collect::<Vec<_>>().join("\0")
    }

    /// Decodes the names and values in a message. Returns `None` unless it is a settings message for this
    /// node's shard.
    pub fn parse<'m>(&self, message: &'m [u8]) -> Option<Vec<(&'m str, &'m str)>> {
        let mut parts = std::str::from_utf8(message).ok()?.split('\0');
        if parts.next()? != MESSAGE_TAG || parts.next()? != self.shard || self.shard.is_empty() {
            return None;
        }
        Some(std::iter::from_fn(|| parts.next().zip(parts.next())).collect())
    }
}
