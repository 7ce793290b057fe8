//! A worker's state other than its clients: the links to the nodes, and its copy of the routes and settings.

mod handoff;
mod link;
mod pool;
mod scripts;
mod tokens;

pub(crate) use link::Lane;
pub(crate) use link::{Link, Pending, Retirement, SharedLink};
pub(crate) use pool::{Pool, Profile};
pub(crate) use scripts::ScriptCache;
pub(crate) use scripts::{Digest, parse_digest};
pub(crate) use tokens::Token;
pub(crate) use tokens::TokenSource;

use std::cell::OnceCell;
use std::collections::{HashMap, VecDeque};
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_hashing::Rng;
use pycluster_protocol::CommandSpec;
use pycluster_resp::Reply;
use pycluster_system::clock::{Now, seeded_rng};
use rustix::event::epoll;
use rustix::io::Errno;

use super::client::{Client, InvalidatedKeys};
use super::connection::Connection;
use super::consumers::may_wake_consumer;
use super::routes::{Destination, Route, Routes};
use super::shared::{PortOptions, Settings, Shared, lock};
use super::table::{Key, Table};

/// Marks the epoll token of a link.
pub(crate) const LINK_TOKEN_BIT: u64 = 1 << 63;

/// The counters that a worker publishes after each iteration.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counters {
    pub requests: u64,
    pub(crate) retries: u64,
    pub(crate) timeouts: u64,
}

/// A client whose operations wait for a round (`worker/rounds.rs`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RoundWaiter {
    pub client: Key,
    /// The round applies to the operations before this index, until [`Backend::reroutes`] changes.
    pub(crate) operations_end: usize,
    pub(crate) reroutes: u64,
}

/// Everything that a client needs in order to send its operations.
pub(crate) struct Backend {
    pub shared: Arc<Shared>,
    pub options: PortOptions,
    pub settings: Arc<Settings>,
    pub routes: Arc<Routes>,
    pub poll: OwnedFd,
    pub links: Table<Link>,
    /// The links that have output to send at the end of the iteration.
    pub(crate) unflushed: Vec<Key>,
    /// The link to which an operation is being written. A panic would leave a part of a request in its output.
    pub(crate) link_being_written: Key,
    /// The links on which the segment that is being sent has begun (`client/segment.rs`).
    pub(crate) links_in_segment: Vec<Key>,
    pub(crate) pools: HashMap<Profile, Rc<Pool>>,
    /// A token source for each node, so that a hung node does not delay the acknowledgements to the others.
    pub(crate) token_sources: Vec<TokenSource>,
    /// The IDs of the nodes that have left a link unanswered for a while.
    pub(crate) slow_nodes: Vec<u64>,
    /// Until this time, writes use the write links, because a node has made a request wait for its disk.
    pub(crate) write_links_until_us: u64,
    /// The clients that delay the rounds, and those that wait for a round, since this iteration.
    pub subscribers: Vec<Key>,
    /// The clients that have subscribed since the last round, with the time. Other shards may not count them yet.
    pub(crate) uncounted: VecDeque<(Key, u64)>,
    pub(crate) round_waiters: Vec<RoundWaiter>,
    /// Whether a consumer may have disconnected before the latest read from a client.
    pub(crate) has_disconnected_consumer: OnceCell<bool>,
    /// The clients that open their own links again at the next tick.
    pub(crate) unlinked: Vec<Key>,
    /// The invalidations for REDIRECT targets in this iteration, each with the target's worker and key.
    pub(crate) redirected: Vec<(usize, Key, InvalidatedKeys)>,
    /// The number of times that the subscriptions had to follow new routes.
    pub(crate) reroutes: u64,
    /// When the worker began to drain its clients.
    pub(crate) draining_since_us: Option<u64>,
    /// How far the nodes' clocks are ahead of this host's.
    pub(crate) clock_offset_ms: i64,
    /// The time at the start of the iteration.
    pub now: Now,
    pub rng: Rng,
    pub counters: Counters,
}

impl Backend {
    pub(crate) fn new(shared: Arc<Shared>) -> io::Result<Self> {
        let (settings, routes) = (Arc::clone(&lock(&shared.settings)), Arc::clone(&lock(&shared.routes)));
        Ok(Self {
            options: shared.options,
            shared,
            settings,
            routes,
            poll: epoll::create(epoll::CreateFlags::CLOEXEC)?,
            links: Table::default(),
            unflushed: Vec::new(),
            link_being_written: Key::default(),
            links_in_segment: Vec::new(),
            pools: HashMap::new(),
            token_sources: Vec::new(),
            slow_nodes: Vec::new(),
            write_links_until_us: 0,
            subscribers: Vec::new(),
            uncounted: VecDeque::new(),
            round_waiters: Vec::new(),
            has_disconnected_consumer: OnceCell::new(),
            unlinked: Vec::new(),
            redirected: Vec::new(),
            reroutes: 0,
            draining_since_us: None,
            clock_offset_ms: 0,
            now: Now::read(),
            rng: seeded_rng(),
            counters: Counters::default(),
        })
    }

    #[inline]
    pub(crate) fn now_us(&self) -> u64 {
        self.now.monotonic_us
    }

    /// Records that a client has begun to subscribe, or to cancel its blocked command. Rounds wait for both.
    pub(crate) fn add_subscriber(&mut self, client: Key) {
        self.subscribers.push(client);
        self.shared.unconfirmed_subscribers.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns whether a command needs a round, because it could serve a consumer that has disconnected.
    #[inline]
    pub(crate) fn may_serve_disconnected(&self, spec: &CommandSpec) -> bool {
        may_wake_consumer(spec) && self.has_disconnected_consumer()
    }

    #[inline(never)]
    pub(crate) fn has_disconnected_consumer(&self) -> bool {
        *self.has_disconnected_consumer.get_or_init(|| self.shared.consumers.may_have_disconnected())
    }

    /// Resolves a route. An operation that any node can answer avoids the slow nodes.
    #[inline]
    pub(crate) fn resolve(&self, route: Route) -> Destination {
        let responsive = if route == Route::Any { self.responsive_primary() } else { None };
        responsive.map_or_else(|| self.routes.resolve(route, self.now_us()), Destination::Node)
    }

    /// Returns the index of the first primary that is available and not slow.
    pub(crate) fn responsive_primary(&self) -> Option<usize> {
        self.routes
            .primaries()
            .iter()
            .position(|node| node.route.is_available && !self.slow_nodes.contains(&node.id))
    }

    /// Returns whether a route currently leads to a node.
    pub(crate) fn is_available(&self, route: Route) -> bool {
        matches!(self.resolve(route), Destination::Node(_))
    }

    /// Returns the pool of a profile, and creates it if necessary.
    pub(crate) fn pool(&mut self, profile: Profile) -> Rc<Pool> {
        let create = |profile: &Profile| Rc::new(Pool { profile: profile.clone(), ..Pool::default() });
        Rc::clone(self.pools.entry(profile).or_insert_with_key(create))
    }

    /// Returns one of the pool's shared links to a node, and opens it if necessary.
    #[inline]
    pub(crate) fn shared_link(
        &mut self,
        pool: &Rc<Pool>,
        node: usize,
        shared: SharedLink,
    ) -> Result<Key, Errno> {
        let key = pool.link_to(node, shared);
        if self.links.get(key).is_some() {
            return Ok(key);
        }
        let key = self.open_link(pool, node, Lane::Shared, shared, None)?;
        pool.set_link(node, shared, key);
        Ok(key)
    }

    #[cold]
    pub(crate) fn open_link(
        &mut self,
        pool: &Rc<Pool>,
        node: usize,
        lane: Lane,
        shared: SharedLink,
        owner: Option<&Client>,
    ) -> Result<Key, Errno> {
        let node = &self.routes.nodes[node];
        let (socket, transport) = link::connect(&node.route, &self.settings)?;
        let key = self.links.insert(|key| {
            let mut link = Link {
                key,
                connection: Connection::new(
                    self.poll.as_fd(),
                    LINK_TOKEN_BIT | key.to_bits(),
                    socket,
                    transport,
                )?,
                output: Reply::default(),
                scanner: Default::default(),
                pending: VecDeque::new(),
                unsent: 0,
                leading_error: None,
                pool: Rc::clone(pool),
                lane,
                shared,
                owner: owner.map_or(Key::default(), |client| client.key),
                node_id: node.id,
                awaits_handshake: true,
                setup_replies: 0,
                is_tracking: false,
                expects_stream: false,
                is_paused: false,
                retirement: None,
                is_being_replaced: false,
                is_confirmed: false,
                is_departing: false,
                allowed_commands: Vec::new(),
                scripts: Default::default(),
                has_published_notice: false,
                blocked_until_us: 0,
                active_us: self.now.monotonic_us,
                is_queued_for_flush: true,
            };
            link.write_handshake(&node.route, &self.settings.secret, self.options.purpose, owner);
            Ok::<_, Errno>(link)
        })?;
        self.unflushed.push(key);
        Ok(key)
    }

    /// Returns a link for writing, and schedules its flush.
    #[inline]
    pub(crate) fn link_for_writing(&mut self, key: Key) -> Option<&mut Link> {
        let link = self.links.get_mut(key)?;
        if !std::mem::replace(&mut link.is_queued_for_flush, true) {
            self.unflushed.push(key);
        }
        Some(link)
    }

    /// Returns the Unix time on the nodes, and the lifetime of their token sessions.
    #[inline]
    pub(crate) fn token_times_ms(&self) -> (i64, i64) {
        (self.now.unix_ms() + self.clock_offset_ms, self.settings.config.once_limits().ttl_ms)
    }

    /// Issues a token for an operation that is first sent to the node with this index.
    #[inline]
    pub(crate) fn issue_token(&mut self, node: usize) -> Token {
        if self.token_sources.len() <= node {
            self.token_sources.resize_with(node + 1, TokenSource::default);
        }
        let (now_ms, ttl_ms) = self.token_times_ms();
        self.token_sources[node].issue(now_ms, ttl_ms)
    }

    /// Switches to new routes. Returns the links whose node has left, failed or stopped being a primary.
    pub(crate) fn set_routes(&mut self, routes: Arc<Routes>) -> Vec<Key> {
        let previous = std::mem::replace(&mut self.routes, routes);
        self.links.values_mut().for_each(|link| link.pool.links.borrow_mut().clear());
        self.pools.values().for_each(|pool| pool.links.borrow_mut().clear());
        let mut obsolete = Vec::new();
        for link in self.links.values_mut() {
            let was_primary =
                previous.index_of(link.node_id).is_some_and(|index| previous.nodes[index].route.is_primary);
            let is_usable = |index: &usize| {
                let route = &self.routes.nodes[*index].route;
                route.is_available && (route.is_primary || !was_primary) && link.retirement.is_none()
            };
            match self.routes.index_of(link.node_id).filter(is_usable) {
                None => obsolete.push(link.key),
                Some(index) if link.lane == Lane::Shared => link.pool.set_link(index, link.shared, link.key),
                Some(_) => {}
            }
        }
        obsolete
    }
}
