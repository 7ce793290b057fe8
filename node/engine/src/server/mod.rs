//! The node: [`Server`] holds all state except the keyspace, and [`Core`] holds both.
//!
//! Each subsystem has its own module, which does not depend on this module. This module contains the logic
//! that spans several subsystems.

pub mod aof;
mod changed_keys;
pub mod clients;
mod core;
mod defragmentation;
mod delayed_flush;
mod eviction_advisor;
mod export;
mod foreign_slots;
mod hot_keys;
mod housekeeping;
mod loading;
mod notify;
pub mod observe;
pub mod replication;
mod settings;
pub mod snapshots;
mod tls;

pub use self::core::Core;
pub use housekeeping::{BUSY_INTERVAL_MS, NextTick};
pub use loading::{Job, LoadError, LoadErrorCause, Progress};

use crate::access::AccessControl;
use crate::aof::Aof;
use crate::changes::{BlockedClients, Changes, Watches};
use crate::clients::{
    CHUNK_CLOSE_COST, CachedTransaction, Client, ClientKey, ClientMemory, Clients, ControlQueue, Pauses,
    SessionFlags, SleepingClients, WaitReason,
};
use crate::clock::{Now, Rng};
use crate::command_table::{CommandSpec, Registry, RenamedCommands};
use crate::config::Config;
use crate::disk::FileLocks;
use crate::evict::Advisor;
use crate::export::Export;
use crate::hot_keys::HotKeys;
use crate::links::Peers;
use crate::memory_limit::MemoryPressure;
use crate::migration::Migrations;
use crate::observe::{CommandLogs, CommandStats, HeartbeatPage, LatencyEvent, LatencyMonitor, Stats};
use crate::ownership::{Imports, Lease, Topology};
use crate::pubsub::PubSub;
use crate::replication::{ChangeOffsets, History, Replication, Stream, new_replication_id};
use crate::scripts::{Functions, Libraries, Scripts};
use crate::snapshot::{SaveState, Snapshots};
use crate::tls::TlsSetup;
use crate::tracking::Tracking;
use clients::DeferredClients;
use defragmentation::DefragmentationPace;
use housekeeping::Housekeeping;
use loading::Loading;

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
    /// Whether a cluster map decides what this node owns. This can be true without cluster mode and hash
    /// slots.
    pub is_member: bool,
    /// Whether this node currently accepts the clients of its plain port.
    pub serves_plain_port: bool,
    pub config: Config,
    /// The command table.
    pub commands: &'static Registry,
    /// Renamed commands, or `None` if there are none.
    pub renamed: Option<Box<RenamedCommands>>,
    /// The config file path reported by INFO, or empty if there is none.
    pub config_file: String,
    /// The TLS configuration for incoming and outgoing connections.
    pub tls: TlsSetup,
    /// When the certificate files were last checked for changes, on the monotonic clock.
    tls_checked_us: u64,
    pub access: AccessControl,
    pub clients: Clients,
    pub client_memory: ClientMemory,
    pub stats: Stats,
    pub command_logs: CommandLogs,
    pub latency: LatencyMonitor,
    pub hot_keys: HotKeys,
    /// Whether every command is inspected after it has run, not only slow or large ones.
    pub inspects_all_commands: bool,
    pub housekeeping: Housekeeping,
    pub defragmentation: DefragmentationPace,
    pub advisor: Advisor,
    pub pressure: MemoryPressure,
    pub stream: Stream,
    /// The number of the keyspace's pending effects that are already in the stream.
    effects_replicated: usize,
    pub replication: Replication,
    pub aof: Aof,
    pub deferred_clients: DeferredClients,
    pub changes: Changes,
    pub watches: Watches,
    pub tracking: Tracking,
    pub spare_transaction: CachedTransaction,
    pub blocking: BlockedClients,
    pub pubsub: PubSub,
    pub sleepers: SleepingClients,
    pub peers: Peers,
    pub topology: Topology,
    pub control: ControlQueue,
    pub snapshots: Snapshots,
    pub migrations: Migrations,
    /// The export of slots to another node, if any.
    pub export: Option<Box<Export>>,
    /// Slots being imported from other nodes.
    pub imports: Imports,
    /// The lock on the data directory.
    pub file_locks: FileLocks,
    pub saves: SaveState,
    pub libraries: Libraries,
    pub scripts: Scripts,
    pub functions: Functions,
    pub rng: Rng,
    /// The cached time. It is refreshed for each batch of requests and after a slow command.
    pub now: Now,
    /// Whether a slow command has made `now` stale, so that it must be refreshed before the next client is
    /// served.
    pub is_time_stale: bool,
    pub started: Now,
    /// Memory usage at startup, in bytes.
    pub startup_bytes: u64,
    /// The listening ports. INFO reports the first.
    pub ports: Vec<u16>,
    /// The memcached ports, each with the database that it serves.
    pub memcached_ports: Vec<(u16, usize)>,
    /// The path of the plain port's Unix socket, or empty if there is none.
    pub plain_unix_socket: String,
    /// Clients in MONITOR mode.
    pub monitors: Vec<ClientKey>,
    /// The active client and write pauses.
    pub pauses: Pauses,
    /// During shutdown, the node waits for its replicas until this deadline, on the monotonic clock.
    pub shutdown_deadline_us: Option<u64>,
    /// The client that has requested an AOF reload, which the reactor performs.
    pub aof_reload: Option<ClientKey>,
    pub heartbeat: HeartbeatPage,
    pub lease: Lease,
    /// The stream offset of each slot's latest change. Maintained by a primary in acknowledged mode.
    change_offsets: ChangeOffsets,
    pub loading: Loading,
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
        let replication = Replication::new(History::new(new_replication_id(&mut rng)));
        let is_member = identity.cluster;
        Self {
            is_member,
            serves_plain_port: false,
            identity,
            config,
            commands,
            renamed: None,
            config_file: String::new(),
            tls: TlsSetup::default(),
            tls_checked_us: 0,
            access: AccessControl::default(),
            clients: Clients::default(),
            client_memory: ClientMemory::default(),
            stats: Stats::new(commands.all().count()),
            command_logs: CommandLogs::default(),
            latency: LatencyMonitor::default(),
            hot_keys: HotKeys::default(),
            inspects_all_commands: false,
            housekeeping: Housekeeping::default(),
            defragmentation: DefragmentationPace::default(),
            advisor: Advisor::default(),
            pressure: MemoryPressure::default(),
            stream: Stream::default(),
            effects_replicated: 0,
            replication,
            aof: Aof::default(),
            deferred_clients: DeferredClients::default(),
            changes: Changes::default(),
            watches: Watches::default(),
            tracking: Tracking::default(),
            spare_transaction: CachedTransaction::default(),
            blocking: BlockedClients::default(),
            pubsub: PubSub::new(is_member),
            sleepers: SleepingClients::default(),
            peers: Peers::default(),
            topology: Topology::default(),
            control: ControlQueue::default(),
            snapshots: Snapshots::default(),
            migrations: Migrations::new(None),
            export: None,
            imports: Imports::default(),
            file_locks: FileLocks::default(),
            saves: SaveState::new(now),
            libraries: Libraries::default(),
            scripts: Scripts::default(),
            functions: Functions::default(),
            rng,
            now,
            is_time_stale: false,
            started: now,
            startup_bytes: 0,
            ports: Vec::new(),
            memcached_ports: Vec::new(),
            plain_unix_socket: String::new(),
            monitors: Vec::new(),
            pauses: Pauses::default(),
            shutdown_deadline_us: None,
            aof_reload: None,
            heartbeat: HeartbeatPage::default(),
            lease: Lease::default(),
            change_offsets: ChangeOffsets::default(),
            loading: Loading::default(),
        }
    }

    /// Iterates over all commands with their statistics.
    pub fn command_stats(&self) -> impl Iterator<Item = (&'static CommandSpec, &CommandStats)> {
        self.commands.all().zip(&self.stats.commands)
    }

    /// Returns a phase between 0 and 1 that staggers periodic work, such as saves, among the nodes of a host.
    /// It is 0 for a standalone node, and derived from the port for cluster members, whose ports are
    /// consecutive.
    pub fn stagger_phase(&self) -> f64 {
        /// The fractional parts of consecutive multiples of this constant are evenly spread, however many
        /// there are.
        const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;
        let port = self.ports.first().filter(|_| self.is_member);
        port.map_or(0.0, |port| (f64::from(*port) * GOLDEN_RATIO).fract())
    }

    /// Records an event in the latency monitor if it reaches the threshold.
    #[inline]
    pub fn record_latency(&mut self, event: LatencyEvent, elapsed_us: u64) {
        let threshold_ms = self.config.latency_monitor_threshold;
        self.latency.record(event, threshold_ms, self.now.unix_ms() / 1_000, elapsed_us);
    }
}

impl Server {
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
            self.monitors.retain(|key| *key != client.key);
        }
        self.client_memory.remove_client(client);
        self.clients.buffers.remove_client(&mut client.session);
        if client.session.flags.contains(SessionFlags::SLOT_IMPORT) {
            self.imports.remove(client.key);
        }
        self.replication.remove_replica(&client.session, self.now.monotonic_us);
        self.replication.on_upstream_closed(&client.session, self.now.monotonic_us);
        if client.session.waiting == WaitReason::Replicas {
            self.replication.waits.remove(client.key);
        }
        self.discard_transaction(&mut client.session);
        self.blocking.unblock(&mut self.changes, &mut client.session);
        self.pubsub.unsubscribe_all(&mut client.session);
        self.disable_tracking(&mut client.session);
    }
}
