//! Broadcast tracking (BCAST): invalidations for all keys with a prefix, whether or not the client has read
//! them.

use std::collections::{BTreeMap, BTreeSet};

use pycluster_store::prefix_map::PrefixMap;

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
    states: PrefixMap<PrefixState>,
    /// The prefixes with pending invalidations.
    pending: BTreeSet<Box<[u8]>>,
}

impl Prefixes {
    pub fn len(&self) -> usize {
        self.states.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.states.is_empty()
    }

    #[inline]
    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub fn add(&mut self, prefix: &[u8], client: TrackingId) {
        self.states.get_or_insert_default(prefix).clients.insert(client);
    }

    pub fn remove(&mut self, prefix: &[u8], client: TrackingId) {
        let Some(state) = self.states.get_mut(prefix) else { return };
        state.clients.remove(&client);
        if state.clients.is_empty() {
            self.states.remove(prefix);
            self.pending.remove(prefix);
        }
    }

    /// Records a changed key for every prefix that matches it.
    pub fn record_change(&mut self, key: &[u8], writer: Writer) {
        self.states.for_each_match(key, |prefix, state| {
            if state.changed.is_empty() {
                self.pending.insert(prefix.into());
            }
            match state.changed.get_mut(key) {
                Some(known) if *known == writer => {}
                Some(known) => *known = None,
                None => {
                    state.changed.insert(key.into(), writer);
                }
            }
        });
    }

    /// Takes the pending invalidations, in prefix order.
    pub(crate) fn take_pending(&mut self) -> Vec<PrefixInvalidation> {
        let invalidations = std::mem::take(&mut self.pending).into_iter().filter_map(|prefix| {
            let state = self.states.get_mut(&prefix)?;
            let clients = state.clients.iter().copied().collect();
            Some(PrefixInvalidation { clients, changed: std::mem::take(&mut state.changed) })
        });
        invalidations.collect()
    }
}
