//! Broadcast tracking (BCAST): invalidations for all keys with a prefix, whether or not the client has read
//! them.

use std::collections::{BTreeMap, BTreeSet};

use crate::clients::TrackingId;

/// The tracking client that changed a key, if any. NOLOOP needs it.
type Author = Option<TrackingId>;

/// The clients that track one prefix, and its pending invalidations.
#[derive(Debug, Default)]
pub struct Audience {
    pub clients: BTreeSet<TrackingId>,
    /// The changed keys and their writers. The writer is also `None` if there were several.
    pub changed: BTreeMap<Box<[u8]>, Author>,
}

/// The changed keys of one prefix, and the clients to notify.
#[derive(Debug)]
pub struct News {
    pub clients: Vec<TrackingId>,
    pub changed: BTreeMap<Box<[u8]>, Author>,
}

/// The table of tracked prefixes.
#[derive(Debug, Default)]
pub struct Prefixes {
    audiences: BTreeMap<Box<[u8]>, Audience>,
    /// The number of prefixes of each length. A key needs only one lookup per distinct length, regardless of
    /// the number of prefixes.
    lengths: BTreeMap<usize, usize>,
    /// Whether any invalidations are pending.
    pub has_news: bool,
}

impl Prefixes {
    pub fn len(&self) -> usize {
        self.audiences.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.audiences.is_empty()
    }

    pub fn add(&mut self, prefix: &[u8], client: TrackingId) {
        if !self.audiences.contains_key(prefix) {
            *self.lengths.entry(prefix.len()).or_default() += 1;
        }
        self.audiences.entry(prefix.into()).or_default().clients.insert(client);
    }

    pub fn remove(&mut self, prefix: &[u8], client: TrackingId) {
        let Some(audience) = self.audiences.get_mut(prefix) else { return };
        audience.clients.remove(&client);
        if audience.clients.is_empty() {
            self.audiences.remove(prefix);
            if let Some(count) = self.lengths.get_mut(&prefix.len()) {
                *count -= 1;
                if *count == 0 {
                    self.lengths.remove(&prefix.len());
                }
            }
        }
    }

    /// Records a changed key for every prefix that matches it.
    pub fn note(&mut self, key: &[u8], author: Author) {
        for length in self.lengths.keys().take_while(|length| **length <= key.len()) {
            let Some(audience) = self.audiences.get_mut(&key[..*length]) else { continue };
            self.has_news = true;
            match audience.changed.get_mut(key) {
                Some(known) if *known == author => {}
                Some(known) => *known = None,
                None => {
                    audience.changed.insert(key.into(), author);
                }
            }
        }
    }

    /// Takes the pending invalidations, in prefix order.
    pub fn take_news(&mut self) -> Vec<News> {
        self.has_news = false;
        let changed = self.audiences.values_mut().filter(|audience| !audience.changed.is_empty());
        changed
            .map(|audience| News {
                clients: audience.clients.iter().copied().collect(),
                changed: std::mem::take(&mut audience.changed),
            })
            .collect()
    }
}
