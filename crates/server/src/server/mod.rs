//! The node: [`Server`] holds all state except the keyspace, and [`Core`] holds both.
//!
//! Each subsystem has its own module, which does not depend on this module. This module contains the logic
//! that spans several subsystems.

pub mod aof;
mod changed_keys;
pub mod clients;
mod core;
mod delayed_flush;
mod eviction_advisor;
mod export;
mod foreign_slots;
mod hot_keys;
pub mod housekeeping;
pub mod loading;
mod notify;
pub mod observe;
mod reclaim;
pub mod replication;
mod search;
mod settings;
mod slot_horizons;
pub mod snapshots;
mod subsystems;
mod tls;

pub use self::core::Core;
pub use housekeeping::{BUSY_INTERVAL_MS, NextTick};
pub use loading::{Job, LoadError, LoadErrorCause, Progress};

use pycluster_config::Config;
use pycluster_hashing::Rng;
use pycluster_protocol::{CommandSpec, Registry};
use pycluster_system::clock::Now;
use pycluster_tls::TlsSetup;

use crate::access::AccessControl;
use crate::changes::Changes;
use crate::clients::{CHUNK_CLOSE_COST, Client, Clients, SessionFlags, WaitReason};
use crate::cluster::links::Peers;
use crate::observe::{CommandStats, LatencyEvent};
use crate::pubsub::PubSub;
use crate::replication::{History, Replication, Stream, new_replication_id};
use crate::tracking::Tracking;
use clients::CommandNames;
use housekeeping::Housekeeping;
use subsystems::{
    Lifecycle, Listeners, MemoryManagement, Monitoring, Ownership, Persistence, Scripting, Transactions,
    WaitingClients,
};

/// The identity of a node, as reported by INFO and CLUSTER.
#[derive(Clone, Debug)]
pub struct Identity {
    /// 40 hex digits.
    pub node_id: String,
    /// 40 hex digits, regenerated at every start.
    pub run_id: String,
    /// Whether the node runs in cluster mode, with hash slots.
    pub cluster: bool,
}

/// All state of a node except the keyspace.
#[derive(Debug)]
pub struct Server {
    pub identity: Identity,
    pub lifecycle: Lifecycle,
    pub config: Config,
    pub commands: CommandNames,
    pub listeners: Listeners,
    /// The TLS configuration for incoming and outgoing connections.
    pub tls: TlsSetup,
    pub access: AccessControl,
    pub clients: Clients,
    pub waiting: WaitingClients,
    pub transactions: Transactions,
    pub changes: Changes,
    pub tracking: Tracking,
    pub pubsub: PubSub,
    pub peers: Peers,
    pub scripting: Scripting,
    pub stream: Stream,
    pub replication: Replication,
    pub persistence: Persistence,
    pub ownership: Ownership,
    pub memory: MemoryManagement,
    pub monitoring: Monitoring,
    pub housekeeping: Housekeeping,
    pub rng: Rng,
    /// The cached time. It is refreshed for each batch of requests and after a slow command.
    pub now: Now,
    /// Whether a slow command has made `now` stale, so that it must be refreshed before the next client is
    /// served.
    pub(crate) is_time_stale: bool,
}

impl Server {
    /// Creates a server with zeroed statistics and no clients.
    pub fn new(
        identity: Identity,
        config: Config,
        commands: &'static Registry,
        mut rng: Rng,
        now: Now,
    ) -> Self {
        let is_member = identity.cluster;
        Self {
            identity,
            lifecycle: Lifecycle { started: now, ..Lifecycle::default() },
            config,
            commands: CommandNames { registry: commands, renamed: None },
            listeners: Listeners::default(),
            tls: TlsSetup::default(),
            access: AccessControl::default(),
            clients: Clients::default(),
            waiting: WaitingClients::default(),
            transactions: Transactions::default(),
            changes: Changes::default(),
            tracking: Tracking::default(),
            pubsub: PubSub::new(is_member),
            peers: Peers::default(),
            scripting: Scripting::default(),
            stream: Stream::default(),
            replication: Replication::new(History::new(new_replication_id(&mut rng))),
            persistence: Persistence::new(now),
            ownership: Ownership::new(is_member),
            memory: MemoryManagement::default(),
            monitoring: Monitoring::new(commands.all().count()),
            housekeeping: Housekeeping::default(),
            rng,
            now,
            is_time_stale: false,
        }
    }

    /// Iterates over all commands with their statistics.
    pub fn command_stats(&self) -> impl Iterator<Item = (&'static CommandSpec, &CommandStats)> {
        self.commands.registry.all().zip(&self.monitoring.stats.commands)
    }

    /// Returns a phase between 0 and 1 that staggers periodic work, such as saves, among the nodes of a host.
    /// It is 0 for a standalone node, and derived from the port for cluster members, whose ports are
    /// consecutive.
    pub(crate) fn stagger_phase(&self) -> f64 {
        /// The fractional parts of consecutive multiples of this constant are evenly spread, however many
        /// there are.
        const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;
        let port = self.listeners.ports.first().filter(|_| self.ownership.is_member);
        port.map_or(0.0, |port| (f64::from(*port) * GOLDEN_RATIO).fract())
    }

    /// Records an event in the latency monitor if it reaches the threshold.
    #[inline]
    pub fn record_latency(&mut self, event: LatencyEvent, elapsed_us: u64) {
        let threshold_ms = self.config.latency_monitor_threshold;
        self.monitoring.latency.record(event, threshold_ms, self.now.unix_ms() / 1_000, elapsed_us);
    }

    /// Incrementally frees the state of a closing client. Does about `work_max` units of
    /// [`Client::close_cost`], and returns the amount done.
    pub fn cleanup_client_step(&mut self, client: &mut Client, work_max: usize) -> usize {
        let mut work = 0;
        while work < work_max && client.backlog.pop().is_some() {
            work += CHUNK_CLOSE_COST;
        }
        let watched = client.session.transaction.as_deref_mut();
        work +=
            watched.map_or(0, |transaction| self.unwatch_batch(transaction, work_max.saturating_sub(work)));
        work + self.pubsub.unsubscribe_up_to(&mut client.session, work_max.saturating_sub(work))
    }

    /// Removes all remaining state of a closing client.
    pub fn cleanup_client(&mut self, client: &mut Client) {
        if client.session.flags.contains(SessionFlags::MONITOR) {
            self.monitoring.monitors.retain(|key| *key != client.key);
        }
        if client.session.flags.contains(SessionFlags::DEDICATED_LINK) {
            self.remove_dedicated_link(&client.session);
        }
        self.memory.clients.remove_client(client);
        self.clients.buffers.remove_client(&mut client.session);
        if client.session.flags.contains(SessionFlags::SLOT_IMPORT) {
            self.ownership.imports.remove(client.key);
        }
        self.replication.remove_replica(&client.session, self.now.monotonic_us);
        self.replication.on_upstream_closed(&client.session, self.now.monotonic_us);
        if client.session.waiting == WaitReason::Replicas {
            self.replication.waits.remove(client.key);
        }
        self.discard_transaction(&mut client.session);
        self.waiting.blocking.unblock(&mut self.changes, &mut client.session);
        self.pubsub.unsubscribe_all(&mut client.session);
        self.disable_tracking(&mut client.session);
    }
}
