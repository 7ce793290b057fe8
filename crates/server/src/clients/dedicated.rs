//! The index of the dedicated links, each of which represents one client of a Redis port.

use std::collections::HashMap;

use indexmap::IndexSet;

use super::ClientKey;

/// The number of disconnected clients that are remembered at least. A proxy reconnects within moments.
const DISCONNECTED_MAX: usize = 16_384;

/// The dedicated links by client id.
#[derive(Debug, Default)]
pub(crate) struct DedicatedLinks {
    /// Each link, with its client's age in microseconds when the proxy opened the link.
    keys: HashMap<u64, (ClientKey, u64)>,
    /// The clients that this node or its primary has disconnected on purpose, oldest first. A notice on the
    /// link could not reach the proxy, because the link may be full or in the middle of a reply.
    disconnected: IndexSet<u64>,
    /// Whether replicas lack some of `disconnected`, because the stream was frozen or copied another server's.
    pub(crate) has_unsent_disconnects: bool,
    last_id: u64,
    /// Hidden links are refused until this monotonic time, when no killed client's sharing lease is valid any more.
    pub(crate) unshared_until_us: u64,
}

impl DedicatedLinks {
    /// Allocates a client id. It is the Unix time in microseconds, so that it differs from the ids that earlier
    /// primaries have allocated, and from those of this node's other connections.
    pub(crate) fn next_id(&mut self, unix_us: i64) -> u64 {
        self.last_id = (self.last_id + 1).max(unix_us.unsigned_abs());
        self.last_id
    }

    /// Returns the link of the client with this id, and the client's age when the link was opened.
    pub(crate) fn link_of(&self, id: u64) -> Option<(ClientKey, u64)> {
        self.keys.get(&id).copied()
    }

    pub(crate) fn insert(&mut self, id: u64, key: ClientKey, age_us: u64) {
        self.keys.insert(id, (key, age_us));
        self.last_id = self.last_id.max(id);
    }

    /// Unregisters a closed link. Returns whether it was its client's current link.
    pub(crate) fn remove(&mut self, id: u64) -> bool {
        self.keys.remove(&id).is_some()
    }

    /// Records that a client must not be restored.
    pub(crate) fn record_disconnect(&mut self, id: u64) {
        if self.disconnected.len() == 2 * DISCONNECTED_MAX {
            self.disconnected.drain(..DISCONNECTED_MAX);
        }
        self.disconnected.insert(id);
    }

    pub(crate) fn disconnected(&self) -> impl Iterator<Item = u64> {
        self.disconnected.iter().copied()
    }

    pub(crate) fn was_disconnected(&self, id: u64) -> bool {
        self.disconnected.contains(&id)
    }
}
