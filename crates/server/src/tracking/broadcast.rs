//! Broadcast tracking (BCAST): invalidations for all keys with a prefix, whether or not the client has read
//! them.

use std::collections::{BTreeMap, BTreeSet};

use crate::clients::TrackingId;

/// The tracking client that changed a key, if any. NOLOOP needs it.
type Writer = Option<TrackingId>;

/// The clients that track one prefix, and its pending invalidations.
#[derive(Debug, Default)]
pub(super) struct PrefixState {
    pub clients: BTreeSet<TrackingId>,
    /// The changed keys and their writers. The writer is also `None` if a key had several writers.
    pub changed: BTreeMap<Box<[u8]>, Writer>,
}

/// The changed keys of one prefix, and the clients to notify.
#[derive(Debug)]
pub(crate) struct PrefixInvalidation {
    pub clients: Vec<TrackingId>,
    pub changed: BTreeMap<Box<[u8]>, Writer>,
}

/// The table of tracked prefixes.
#[derive(Debug, Default)]
pub struct Prefixes {
    states: BTreeMap<Box<[u8]>, PrefixState>,
    /// The number of prefixes of each length. A key needs only one lookup per distinct length, regardless of
    /// the number of prefixes.
    lengths: BTreeMap<usize, usize>,
    /// Whether any invalidations are pending.
    pub has_pending: bool,
}

impl Prefixes {
    pub fn len(&self) -> usize {
        self.states.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    pub fn add(&mut self, prefix: &[u8], client: TrackingId) {
        if !self.states.contains_key(prefix) {
            *self.lengths.entry(prefix.len()).or_default() += 1;
        }
        self.states.entry(prefix.into()).or_default().clients.insert(client);
    }

    pub fn remove(&mut self, prefix: &[u8], client: TrackingId) {
        let Some(state) = self.states.get_mut(prefix) else { return };
        state.clients.remove(&client);
        if state.clients.is_empty() {
            self.states.remove(prefix);
            if let Some(count) = self.lengths.get_mut(&prefix.len()) {
                *count -= 1;
                if *count == 0 {
                    self.lengths.remove(&prefix.len());
                }
            }
        }
    }

    /// Records a changed key for every prefix that matches it.
    pub fn record_change(&mut self, key: &[u8], writer: Writer) {
        for length in self.lengths.keys().take_while(|length| **length <= key.len()) {
            let Some(state) = self.states.get_mut(&key[..*length]) else { continue };
            self.has_pending = true;
            match state.changed.get_mut(key) {
                Some(known) if *known == writer => {}
                Some(known) => *known = None,
                None => {
                    state.changed.insert(key.into(), writer);
                }
            }
        }
    }

    /// Takes the pending invalidations, in prefix order.
    pub(crate) fn take_pending(&mut self) -> Vec<PrefixInvalidation> {
        self.has_pending = false;
        let changed = self.states.values_mut().filter(|state| !state.changed.is_empty());
        changed
            .map(|state| PrefixInvalidation {
                clients: state.clients.iter().copied().collect(),
                changed: std::mem::take(&mut state.changed),
            })
            .collect()
    }
}
