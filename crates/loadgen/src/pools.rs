//! Connection pools for all servers of a run, and the slot table that routes to them.

use std::collections::VecDeque;
use std::net::{SocketAddr, ToSocketAddrs};

use rustix::io::Errno;

use crate::clock::MILLISECOND_NS;
use crate::config::Protocol;
use crate::connection::{Connection, ConnectionState, PendingRequest, Task};
use crate::poller::Poller;
use crate::slots::{SLOT_COUNT, SlotRange};

/// Maximum number of servers in a run.
const ENDPOINTS_MAX: usize = 1_000;
/// Maximum number of in-flight commands per connection in an open loop.
const OUTSTANDING_MAX: usize = 256;
/// A connection with this much unsent output accepts no more operations.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// Delay before a lost connection is re-established.
const RECONNECT_DELAY_NS: u64 = 20 * MILLISECOND_NS;
/// A connection attempt that takes longer than this is aborted and retried.
const CONNECT_TIMEOUT_NS: u64 = 3_000 * MILLISECOND_NS;
const NO_OWNER: u16 = u16::MAX;

/// A server, with its connection pool and the operations that wait for an available connection.
pub(crate) struct Endpoint {
    pub address: SocketAddr,
    pub waiting: VecDeque<Task>,
    host: String,
    port: u16,
    pool: Vec<usize>,
    next: usize,
    /// True if the server owns slots, in which case its connections are kept open.
    serving: bool,
}

/// All connections of a run.
pub(crate) struct ConnectionPools {
    pub connections: Vec<Connection>,
    pub endpoints: Vec<Endpoint>,
    /// The encoded AUTH command that is sent first on every connection.
    pub auth_command: Vec<u8>,
    pub protocol: Protocol,
    owners: Option<Box<[u16; SLOT_COUNT]>>,
    target_connections: usize,
}

impl ConnectionPools {
    /// Creates an empty set of pools that will hold `target_connections` connections in total.
    pub(crate) fn new(target_connections: usize) -> Self {
        Self {
            connections: Vec::new(),
            endpoints: Vec::new(),
            auth_command: Vec::new(),
            protocol: Protocol::Redis,
            owners: None,
            target_connections,
        }
    }

    /// Routes all operations to one standalone server.
    pub(crate) fn use_standalone_server(&mut self, host: &str, address: SocketAddr) {
        self.endpoints.push(Endpoint::new(host.to_owned(), address));
        self.grow_pools(&[0]);
    }

    /// Installs a slot table. Connections to servers that lost their slots stay open, but are not
    /// re-established.
    ///
    /// Returns false if the table contains no server whose address resolves.
    pub(crate) fn apply_slot_table(&mut self, ranges: &[SlotRange], queried_host: &str) -> bool {
        let mut owners = Box::new([NO_OWNER; SLOT_COUNT]);
        let mut serving = Vec::new();
        for range in ranges {
            let Some(endpoint) = self.get_or_add_endpoint(&range.host, range.port, queried_host) else {
                continue;
            };
            owners[range.start..=range.end].fill(endpoint as u16);
            if !serving.contains(&endpoint) {
                serving.push(endpoint);
            }
        }
        if serving.is_empty() {
            return false;
        }
        self.owners = Some(owners);
        self.grow_pools(&serving);
        true
    }

    /// Returns the index of the server at `host:port`, adding it if necessary. An empty host means
    /// `queried_host`.
    ///
    /// Returns `None` if the host does not resolve or there are too many servers.
    pub(crate) fn get_or_add_endpoint(&mut self, host: &str, port: u16, queried_host: &str) -> Option<usize> {
        let host = if host.is_empty() { queried_host } else { host };
        let known = self.endpoints.iter().position(|endpoint| endpoint.port == port && endpoint.host == host);
        if known.is_some() {
            return known;
        }
        let address = (host, port).to_socket_addrs().ok()?.next()?;
        if self.endpoints.len() >= ENDPOINTS_MAX {
            return None;
        }
        self.endpoints.push(Endpoint::new(host.to_owned(), address));
        Some(self.endpoints.len() - 1)
    }

    /// Updates one slot after a MOVED redirect. The full table is refreshed later.
    pub(crate) fn move_slot(&mut self, slot: usize, endpoint: usize) {
        if let Some(owner) = self.owners.as_mut().and_then(|owners| owners.get_mut(slot)) {
            *owner = endpoint as u16;
        }
        if self.endpoints[endpoint].pool.is_empty() {
            self.add_connections(endpoint, 1);
        }
        self.endpoints[endpoint].serving = true;
    }

    /// Ensures that the endpoint has a connection. The target of an ASK redirect needs one even if it owns no
    /// slots.
    pub(crate) fn ensure_connection(&mut self, endpoint: usize) {
        if self.endpoints[endpoint].pool.is_empty() {
            self.add_connections(endpoint, 1);
        }
    }

    /// Returns true if keys are routed by slot.
    pub(crate) fn is_cluster(&self) -> bool {
        self.owners.is_some()
    }

    /// Returns the endpoint that serves `slot`, or `None` if the slot is unassigned.
    pub(crate) fn owner(&self, slot: usize) -> Option<usize> {
        match &self.owners {
            None => Some(0),
            Some(owners) => {
                owners.get(slot).filter(|&&owner| owner != NO_OWNER).map(|&owner| usize::from(owner))
            }
        }
    }

    /// Picks an available connection to the endpoint: round-robin, or always the same one for a given
    /// `client`.
    pub(crate) fn pick_connection(&mut self, endpoint: usize, client: Option<u32>) -> Option<usize> {
        let Endpoint { pool, next, .. } = self.endpoints.get_mut(endpoint)?;
        if let Some(client) = client {
            let token = *pool.get(client as usize % pool.len().max(1))?;
            // The pipeline depth already limits a client's in-flight commands.
            return self.connections[token].is_up().then_some(token);
        }
        for _ in 0..pool.len() {
            let token = pool[*next % pool.len()];
            *next = (*next + 1) % pool.len();
            let connection = &self.connections[token];
            let has_capacity =
                connection.outstanding() < OUTSTANDING_MAX && connection.output_bytes() < OUTPUT_BYTES_MAX;
            if connection.is_up() && has_capacity {
                return Some(token);
            }
        }
        None
    }

    /// Returns an established connection, searching from index `start` so that retries rotate.
    pub(crate) fn find_live_connection(&self, start: usize) -> Option<usize> {
        let count = self.connections.len();
        (0..count).map(|step| (start + step) % count).find(|&token| self.connections[token].is_up())
    }

    /// Starts the connection attempts that are due. Returns the tokens and errors of attempts that failed or
    /// timed out.
    pub(crate) fn start_due_connects(&mut self, poller: &Poller, now_ns: u64) -> Vec<(usize, Errno)> {
        let mut failed = Vec::new();
        for (token, connection) in self.connections.iter_mut().enumerate() {
            let endpoint = &self.endpoints[connection.endpoint];
            match connection.state {
                ConnectionState::Down { retry_at_ns } if retry_at_ns <= now_ns => {
                    let needed = endpoint.serving || !endpoint.waiting.is_empty();
                    if !needed {
                        continue;
                    }
                    match connection.connect(&endpoint.address, poller, now_ns) {
                        Ok(()) if self.auth_command.is_empty() => {}
                        Ok(()) => {
                            connection.enqueue(PendingRequest::Login).extend_from_slice(&self.auth_command)
                        }
                        Err(error) => failed.push((token, error)),
                    }
                }
                ConnectionState::Connecting { since_ns } if since_ns + CONNECT_TIMEOUT_NS <= now_ns => {
                    failed.push((token, Errno::TIMEDOUT));
                }
                _ => {}
            }
        }
        failed
    }

    /// Returns the time at which to reconnect after a loss at `now_ns`.
    pub(crate) fn retry_at_ns(now_ns: u64) -> u64 {
        now_ns + RECONNECT_DELAY_NS
    }

    /// Returns true if all connections to servers that own slots are established.
    pub(crate) fn all_connected(&self) -> bool {
        self.connections
            .iter()
            .all(|connection| connection.is_up() || !self.endpoints[connection.endpoint].serving)
    }

    fn grow_pools(&mut self, serving: &[usize]) {
        for (index, endpoint) in self.endpoints.iter_mut().enumerate() {
            endpoint.serving = serving.contains(&index);
        }
        for (place, &endpoint) in serving.iter().enumerate() {
            // The first servers get the remainder. Every server gets at least one connection.
            let (share, rest) =
                (self.target_connections / serving.len(), self.target_connections % serving.len());
            let wanted = (share + usize::from(place < rest)).max(1);
            self.add_connections(endpoint, wanted.saturating_sub(self.endpoints[endpoint].pool.len()));
        }
    }

    fn add_connections(&mut self, endpoint: usize, count: usize) {
        for _ in 0..count {
            let token = self.connections.len();
            self.connections.push(Connection::new(token, endpoint, self.protocol));
            self.endpoints[endpoint].pool.push(token);
        }
    }
}

impl Endpoint {
    fn new(host: String, address: SocketAddr) -> Self {
        Self {
            address,
            waiting: VecDeque::new(),
            host,
            port: address.port(),
            pool: Vec::new(),
            next: 0,
            serving: false,
        }
    }

    /// Returns the host name or address, as it appears in MOVED.
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// Returns true if the server owns slots.
    pub(crate) fn is_serving(&self) -> bool {
        self.serving
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start: usize, end: usize, port: u16) -> SlotRange {
        SlotRange { start, end, host: "127.0.0.1".into(), port }
    }

    #[test]
    fn connections_are_spread_over_the_primaries() {
        let mut fleet = ConnectionPools::new(8);
        assert!(fleet.apply_slot_table(&[range(0, 5, 1), range(6, 9, 2), range(10, 16_383, 3)], ""));
        let sizes: Vec<usize> = fleet.endpoints.iter().map(|endpoint| endpoint.pool.len()).collect();
        assert_eq!(sizes, [3, 3, 2]);
        assert_eq!((fleet.owner(5), fleet.owner(6), fleet.owner(16_383)), (Some(0), Some(1), Some(2)));
    }

    #[test]
    fn unassigned_slot_has_no_owner() {
        let mut fleet = ConnectionPools::new(1);
        assert!(fleet.apply_slot_table(&[range(0, 5, 1)], ""));
        assert_eq!(fleet.owner(6), None);
        assert!(!fleet.apply_slot_table(&[], ""), "an empty slot table must be rejected");
        assert_eq!(fleet.owner(5), Some(0));
    }

    #[test]
    fn empty_host_means_the_queried_host() {
        let mut fleet = ConnectionPools::new(1);
        let first = fleet.get_or_add_endpoint("", 7, "127.0.0.1");
        assert_eq!(first, fleet.get_or_add_endpoint("127.0.0.1", 7, "::1"));
        assert_ne!(first, fleet.get_or_add_endpoint("", 7, "::1"));
    }

    #[test]
    fn connections_move_to_the_new_primary() {
        let mut fleet = ConnectionPools::new(4);
        assert!(fleet.apply_slot_table(&[range(0, 99, 1), range(100, 16_383, 2)], ""));
        assert!(fleet.apply_slot_table(&[range(0, 99, 3), range(100, 16_383, 2)], ""));
        let state: Vec<(usize, bool)> = fleet.endpoints.iter().map(|e| (e.pool.len(), e.serving)).collect();
        assert_eq!(state, [(2, false), (2, true), (2, true)]);
    }

    #[test]
    fn only_established_connections_are_picked() {
        let mut fleet = ConnectionPools::new(2);
        fleet.use_standalone_server("127.0.0.1", "127.0.0.1:1".parse().unwrap());
        assert_eq!((fleet.pick_connection(0, None), fleet.pick_connection(0, Some(1))), (None, None));
        fleet.connections[1].state = ConnectionState::Up;
        assert_eq!(
            (
                fleet.pick_connection(0, None),
                fleet.pick_connection(0, Some(0)),
                fleet.pick_connection(0, Some(1))
            ),
            (Some(1), None, Some(1))
        );
    }
}
