//! Enforces `maxmemory-clients` by evicting the clients that use the most memory.

use super::{Client, ClientKey, ClientKind, Clients, SessionFlags};

/// Smaller limits are raised to this value, as in Valkey, because no client could be served below it.
const LIMIT_BYTES_MIN: u64 = 128 << 10;

/// The total memory usage of evictable clients. It is updated only while a limit is set.
#[derive(Debug, Default)]
pub struct ClientMemory {
    /// `None` means no limit, and clients are not recounted.
    limit_bytes: Option<u64>,
    total_bytes: u64,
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
    pub fn remove_client(&mut self, client: &Client) {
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
    pub fn is_evictable(&self) -> bool {
        matches!(self.session.kind(), ClientKind::Normal | ClientKind::PubSub)
            && !self.session.flags.intersects(SessionFlags::NO_EVICT | SessionFlags::KILLED)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{TestClient, TestServer};

    /// Sends an incomplete request: the first `len` bytes of a much longer argument.
    fn send_partial_request(host: &mut TestServer, wire: &mut TestClient, len: usize) {
        wire.send_bytes(b"*1\r\n$9000000\r\n");
        for _ in 0..len / 50_000 {
            wire.send_bytes(&[b'x'; 50_000]);
            host.run_until_idle();
        }
    }

    fn evicted_clients_stat(host: &mut TestServer) -> String {
        let mut admin = host.connect();
        let text = host.run(&mut admin, "INFO stats");
        let line = text.lines().find_map(|line| line.strip_prefix("evicted_clients:"));
        line.unwrap_or_default().to_owned()
    }

    #[test]
    fn client_memory_total_is_correct_after_toggling_the_limit() {
        let mut host = TestServer::standalone();
        let (mut admin, mut large) = (host.connect(), host.connect());
        send_partial_request(&mut host, &mut large, 100_000);
        for setting in ["8mb", "0", "8mb"] {
            host.run(&mut admin, &format!("CONFIG SET maxmemory-clients {setting}"));
            host.run(&mut admin, "PING");
        }
        let server = &host.core.server;
        let sum: u64 = server.clients.others().map(|client| client.counted_bytes).sum();
        let taken: u64 = server.clients.others().map(|client| client.memory_bytes() as u64).sum();
        assert_eq!((server.memory.clients.total_bytes, taken), (sum, sum));
        assert!(sum > 100_000, "{sum}");
    }

    #[test]
    fn largest_client_is_evicted_when_the_limit_is_exceeded() {
        let mut host = TestServer::standalone();
        let (mut small, mut large) = (host.connect(), host.connect());
        assert_eq!(host.run(&mut small, "CONFIG SET maxmemory-clients 1mb"), "+OK\r\n");
        send_partial_request(&mut host, &mut large, 500_000);
        assert_eq!(large.received(), "");
        large.send_bytes(&[b'x'; 100_000]);
        host.run_until_idle();
        assert_eq!(host.run(&mut small, "CONFIG SET maxmemory-clients 300kb"), "+OK\r\n");
        assert_eq!(large.received(), "<closed>");
        assert_eq!(host.run(&mut small, "PING"), "+PONG\r\n");
        assert_eq!(evicted_clients_stat(&mut host), "1");
    }

    #[test]
    fn unread_replies_and_queued_commands_count_towards_the_limit() {
        let mut host = TestServer::standalone();
        let (mut control, mut writer, mut reader) = (host.connect(), host.connect(), host.connect());
        host.run(&mut control, "CONFIG SET maxmemory-clients 1mb");
        host.run(&mut control, "SETRANGE k 400000 x");
        for _ in 0..3 {
            reader.send("GET k");
            host.run_until_idle();
        }
        assert!(reader.received().ends_with("<closed>"));
        host.run(&mut writer, "MULTI");
        let set = format!("SET k {}", "x".repeat(50_000));
        let closed = (0..30).any(|_| {
            let received = host.run(&mut writer, &set);
            // An oversized client is closed in the next event-loop iteration.
            host.run_until_idle();
            (received + &writer.received()).ends_with("<closed>")
        });
        assert!(closed);
        assert_eq!(evicted_clients_stat(&mut host), "2");
    }

    #[test]
    fn no_evict_client_is_neither_evicted_nor_counted() {
        let mut host = TestServer::standalone();
        let (mut control, mut large) = (host.connect(), host.connect());
        host.run(&mut large, "CLIENT NO-EVICT ON");
        host.run(&mut control, "CONFIG SET maxmemory-clients 200kb");
        send_partial_request(&mut host, &mut large, 500_000);
        assert_eq!(large.received(), "");
        assert_eq!(evicted_clients_stat(&mut host), "0");
    }
}
