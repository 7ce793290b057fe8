//! The groups of related components that make up a [`Server`](super::Server).

use std::hash::{BuildHasher, RandomState};

use pycluster_store::evict::Advisor;
use pycluster_system::clock::Now;

use super::clients::DeferredClients;
use super::loading::Loading;
use super::reclaim::DefragmentationPace;
use crate::changes::{BlockedClients, Watches};
use crate::clients::{CachedTransaction, ClientKey, ClientMemory, ControlQueue, Pauses, SleepingClients};
use crate::cluster::export::Export;
use crate::cluster::migration::Migrations;
use crate::cluster::ownership::{Imports, Lease, Topology};
use crate::cluster::search_coordinator::SearchCoordinator;
use crate::limits::compression::Allowance;
use crate::limits::host_memory::HostMemory;
use crate::limits::memory::MemoryPressure;
use crate::observe::hot_keys::HotKeys;
use crate::observe::{CommandLogs, HeartbeatPage, LatencyMonitor, Stats};
use crate::persistence::aof::Aof;
use crate::persistence::disk::FileLocks;
use crate::persistence::snapshot::{SaveState, Snapshots};
use crate::scripts::{Functions, Libraries, Scripts};

/// The startup and shutdown state of the process.
#[derive(Debug, Default)]
pub struct Lifecycle {
    /// The config file path reported by INFO, or empty if there is none.
    pub config_file: String,
    pub started: Now,
    /// During shutdown, the node waits for its replicas until this deadline, on the monotonic clock.
    pub shutdown_deadline_us: Option<u64>,
}

/// The addresses on which the node accepts clients. The reactor owns the sockets.
#[derive(Debug, Default)]
pub struct Listeners {
    /// The listening ports. INFO reports the first.
    pub ports: Vec<u16>,
    /// The memcached ports, each with the database that it serves.
    pub memcached_ports: Vec<(u16, usize)>,
    /// The path of the plain port's Unix socket, or empty if there is none.
    pub plain_unix_socket: String,
    /// Whether this node currently accepts the clients of its plain port.
    pub serves_plain_port: bool,
}

/// The clients whose requests or replies are suspended, by cause.
#[derive(Debug, Default)]
pub struct WaitingClients {
    pub blocking: BlockedClients,
    pub deferred: DeferredClients,
    pub sleepers: SleepingClients,
    pub control: ControlQueue,
    /// The active client and write pauses.
    pub pauses: Pauses,
}

/// The MULTI and WATCH state that clients share.
#[derive(Debug, Default)]
pub struct Transactions {
    pub watches: Watches,
    pub spare: CachedTransaction,
}

/// Statistics, logs and other records of the node's activity.
#[derive(Debug)]
pub struct Monitoring {
    pub stats: Stats,
    pub command_logs: CommandLogs,
    pub latency: LatencyMonitor,
    pub hot_keys: HotKeys,
    /// Whether every command is inspected after it has run, not only slow or large ones.
    pub inspects_all_commands: bool,
    /// Clients in MONITOR mode.
    pub monitors: Vec<ClientKey>,
    pub heartbeat: HeartbeatPage,
    /// The clock ticks at the end of the last command. The reactor takes this value to save a clock read.
    pub command_end_ticks: Option<u64>,
}

impl Monitoring {
    pub(super) fn new(commands_count: usize) -> Self {
        Self {
            stats: Stats::new(commands_count),
            command_logs: CommandLogs::default(),
            latency: LatencyMonitor::default(),
            hot_keys: HotKeys::default(),
            inspects_all_commands: false,
            monitors: Vec::new(),
            heartbeat: HeartbeatPage::default(),
            command_end_ticks: None,
        }
    }
}

/// The state of the memory limits and of defragmentation.
#[derive(Debug, Default)]
pub struct MemoryManagement {
    pub pressure: MemoryPressure,
    pub host: HostMemory,
    pub(crate) advisor: Advisor,
    pub defragmentation: DefragmentationPace,
    pub(crate) allowance: Allowance,
    /// The node whose `maxmemory` limits the shard; empty if all nodes have the same limit.
    pub(crate) smallest_node: String,
    pub clients: ClientMemory,
    /// The size of the clients' buffers at which the spare memory is measured again.
    pub(crate) next_buffer_check_bytes: u64,
    /// Whether the buffers exceeded the spare memory at that measurement.
    pub(crate) is_short: bool,
    /// The time of the latest check, if writes had to wait for a snapshot's disk then.
    pub(crate) snapshot_queue_full_at_ms: Option<u64>,
    /// Memory usage at startup, in bytes.
    pub startup_bytes: u64,
}

/// The append-only file and snapshots, and the loading of both.
#[derive(Debug)]
pub struct Persistence {
    pub aof: Aof,
    /// The client that has requested an AOF reload, which the reactor performs.
    pub aof_reload: Option<ClientKey>,
    pub snapshots: Snapshots,
    pub saves: SaveState,
    pub loading: Loading,
    /// The lock on the data directory.
    pub file_locks: FileLocks,
}

impl Persistence {
    pub(super) fn new(now: Now) -> Self {
        Self {
            aof: Aof::default(),
            aof_reload: None,
            snapshots: Snapshots::default(),
            saves: SaveState::new(now),
            loading: Loading::default(),
            file_locks: FileLocks::default(),
        }
    }
}

/// The slots that this node serves, and the slots and keys that are moving to or from other nodes.
#[derive(Debug)]
pub struct Ownership {
    /// Whether a cluster map decides what this node owns. This can be true without cluster mode and hash
    /// slots.
    pub is_member: bool,
    pub topology: Topology,
    /// Changes whenever the shard's slots or open slots change. It starts at a random value, so that the versions
    /// of two processes differ.
    pub slots_version: u64,
    pub lease: Lease,
    /// Slots being imported from other nodes.
    pub imports: Imports,
    /// The export of slots to another node, if any.
    pub export: Option<Box<Export>>,
    pub migrations: Migrations,
    /// The search commands that are running on the primaries of all shards.
    pub search: SearchCoordinator,
}

impl Ownership {
    pub(super) fn new(is_member: bool) -> Self {
        Self {
            is_member,
            topology: Topology::default(),
            slots_version: RandomState::new().hash_one(()),
            lease: Lease::default(),
            imports: Imports::default(),
            export: None,
            migrations: Migrations::new(None),
            search: SearchCoordinator::default(),
        }
    }
}

/// EVAL scripts, and function libraries as source code and in loaded form.
#[derive(Debug, Default)]
pub struct Scripting {
    pub scripts: Scripts,
    pub libraries: Libraries,
    pub functions: Functions,
}
