//! The proxy: serves a cluster's slots, or a plain port's shard, as one standalone Redis or memcached server.
//!
//! An acceptor thread hands each connection to a worker thread. A worker turns its clients' requests into
//! operations (`client/batch.rs`), sends them over its links to the nodes (`backend/`), and retries them
//! until they succeed or time out (`client/schedule.rs`). Workers share only the routes, the settings and the
//! script cache. `pycluster_protocol::proxy_link` defines the links.

mod acceptor;
mod backend;
mod budget;
mod cache_port;
mod client;
mod connection;
mod consumers;
mod handoff;
mod ledger;
mod memcached;
mod redis;
mod refusal;
mod routes;
mod shared;
mod table;
mod worker;

pub use cache_port::RefusedClient;
pub use routes::NodeRoute;
pub use shared::{PortOptions, Purpose};

use std::io;
use std::os::fd::OwnedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use pycluster_config::Config;
use pycluster_system::clock::monotonic_us;
use pycluster_tls::TlsSetup;

use budget::Claim;
use handoff::Channel;
use shared::{Settings, Shared, lock};

const HEARTBEAT_AGE_US_MAX: u64 = 1_000_000;

/// The proxy of one port. Dropping it closes all connections.
pub struct Proxy {
    shared: Arc<Shared>,
    listeners: Vec<OwnedFd>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Proxy {
    /// Creates a proxy that does not accept connections yet.
    ///
    /// # Errors
    /// Fails if the file descriptor limit is reached.
    pub fn new(options: PortOptions, listeners: Vec<OwnedFd>) -> io::Result<Self> {
        Ok(Self { shared: Arc::new(Shared::new(options)?), listeners, threads: Mutex::default() })
    }

    /// Applies the nodes' settings, and the secret with which the proxy authenticates to the nodes.
    ///
    /// # Errors
    /// A setting or a certificate is invalid. The previous settings stay in effect.
    pub fn configure<T: AsRef<[u8]>>(
        &self,
        settings: impl IntoIterator<Item = (T, T)>,
        secret: &[u8],
    ) -> Result<(), String> {
        let mut config = Config::default();
        config.set_at_start(settings).map_err(|error| error.to_string())?;
        config.tls.is_member = true;
        pycluster_system::tcp_liveness::set_node_timeout(config.node_timeout_ms());
        budget::raise_limit(config.maxclients as u64);
        let tls = TlsSetup::new(&config.tls)?;
        *lock(&self.shared.settings) = Arc::new(Settings { config, tls, secret: secret.to_vec() });
        self.shared.wake_workers();
        Ok(())
    }

    /// Replaces the routes.
    pub fn set_nodes(&self, nodes: Vec<NodeRoute>) {
        self.shared.set_routes(nodes, monotonic_us());
    }

    /// Keeps room for the clients that the predecessor will pass, so that new clients cannot displace them.
    pub fn expect_clients(&self, count: usize) {
        lock(&self.shared.expected_clients).resize_with(count, Claim::for_passed_client);
    }

    /// Leaves all further connections in the listeners' backlog.
    pub fn stop_admitting(&self) {
        *lock(&self.shared.is_admitting) = false;
    }

    /// Starts the threads. `predecessor` is the socket over which another proxy passes its clients.
    ///
    /// # Errors
    /// Fails if a thread cannot be created.
    pub fn start(&mut self, predecessor: Option<OwnedFd>) -> io::Result<()> {
        for index in 0..self.shared.workers.len() {
            self.spawn("proxy-worker", move |shared| worker::Worker::new(shared, index)?.run())?;
        }
        let listeners = std::mem::take(&mut self.listeners);
        let predecessor = predecessor.map(Channel::new);
        self.spawn("proxy-acceptor", move |shared| acceptor::run(&shared, listeners, predecessor.as_ref()))
    }

    /// Returns the gauges and counters, summed over the workers.
    pub fn stats(&self) -> [(&'static str, u64); 13] {
        self.shared.stats()
    }

    /// Returns the seconds since the port last rejected a connection, if it has ever done so.
    pub fn rejection_age_s(&self) -> Option<u64> {
        let at_us = self.shared.last_rejection_us.load(Ordering::Relaxed);
        (at_us > 0).then(|| monotonic_us().saturating_sub(at_us) / 1_000_000)
    }

    /// Returns the number of requests so far.
    pub fn requests(&self) -> u64 {
        self.shared.sum(|worker| &worker.requests)
    }

    /// Returns the kernel's IDs of the threads that have started.
    pub fn thread_ids(&self) -> Vec<i32> {
        lock(&self.shared.thread_ids).clone()
    }

    /// Returns the clients that recently sent a command that needs a Redis port, or `None` if this is no cache port.
    pub fn refused_clients(&self) -> Option<Vec<RefusedClient>> {
        (self.shared.options.purpose == Purpose::Cache)
            .then(|| lock(&self.shared.refusals).recent_clients(monotonic_us()))
    }

    /// Returns the reason why a thread has stopped, if one has.
    pub fn failure(&self) -> Option<String> {
        lock(&self.shared.failure).clone()
    }

    /// Returns whether a worker or the acceptor has missed its heartbeats for a second.
    pub fn is_stalled(&self) -> bool {
        let limit_us = monotonic_us().saturating_sub(HEARTBEAT_AGE_US_MAX);
        self.shared.workers.iter().any(|worker| worker.heartbeat_us.load(Ordering::Relaxed) < limit_us)
    }

    /// Stops accepting, closes each client once it has its last reply or after `timeout`, and joins the threads.
    /// With the socket of a `successor`, the plaintext clients are passed on instead. Returns their number.
    pub fn drain(&self, timeout: Duration, successor: Option<OwnedFd>) -> u64 {
        *lock(&self.shared.successor) = successor.map(Channel::new);
        let deadline_us = monotonic_us().saturating_add(timeout.as_micros() as u64);
        self.shared.drain_deadline_us.store(deadline_us, Ordering::SeqCst);
        self.shared.acceptor_waker.wake();
        for thread in lock(&self.threads).drain(..) {
            // The thread catches its panics, and has recorded them as its failure.
            let _ = thread.join();
        }
        self.shared.passed_clients.load(Ordering::SeqCst)
    }

    fn spawn(
        &self,
        name: &str,
        run: impl FnOnce(Arc<Shared>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        let spawned = thread::Builder::new().name(name.to_owned()).spawn(move || {
            lock(&shared.thread_ids).push(rustix::thread::gettid().as_raw_pid());
            let failure = match catch_unwind(AssertUnwindSafe(|| run(Arc::clone(&shared)))) {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "a thread panicked".to_owned(),
            };
            lock(&shared.failure).get_or_insert(failure);
            shared.stop_accepting();
        });
        // Without an acceptor, nothing else would stop the workers that have already started.
        lock(&self.threads).push(spawned.inspect_err(|_| self.shared.stop_accepting())?);
        Ok(())
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.drain(Duration::ZERO, None);
    }
}
