//! The state that the threads of one port share.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pycluster_config::Config;
use pycluster_protocol::CommandTables;
use pycluster_system::clock::monotonic_us;
use pycluster_system::waker::Waker;
use pycluster_tls::TlsSetup;

use super::backend::ScriptCache;
use super::budget::{self, Claim};
use super::cache_port::Refusals;
use super::client::Redirects;
use super::consumers::Consumers;
use super::handoff::{Channel, Mailbox};
use super::routes::{NodeRoute, Routes};

/// The option that created a Redis-protocol port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// `--proxy-port`, and every memcached port.
    General,
    /// `--redis-port`: a replacement for one standalone server, with its own shard.
    Redis,
    /// `--cache-port`: all shards, for caches and sessions.
    Cache,
}

impl Purpose {
    /// Returns the kind of port, as error messages and INFO name it.
    pub(crate) fn port_kind(self) -> &'static str {
        match self {
            Self::General => "proxy port",
            Self::Redis => "Redis port",
            Self::Cache => "cache port",
        }
    }
}

/// The options of a port, which do not change while the proxy runs.
#[derive(Clone, Copy, Debug)]
pub struct PortOptions {
    pub port: u16,
    pub is_memcached: bool,
    pub purpose: Purpose,
    /// The database that a new client uses.
    pub database: usize,
    /// False for a plain port's shard, which has no slots.
    pub is_sharded: bool,
    /// Run any transaction that spans slots as one transaction per slot. A cache port always does that for a batch.
    pub splits_transactions: bool,
    /// How long a request waits for its shard.
    pub timeout_us: u64,
    pub workers: usize,
    pub commands: CommandTables,
}

/// The nodes' settings, which the proxy applies to its own clients too.
#[derive(Default)]
pub(crate) struct Settings {
    pub config: Config,
    pub tls: TlsSetup,
    pub secret: Vec<u8>,
}

/// The inbox and the statistics of a worker. The alignment keeps each worker's counters in its own cache lines.
#[repr(align(128))]
pub(crate) struct WorkerHandle {
    pub waker: Waker,
    pub accepted: Mutex<Vec<(OwnedFd, Claim)>>,
    pub(crate) handoff: Mailbox,
    /// The number of clients, including those in `accepted` and in a handoff.
    pub clients: AtomicU64,
    /// The number of clients that use TLS, as of the latest sweep. A handoff does not pass them.
    pub(crate) tls_clients: AtomicU64,
    pub links: AtomicU64,
    pub requests: AtomicU64,
    pub(crate) retries: AtomicU64,
    pub(crate) timeouts: AtomicU64,
    /// The latest round that the worker has completed, and the latest that it has started (`worker/rounds.rs`).
    pub(crate) completed_round: AtomicU64,
    pub(crate) awaited_round: AtomicU64,
    /// When the worker last woke up for its periodic tasks. The acceptor sets it for an unused worker.
    pub(crate) heartbeat_us: AtomicU64,
    /// The worker's clients, and the number of the CLIENT LIST for which it has listed them.
    pub(crate) client_list: Mutex<(u64, Vec<ClientLine>)>,
}

impl WorkerHandle {
    /// Returns whether the worker has a client or a link, and therefore periodic tasks.
    pub(crate) fn is_used(&self) -> bool {
        self.clients.load(Ordering::Relaxed) + self.links.load(Ordering::Relaxed) > 0
    }
}

/// A client's line in the reply to CLIENT LIST.
#[derive(Clone)]
pub(crate) struct ClientLine {
    pub id: u64,
    pub(crate) is_subscribed: bool,
    pub text: String,
}

/// The state that the threads of one port share.
pub(crate) struct Shared {
    pub options: PortOptions,
    pub settings: Mutex<Arc<Settings>>,
    pub routes: Mutex<Arc<Routes>>,
    pub scripts: Mutex<ScriptCache>,
    pub redirects: Mutex<Redirects>,
    pub refusals: Mutex<Refusals>,
    pub consumers: Consumers,
    pub workers: Vec<WorkerHandle>,
    pub(crate) acceptor_waker: Waker,
    /// The descriptors that the port needs even without clients.
    pub(crate) claim: Mutex<Claim>,
    /// A claim for each client that the predecessor has yet to pass.
    pub(crate) expected_clients: Mutex<Vec<Claim>>,
    /// Whether the acceptor takes new connections. It holds the lock until it has admitted or refused one.
    pub(crate) is_admitting: Mutex<bool>,
    /// The kernel's IDs of the workers and the acceptor that have started.
    pub(crate) thread_ids: Mutex<Vec<i32>>,
    /// The time at which a drain closes the remaining clients, or `u64::MAX` while the proxy is not draining.
    pub(crate) drain_deadline_us: AtomicU64,
    /// The acceptor has stopped, so the workers drain their clients.
    pub(crate) is_draining: AtomicBool,
    /// The proxy that takes over the clients once the acceptor has stopped.
    pub(crate) successor: Mutex<Option<Channel>>,
    pub(crate) passed_clients: AtomicU64,
    pub failure: Mutex<Option<String>>,
    pub connections_received: AtomicU64,
    pub connections_rejected: AtomicU64,
    /// The monotonic time of the latest rejected connection, or 0 if there has been none.
    pub(crate) last_rejection_us: AtomicU64,
    /// The numbers of clients that were closed at their own limits, and at a limit for all clients.
    pub(crate) query_limit_disconnections: AtomicU64,
    pub(crate) output_limit_disconnections: AtomicU64,
    pub(crate) evicted_clients: AtomicU64,
    /// The number of panics that the workers have contained.
    pub(crate) panics: AtomicU64,
    /// The number of subscribers that were disconnected because their link had failed.
    pub(crate) subscription_gaps: AtomicU64,
    pub(crate) last_client_id: AtomicU64,
    pub(crate) latest_round: AtomicU64,
    /// The number of subscribers for which a round would wait, summed over the workers.
    pub(crate) unconfirmed_subscribers: AtomicU64,
    pub(crate) client_lists_requested: AtomicU64,
}

impl Shared {
    pub(crate) fn new(options: PortOptions) -> io::Result<Self> {
        let handle = |_| {
            let [clients, links, requests, retries, timeouts, completed_round, awaited_round] =
                Default::default();
            Ok(WorkerHandle {
                waker: Waker::new()?,
                accepted: Mutex::default(),
                handoff: Mailbox::default(),
                clients,
                tls_clients: AtomicU64::new(0),
                links,
                requests,
                retries,
                timeouts,
                completed_round,
                awaited_round,
                heartbeat_us: AtomicU64::new(monotonic_us()),
                client_list: Mutex::default(),
            })
        };
        Ok(Self {
            options,
            settings: Mutex::default(),
            routes: Mutex::default(),
            scripts: Mutex::default(),
            redirects: Mutex::default(),
            refusals: Mutex::default(),
            consumers: Consumers::new()?,
            workers: (0..options.workers.max(1)).map(handle).collect::<io::Result<_>>()?,
            acceptor_waker: Waker::new()?,
            claim: Mutex::new(Claim::for_port(options.workers, 0)),
            expected_clients: Mutex::default(),
            is_admitting: Mutex::new(true),
            thread_ids: Mutex::default(),
            drain_deadline_us: AtomicU64::new(u64::MAX),
            is_draining: AtomicBool::new(false),
            successor: Mutex::default(),
            passed_clients: AtomicU64::new(0),
            failure: Mutex::default(),
            connections_received: AtomicU64::new(0),
            connections_rejected: AtomicU64::new(0),
            last_rejection_us: AtomicU64::new(0),
            query_limit_disconnections: AtomicU64::new(0),
            output_limit_disconnections: AtomicU64::new(0),
            evicted_clients: AtomicU64::new(0),
            panics: AtomicU64::new(0),
            subscription_gaps: AtomicU64::new(0),
            last_client_id: AtomicU64::new(0),
            latest_round: AtomicU64::new(0),
            unconfirmed_subscribers: AtomicU64::new(0),
            client_lists_requested: AtomicU64::new(0),
        })
    }

    /// Returns the worker with the fewest clients, and its index.
    pub(crate) fn least_busy_worker(&self) -> (usize, &WorkerHandle) {
        let workers = self.workers.iter().enumerate();
        workers.min_by_key(|(_, worker)| worker.clients.load(Ordering::Relaxed)).expect("a port has a worker")
    }

    /// Replaces the routes, and wakes the workers if they have changed.
    pub(crate) fn set_routes(&self, nodes: Vec<NodeRoute>, now_us: u64) {
        let mut routes = lock(&self.routes);
        if let Some(changed) = Routes::after(&routes, nodes, self.options.is_sharded, now_us) {
            *lock(&self.claim) = Claim::for_port(self.workers.len(), changed.primaries().len());
            *routes = Arc::new(changed);
            drop(routes);
            self.wake_workers();
        }
    }

    pub(crate) fn wake_workers(&self) {
        self.workers.iter().for_each(|worker| worker.waker.wake());
    }

    /// Makes the acceptor stop and the workers drain their clients.
    pub(crate) fn stop_accepting(&self) {
        self.is_draining.store(true, Ordering::SeqCst);
        self.acceptor_waker.wake();
        self.wake_workers();
    }

    pub(crate) fn has_unconfirmed_subscriptions(&self) -> bool {
        self.unconfirmed_subscribers.load(Ordering::SeqCst) > 0
    }

    pub(crate) fn count_rejected_connection(&self) {
        self.connections_rejected.fetch_add(1, Ordering::Relaxed);
        self.last_rejection_us.store(monotonic_us(), Ordering::Relaxed);
    }

    pub(crate) fn connected_clients(&self) -> u64 {
        self.sum(|worker| &worker.clients)
    }

    pub(crate) fn stats(&self) -> [(&'static str, u64); 13] {
        [
            ("workers", self.workers.len() as u64),
            ("connected_clients", self.connected_clients()),
            ("tls_clients", self.sum(|worker| &worker.tls_clients).min(self.connected_clients())),
            ("clients_max", budget::clients_max()),
            ("node_connections", self.sum(|worker| &worker.links)),
            ("connections_received", self.connections_received.load(Ordering::Relaxed)),
            ("rejected_connections", self.connections_rejected.load(Ordering::Relaxed)),
            ("requests", self.sum(|worker| &worker.requests)),
            ("retries", self.sum(|worker| &worker.retries)),
            ("timeouts", self.sum(|worker| &worker.timeouts)),
            ("refused_commands", lock(&self.refusals).total),
            ("subscription_gaps", self.subscription_gaps.load(Ordering::Relaxed)),
            ("panics", self.panics.load(Ordering::Relaxed)),
        ]
    }

    pub(crate) fn sum(&self, counter: impl Fn(&WorkerHandle) -> &AtomicU64) -> u64 {
        self.workers.iter().map(|worker| counter(worker).load(Ordering::Relaxed)).sum()
    }
}

/// Locks a mutex, ignoring poisoning: a panic must not spread to other clients, and each guarded value stays usable.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
