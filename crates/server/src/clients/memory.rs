//! Enforces `maxmemory-clients` by evicting the clients that use the most memory.

use super::{Client, ClientKey, ClientKind, Clients, SessionFlags};

/// Smaller limits are raised to this value, as in Valkey, because no client could be served below it.
const LIMIT_BYTES_MIN: u64 = 128 << 10;

/// The total memory usage of evictable clients. It is updated only while a limit is set.
#[derive(Debug, Default)]
pub struct ClientMemory {
    /// `None` means no limit, and clients are not recounted.
    limit_bytes: Option<u64>,
    pub total_bytes: u64,
}

impl ClientMemory {
    #[inline]
    fn is_exceeded(&self) -> bool {
        self.limit_bytes.is_some_and(|limit_bytes| self.total_bytes > limit_bytes)
    }

    fn recount(&mut self, client: &mut Client) {
        let bytes = if client.is_evictable() { client.memory_bytes() as u64 } else { 0 };
        self.total_bytes = self.total_bytes.saturating_sub(client.counted_bytes) + bytes;
        client.counted_bytes = bytes;
    }

    /// Updates the total with a client's current memory usage.
    #[inline]
    pub fn update_client(&mut self, client: &mut Client) {
        if self.limit_bytes.is_some() {
            self.recount(client);
        }
    }

    /// Removes a closing client from the total.
    pub(crate) fn remove_client(&mut self, client: &Client) {
        self.total_bytes = self.total_bytes.saturating_sub(client.counted_bytes);
    }

    /// Evicts clients, largest first, until the total is within the limit. Returns the number evicted.
    #[inline]
    pub fn evict(&mut self, clients: &mut Clients) -> u64 {
        if self.is_exceeded() { self.evict_largest(clients) } else { 0 }
    }

    #[cold]
    fn evict_largest(&mut self, clients: &mut Clients) -> u64 {
        let counted = clients.others().filter(|client| client.counted_bytes > 0);
        let mut found: Vec<(u64, ClientKey)> =
            counted.map(|client| (client.counted_bytes, client.key)).collect();
        found.sort_unstable_by_key(|(bytes, _)| *bytes);
        let mut count = 0;
        while self.is_exceeded()
            && let Some((bytes, key)) = found.pop()
        {
            let Some(client) = clients.get_mut(key) else { continue };
            // Avoid subtracting the client's usage again when the client is closed.
            client.counted_bytes = 0;
            self.total_bytes -= bytes;
            count += 1;
            clients.evict(key);
        }
        count
    }

    /// Sets the limit.
    pub fn set_limit(&mut self, clients: &mut Clients, limit_bytes: Option<u64>) {
        let limit_bytes = limit_bytes.map(|limit_bytes| limit_bytes.max(LIMIT_BYTES_MIN));
        if limit_bytes.is_some() && self.limit_bytes.is_none() {
            // The client that sets the limit is counted after its command finishes.
            clients.others_mut().for_each(|client| self.recount(client));
        }
        self.limit_bytes = limit_bytes;
    }
}

impl Client {
    /// Returns whether the client can be evicted. Replicas have their own limits, and the link to the primary
    /// is essential.
    pub(crate) fn is_evictable(&self) -> bool {
        matches!(self.session.kind(), ClientKind::Normal | ClientKind::PubSub)
            && !self.session.flags.intersects(SessionFlags::NO_EVICT | SessionFlags::KILLED)
    }
}
