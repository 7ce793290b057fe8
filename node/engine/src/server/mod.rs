//! The node: [`Server`] has all that it holds beside its keys, [`Core`] has both.
//!
//! Each mechanism has a module of its own, which knows nothing of this one. Here is what concerns several of them.

mod advice;
pub mod aof;
mod changed_keys;
pub mod clients;
mod core;
mod defragmentation;
mod export;
mod flushes;
mod hot_keys;
mod housekeeping;
pub mod images;
mod imports;
mod loading;
mod notify;
pub mod observe;
pub mod replication;
mod settings;
mod tls;

pub use self::core::Core;
pub use housekeeping::{BUSY_INTERVAL_MS, Pace};
pub use loading::{Job, LoadCause, LoadError, Progress};

use crate::access::AccessControl;
use crate::aof::Aof;
use crate::changes::{Blocking, Changes, Watches};
use crate::clients::{
    Client, ClientKey, ClientMemory, Clients, ControlQueue, PIECE_WORK, Pauses, SessionFlags, Sleepers,
    SpareTransaction, Waiting,
};
use crate::clock::{Now, Rng};
use crate::command_table::{CommandSpec, Registry, RenamedCommands};
use crate::config::Config;
use crate::disk::Owner;
use crate::evict::Advisor;
use crate::export::Export;
use crate::hot_keys::HotKeys;
use crate::image::{Images, SaveState};
use crate::links::Peers;
use crate::memory_limit::Pressure;
use crate::migration::Migrations;
use crate::observe::{CommandLogs, CommandStats, LatencyEvent, LatencyMonitor, LifePage, Stats};
use crate::ownership::{Imports, Lease, Topology};
use crate::pubsub::PubSub;
use crate::replication::{ChangeOffsets, History, Replication, Stream, new_history_id};
use crate::scripts::{Functions, Libraries, Scripts};
use crate::tls::TlsSetup;
use crate::tracking::Tracking;
use clients::DeferredClients;
use defragmentation::DefragmentationPace;
use housekeeping::Housekeeping;
use loading::Loading;

/// Identity of a node, as INFO and CLUSTER show it.
#[derive(Clone, Debug)]
pub struct Identity {
    /// Forty hexadecimal digits.
    pub node_id: String,
    /// Forty hexadecimal digits, new at every start.
    pub run_id: String,
    /// True for a member of a cluster, false for a node alone.
    pub cluster: bool,
}

/// Everything of a node that is not a key.
#[derive(Debug)]
pub struct Server {
    pub identity: Identity,
    /// Whether a cluster's charter says what this node owns. It may have no slots, and not speak of clusters at all.
    pub is_member: bool,
    /// Whether this node is the one that accepts clients at its plain port.
    pub serves_plain_port: bool,
    pub config: Config,
    /// The commands that there are.
    pub commands: &'static Registry,
    /// Other names that clients have to use; `None`: there are none.
    pub renamed: Option<Box<RenamedCommands>>,
    /// The file that the settings are from, as INFO names it; empty: there is none.
    pub config_file: String,
    /// What TLS connections are accepted and made with.
    pub tls: TlsSetup,
    /// When its files were looked at last, on the monotonic clock.
    tls_seen_us: u64,
    pub access: AccessControl,
    pub clients: Clients,
    pub client_memory: ClientMemory,
    pub stats: Stats,
    pub command_logs: CommandLogs,
    pub latency: LatencyMonitor,
    pub hot_keys: HotKeys,
    /// Whether each command is looked at when it has run, not only those that stand out.
    pub notes_all: bool,
    pub housekeeping: Housekeeping,
    pub defragmentation: DefragmentationPace,
    pub advisor: Advisor,
    pub pressure: Pressure,
    pub stream: Stream,
    /// How many of the keyspace's effects are in the stream already.
    effects_replicated: usize,
    pub replication: Replication,
    pub aof: Aof,
    pub deferred_clients: DeferredClients,
    pub changes: Changes,
    pub watches: Watches,
    pub tracking: Tracking,
    pub spare_transaction: SpareTransaction,
    pub blocking: Blocking,
    pub pubsub: PubSub,
    pub sleepers: Sleepers,
    pub peers: Peers,
    pub topology: Topology,
    pub control: ControlQueue,
    pub images: Images,
    pub migrations: Migrations,
    /// Slots on their way to another node.
    pub export: Option<Box<Export>>,
    /// Slots on their way here.
    pub imports: Imports,
    /// The claim to the directory that its files are in.
    pub owner: Owner,
    pub saves: SaveState,
    pub libraries: Libraries,
    pub scripts: Scripts,
    pub functions: Functions,
    pub rng: Rng,
    /// The time as of this batch of requests, or of its last command that took long.
    pub now: Now,
    /// A command has taken so long that the time has to be read again before the next client is served.
    pub is_time_old: bool,
    pub started: Now,
    /// Bytes of memory that were in use when the node started.
    pub startup_bytes: u64,
    /// Ports listened on; the first is the one INFO names.
    pub ports: Vec<u16>,
    /// Other ports, at which clients speak memcached's protocol, each with the database that they use.
    pub memcached_ports: Vec<(u16, usize)>,
    /// The Unix socket beside the plain port; empty: there is none.
    pub plain_unix_socket: String,
    /// Clients that watch every command (MONITOR).
    pub monitors: Vec<ClientKey>,
    /// What commands of clients wait for.
    pub pauses: Pauses,
    /// Until then a node that is to end waits for its replicas; on the monotonic clock.
    pub ends_at_us: Option<u64>,
    /// Who wants the append-only file to be loaded again, which the reactor does.
    pub aof_reload: Option<ClientKey>,
    pub life: LifePage,
    pub lease: Lease,
    /// Where in the stream each slot was changed last; maintained by a primary in acknowledged mode.
    change_offsets: ChangeOffsets,
    pub loading: Loading,
}

impl Server {
    /// A server with default statistics and no clients.
    pub fn new(
        identity: Identity,
        config: Config,
        commands: &'static Registry,
        mut rng: Rng,
        now: Now,
    ) -> Self {
        let replication = Replication::new(History::new(new_history_id(&mut rng)));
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
            tls_seen_us: 0,
            access: AccessControl::default(),
            clients: Clients::default(),
            client_memory: ClientMemory::default(),
            stats: Stats::new(commands.all().count()),
            command_logs: CommandLogs::default(),
            latency: LatencyMonitor::default(),
            hot_keys: HotKeys::default(),
            notes_all: false,
            housekeeping: Housekeeping::default(),
            defragmentation: DefragmentationPace::default(),
            advisor: Advisor::default(),
            pressure: Pressure::default(),
            stream: Stream::default(),
            effects_replicated: 0,
            replication,
            aof: Aof::default(),
            deferred_clients: DeferredClients::default(),
            changes: Changes::default(),
            watches: Watches::default(),
            tracking: Tracking::default(),
            spare_transaction: SpareTransaction::default(),
            blocking: Blocking::default(),
            pubsub: PubSub::new(is_member),
            sleepers: Sleepers::default(),
            peers: Peers::default(),
            topology: Topology::default(),
            control: ControlQueue::default(),
            images: Images::default(),
            migrations: Migrations::new(None),
            export: None,
            imports: Imports::default(),
            owner: Owner::default(),
            saves: SaveState::new(now),
            libraries: Libraries::default(),
            scripts: Scripts::default(),
            functions: Functions::default(),
            rng,
            now,
            is_time_old: false,
            started: now,
            startup_bytes: 0,
            ports: Vec::new(),
            memcached_ports: Vec::new(),
            plain_unix_socket: String::new(),
            monitors: Vec::new(),
            pauses: Pauses::default(),
            ends_at_us: None,
            aof_reload: None,
            life: LifePage::default(),
            lease: Lease::default(),
            change_offsets: ChangeOffsets::default(),
            loading: Loading::default(),
        }
    }

    /// What was counted of each command.
    pub fn command_stats(&self) -> impl Iterator<Item = (&'static CommandSpec, &CommandStats)> {
        self.commands.all().zip(&self.stats.commands)
    }

    /// Where this node stands among those of its host, from 0 to 1: what all of them do now and then, they do one after
    /// the other. A node alone is at 0, members of a cluster are spread by their ports, which follow each other.
    pub fn place_on_host(&self) -> f64 {
        /// Multiples of it lie far apart between two whole numbers, however many there are.
        const GOLDEN_RATIO: f64 = 0.618_033_988_749_895;
        let port = self.ports.first().filter(|_| self.is_member);
        port.map_or(0.0, |port| (f64::from(*port) * GOLDEN_RATIO).fract())
    }

    /// Note how long something took, if that was long.
    #[inline]
    pub fn note_latency(&mut self, event: LatencyEvent, elapsed_us: u64) {
        let threshold_ms = self.config.latency_monitor_threshold;
        self.latency.note(event, threshold_ms, self.now.unix_ms() / 1_000, elapsed_us);
    }
}

impl Server {
    /// Forget some of what a client that is being closed leaves behind, for about `work_max` as
    /// [`Client::closing_work`] counts it; how much that was.
    pub fn forget_some(&mut self, client: &mut Client, work_max: usize) -> usize {
        let mut work = 0;
        while work < work_max && client.backlog.pop().is_some() {
            work += PIECE_WORK;
        }
        let watched = client.session.transaction.as_deref_mut();
        work +=
            watched.map_or(0, |transaction| self.unwatch_some(transaction, work_max.saturating_sub(work)));
        work + self.pubsub.unsubscribe_some(&mut client.session, work_max.saturating_sub(work))
    }

    /// Drop what is kept about a client that is being closed.
    pub fn forget(&mut self, client: &mut Client) {
        if client.session.flags.contains(SessionFlags::MONITOR) {
            self.monitors.retain(|key| *key != client.key);
        }
        self.client_memory.discount(client);
        self.clients.buffers.discount(&mut client.session);
        if client.session.flags.contains(SessionFlags::SLOT_IMPORT) {
            self.imports.forget(client.key);
        }
        self.replication.forget_replica(&client.session, self.now.monotonic_us);
        self.replication.forget_upstream(&client.session, self.now.monotonic_us);
        if client.session.waiting == Waiting::Replicas {
            self.replication.waits.remove(client.key);
        }
        self.discard_transaction(&mut client.session);
        self.blocking.end(&mut self.changes, &mut client.session);
        self.pubsub.unsubscribe_all(&mut client.session);
        self.end_tracking(&mut client.session);
    }
}
