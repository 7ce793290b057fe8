//! Per-connection state: the client's identity, options, flags and reason for waiting.

use std::num::{NonZeroU32, NonZeroU64};
use std::sync::Arc;

use bitflags::bitflags;
use pycluster_protocol::proxy_link::PUSH_PREFIX;
use pycluster_protocol::{Challenge, CommandSpec, SubscriptionKind};
use pycluster_resp::{Protocol, Reply};
use pycluster_system::clock::Now;

use super::deferred::DeferredReplies;
use super::subscriptions::Subscriptions;
use super::{
    BlockedState, ClientBufferUsage, ClientKey, ClientTracking, PartialReply, ReplicaLink, TrackingMode,
    Transaction, UnconfirmedWrites,
};
use crate::acl::{User, superuser};

bitflags! {
    /// The state of a connection.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct SessionFlags: u64 {
        /// Close the connection once its replies are sent.
        const CLOSE_AFTER_REPLY = 1 << 0;
        /// CLIENT REPLY OFF.
        const REPLY_OFF = 1 << 1;
        /// CLIENT REPLY SKIP: suppress the next command's reply.
        const REPLY_SKIP_NEXT = 1 << 2;
        /// READONLY: a replica may serve this client's reads.
        const READONLY = 1 << 3;
        /// ASKING: the next command may use an importing slot.
        const ASKING = 1 << 4;
        /// CLIENT NO-EVICT.
        const NO_EVICT = 1 << 5;
        /// CLIENT NO-TOUCH.
        const NO_TOUCH = 1 << 6;
        /// MONITOR.
        const MONITOR = 1 << 7;
        /// Close the connection as soon as it is not running a command.
        const KILLED = 1 << 8;
        /// CLIENT CAPA REDIRECT.
        const CAPA_REDIRECT = 1 << 9;
        /// The client connected while authentication was required and has not logged in.
        const UNAUTHENTICATED = 1 << 10;
        /// Suppress the reply that the client is waiting for.
        const SKIP_CONTROL_REPLY = 1 << 11;
        /// Suppress the reply to the running command.
        const REPLY_SKIP = 1 << 15;
        /// A relay has sent its handshake; the following input comes from the relayed client.
        const RELAY_HANDSHAKE_DONE = 1 << 14;
        /// MULTI: commands are queued.
        const MULTI = 1 << 16;
        /// EXEC is running, so its commands must not block.
        const IN_EXEC = 1 << 17;
        /// The next command was blocked on keys and is being retried.
        const RETRYING_BLOCKED = 1 << 18;
        /// The client has at least one subscription.
        const SUBSCRIBED = 1 << 19;
        /// The connection is the link to this node's primary. Its input is replicated verbatim rather than by
        /// its effects.
        const PRIMARY = 1 << 20;
        /// The client is a replica of this node.
        const REPLICA = 1 << 21;
        /// The client has closed its sending side. Input that was already received is still executed.
        const INPUT_CLOSED = 1 << 23;
        /// The client connected through the plain port, which moves to another node when this node is no
        /// longer the primary.
        const PLAIN_PORT = 1 << 24;
        /// The running script has disabled replication of its writes.
        const UNREPLICATED = 1 << 25;
        /// Another node now serves the plain port. Close the connection after a reply, once no further input
        /// is pending.
        const DRAINING = 1 << 27;
        /// The client is a node that is migrating slots to this node.
        const SLOT_IMPORT = 1 << 12;
        /// The client has authenticated as one of the cluster's own processes.
        const INTERNAL = 1 << 13;
        /// CLIENT IMPORT-SOURCE: the client imports data whose expiry another server controls.
        const IMPORT_SOURCE = 1 << 22;
        /// The client connected through a Unix socket.
        const UNIX_SOCKET = 1 << 31;
        /// The client is on another machine.
        const REMOTE = 1 << 40;
        /// The client is connected through another host's relay.
        const RELAYED = 1 << 41;
        /// The kernel probes the connection every second.
        const PROBED = 1 << 42;
        /// Protected mode applies to the client; see `Config::needs_credentials`.
        const NEEDS_CREDENTIALS = 1 << 63;
        /// The client's user has ACL restrictions.
        const ACL_RESTRICTED = 1 << 28;

        /// The connection is a proxy's link; see `pycluster_protocol::proxy_link`.
        const PROXY_LINK = 1 << 32;
        /// The proxy's link carries the requests of many clients.
        const SHARED_LINK = 1 << 33;
        /// The running search command is one shard's part of a command that another node coordinates.
        const SEARCH_SHARD = 1 << 34;
        /// The proxy's link represents one client of a Redis port.
        const DEDICATED_LINK = 1 << 35;
        /// The proxy's link receives the invalidations for one client of a cache port.
        const TRACKING_LINK = 1 << 36;
        /// The proxy's link is a shared link of a Redis port.
        const HIDDEN_LINK = 1 << 37;
        /// Output that answers no request follows the link's push prefix.
        const MARKS_PUSHES = 1 << 38;
        /// The proxy is restoring its client's state on this link.
        const RESTORING = 1 << 39;
        /// The link is closed for a reason that does not concern the proxy's client.
        const INTERRUPTED = 1 << 43;
        /// The connection is not admitted yet; see [`super::Admission::Provisional`].
        const PROVISIONAL = 1 << 44;
        /// The user has changed since the login, so the same credentials may be refused on another connection.
        const OUTDATED_LOGIN = 1 << 45;
        /// The link's proxy skips the permission checks of some commands until it is notified that the user has changed.
        const SKIPS_PERMISSION_CHECKS = 1 << 62;
        /// With any of these flags, the client of a closed link may continue on another link.
        const RESUMABLE = Self::INTERRUPTED.bits() | Self::INPUT_CLOSED.bits();
        /// The session runs the commands of a script that a proxy has sent.
        const PROXY_SCRIPT = 1 << 50;
        /// ONCE REROUTED: the next token may have been executed on another shard.
        const REROUTED_TOKEN = 1 << 51;
        /// LINKCONTINUE: the proxy restores subscriptions that must not have missed a message.
        const CONTINUING = 1 << 52;
        /// LINKCONTINUE HOME: a subscription that the link has only for keyspace events is not continuous.
        const BECOMES_HOME = 1 << 53;
        /// A subscription since LINKCONTINUE may have missed a message.
        const HAS_MESSAGE_GAP = 1 << 54;
        /// The link has been notified that a planned step moves its subscriptions to another node.
        const DEPARTING = 1 << 55;
        /// ONCE RETRIED: the next token may have been executed, so its script publishes nothing.
        const RETRIED_TOKEN = 1 << 58;
        /// The proxy's shared link refuses a request that would wait for the disk.
        const NO_DISK_WAIT = 1 << 46;
        /// The proxy's shared link refuses a write that keeps waiting for its key.
        const NO_KEY_WAIT = 1 << 47;
        /// LINKSEGMENT: the proxy's requests belong to a segment.
        const IN_SEGMENT = 1 << 48;
        /// The segment has been interrupted, so its remaining requests do not run.
        const SKIPS_SEGMENT = 1 << 49;

        /// CLIENT TRACKING: the client uses client-side caching.
        const TRACKING = 1 << 26;
        /// The client is, or has been, the redirect target for another client's invalidation messages.
        const TRACKING_TARGET = 1 << 30;
        /// The client's redirect target has disconnected, and an invalidation message was lost.
        const TRACKING_BROKEN_REDIRECT = 1 << 29;

        /// Any of these flags sends the client's commands through the dispatcher's slow path.
        const SLOW_PATH = Self::MULTI.bits()
            | Self::RETRYING_BLOCKED.bits()
            | Self::SUBSCRIBED.bits()
            | Self::PRIMARY.bits()
            | Self::TRACKING.bits()
            | Self::TRACKING_TARGET.bits()
            | Self::IMPORT_SOURCE.bits()
            | Self::SLOT_IMPORT.bits()
            | Self::ACL_RESTRICTED.bits();
    }
}

/// The reason why a client's next command cannot run yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WaitReason {
    /// Not waiting: commands run as soon as they arrive.
    #[default]
    No,
    /// Python is handling the last command, as the control request with this id.
    Control(u64),
    /// A pause is holding back the next command.
    Pause,
    /// Backpressure: the unsent replies have exceeded their limit.
    Output,
    /// Sleeping until this time on the monotonic clock, in microseconds. The reply is then OK (see
    /// [`super::SleepingClients`]).
    Until(u64),
    /// Waiting for replicas to acknowledge the client's writes (WAIT).
    Replicas,
    /// Blocked on keys; see [`Session::blocked`].
    Keys,
    /// The next command would change a large value that must first be written to a snapshot.
    Snapshot,
    /// The last command is answered when the save finishes.
    Save,
    /// The last command is answered when the AOF has been reloaded.
    Reload,
    /// The client's script has run for so long that it yields to other clients.
    Script,
    /// The client has used its share of this event-loop iteration, so others are served first.
    Turn,
}

impl WaitReason {
    /// Returns whether the wait is ended by other clients or replicas. Such a wait is cancelled if the client
    /// disconnects.
    #[inline]
    pub fn depends_on_other_clients(self) -> bool {
        matches!(self, Self::Keys | Self::Replicas)
    }

    /// Returns whether the wait might last until the client has sent all its input, so the server must keep
    /// reading.
    #[inline]
    pub fn needs_socket_reads(self) -> bool {
        self == Self::Output || self.depends_on_other_clients()
    }
}

/// The state of a key listing that is produced in slices. Its request is run again for each slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyListingState {
    /// The scan cursor for the next slice.
    pub cursor: u64,
    /// The latest attempt produced a slice and was not rejected.
    pub has_advanced: bool,
}

/// The client type, as in CLIENT LIST TYPE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    Normal,
    /// A replica of this node.
    Replica,
    /// This node's primary.
    Primary,
    /// A client with at least one subscription.
    PubSub,
}

impl ClientKind {
    /// Parses a client type name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "normal" => Some(Self::Normal),
            "replica" | "slave" => Some(Self::Replica),
            "primary" | "master" => Some(Self::Primary),
            "pubsub" => Some(Self::PubSub),
            _ => None,
        }
    }
}

/// Returns the host part of `host:port`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// The client state that is visible to commands.
#[derive(Debug)]
pub struct Session {
    /// The CLIENT ID, which is never reused.
    pub id: u64,
    /// The client's key in the client table.
    pub key: ClientKey,
    /// The socket's file descriptor, shown by CLIENT LIST.
    pub fd: i32,
    /// The selected database.
    pub db: usize,
    pub flags: SessionFlags,
    /// The ACL user. Change it with [`Session::set_user`].
    pub user: Arc<User>,
    pub waiting: WaitReason,
    pub name: Vec<u8>,
    pub lib_name: Vec<u8>,
    pub lib_version: Vec<u8>,
    /// The peer address and the local address, as `host:port`.
    pub address: String,
    pub local_address: String,
    /// This session runs the commands that a client's script calls.
    pub is_script: bool,
    pub created: Now,
    pub last_used_us: u64,
    pub last_command: Option<&'static CommandSpec>,
    pub commands_total: u64,
    /// Clock ticks that the current command used before it was suspended.
    pub ticks_before_suspend: u64,
    /// The idempotency token of the suspended command, if it has one.
    pub token_request: Option<Box<super::TokenRequest>>,
    /// The tokens whose records this proxy link's next write must replicate.
    pub unlogged_tokens: Option<Box<super::UnloggedTokens>>,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The queued commands and watched keys.
    pub transaction: Option<Box<Transaction>>,
    pub subscriptions: Option<Box<Subscriptions>>,
    /// The client whose subscriptions a proxy's link carries. A dedicated link uses its own ID instead.
    pub subscriber_id: Option<NonZeroU64>,
    /// The number of clients that the link's proxy can serve.
    pub proxy_clients_max: Option<NonZeroU32>,
    /// The CLIENT TRACKING options.
    pub tracking: Option<Box<ClientTracking>>,
    /// The state of a command that is blocked on keys.
    pub blocked: Option<Box<BlockedState>>,
    /// The rest of the EXEC reply, while Python is still handling some of its commands.
    pub partial_reply: Option<Box<PartialReply>>,
    /// Replies that are held back until the client's writes are durable and its subscriptions are announced.
    pub deferred: DeferredReplies,
    /// The user names in the client's certificate, if certificate authentication is enabled. Until the client
    /// logs in, it acts as the first of these users that exists.
    pub certificate_users: Vec<String>,
    /// The pending challenge for authenticating as one of the cluster's own processes.
    pub challenge: Option<Box<Challenge>>,
    /// The replica state, if the client has identified itself as a replica.
    pub replica: Option<Box<ReplicaLink>>,
    /// The number of replicas that must acknowledge the client's writes before it gets a reply. `None` uses
    /// the server setting.
    pub ack_replicas: Option<u8>,
    /// The replication offset after the client's last command.
    pub write_offset: u64,
    /// Whether the client has writes that a later WAIT or WAITAOF would confirm.
    pub unconfirmed_writes: UnconfirmedWrites,
    /// The replication offset of the latest change revealed by the running request's reply, or 0 if the reply
    /// reveals no change.
    pub revealed_offset: u64,
    /// The running request's reply waits for a replica on another host, whatever the settings.
    pub awaits_remote_replica: bool,
    /// The client uses the memcached protocol and has not sent a request yet.
    pub is_before_first_request: bool,
    /// The key listing that the current request is producing.
    pub listing: Option<KeyListingState>,
    pub buffers: ClientBufferUsage,
}

impl Session {
    /// Creates the session for a new connection. The session runs as the superuser until another user is
    /// assigned.
    pub fn new(id: u64, key: ClientKey, fd: i32, address: String, local_address: String, now: Now) -> Self {
        Self {
            id,
            key,
            fd,
            db: 0,
            flags: SessionFlags::empty(),
            user: superuser().clone(),
            waiting: WaitReason::No,
            name: Vec::new(),
            lib_name: Vec::new(),
            lib_version: Vec::new(),
            address,
            local_address,
            is_script: false,
            created: now,
            last_used_us: now.monotonic_us,
            last_command: None,
            commands_total: 0,
            ticks_before_suspend: 0,
            token_request: None,
            unlogged_tokens: None,
            bytes_in: 0,
            bytes_out: 0,
            transaction: None,
            subscriptions: None,
            subscriber_id: None,
            proxy_clients_max: None,
            tracking: None,
            blocked: None,
            partial_reply: None,
            deferred: DeferredReplies::default(),
            certificate_users: Vec::new(),
            challenge: None,
            replica: None,
            ack_replicas: None,
            write_offset: 0,
            unconfirmed_writes: UnconfirmedWrites::None,
            revealed_offset: 0,
            awaits_remote_replica: false,
            is_before_first_request: false,
            listing: None,
            buffers: ClientBufferUsage::default(),
        }
    }

    /// Switches the session to `user`.
    pub fn set_user(&mut self, user: &Arc<User>) {
        self.user = user.clone();
        self.flags.set(SessionFlags::ACL_RESTRICTED, !user.is_unrestricted());
    }

    /// Begins a frame that answers no request.
    #[inline]
    pub fn begin_push(&self, reply: &mut Reply) {
        if self.flags.contains(SessionFlags::MARKS_PUSHES) {
            reply.raw(PUSH_PREFIX);
        }
    }

    /// Switches the connection to the memcached protocol, using database `db`.
    pub fn use_memcached(&mut self, reply: &mut Reply, db: usize) {
        self.db = db;
        self.is_before_first_request = true;
        self.lib_name = b"memcached".to_vec();
        reply.protocol = Protocol::Memcached;
    }

    /// Resets the connection to its initial state, but keeps its user, library information and capabilities.
    pub fn reset(&mut self) {
        self.flags &= SessionFlags::CLOSE_AFTER_REPLY
            | SessionFlags::KILLED
            | SessionFlags::INPUT_CLOSED
            | SessionFlags::REPLY_SKIP
            | SessionFlags::PLAIN_PORT
            | SessionFlags::UNIX_SOCKET
            | SessionFlags::REMOTE
            | SessionFlags::RELAYED
            | SessionFlags::NEEDS_CREDENTIALS
            | SessionFlags::PROXY_LINK
            | SessionFlags::DEDICATED_LINK
            | SessionFlags::MARKS_PUSHES
            | SessionFlags::DRAINING
            | SessionFlags::TRACKING_TARGET
            | SessionFlags::CAPA_REDIRECT
            | SessionFlags::ACL_RESTRICTED
            | SessionFlags::UNAUTHENTICATED;
        self.name = Vec::new();
        self.challenge = None;
        self.ack_replicas = None;
        self.db = 0;
    }

    /// Returns the client type.
    pub fn kind(&self) -> ClientKind {
        if self.flags.contains(SessionFlags::PRIMARY) {
            ClientKind::Primary
        } else if self.flags.contains(SessionFlags::REPLICA) {
            ClientKind::Replica
        } else if self.flags.contains(SessionFlags::SUBSCRIBED) {
            ClientKind::PubSub
        } else {
            ClientKind::Normal
        }
    }

    /// Returns whether the client uses tracking in BCAST mode.
    pub(crate) fn is_broadcast_tracking(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.mode == TrackingMode::Broadcast)
    }

    /// Returns the `flags` field of CLIENT LIST.
    pub fn flag_letters(&self) -> String {
        let waits = !matches!(self.waiting, WaitReason::No | WaitReason::Output);
        let states = [
            (self.flags.contains(SessionFlags::REPLICA), 'S'),
            (self.flags.contains(SessionFlags::PRIMARY), 'M'),
            (self.flags.contains(SessionFlags::MONITOR), 'O'),
            (self.flags.contains(SessionFlags::SUBSCRIBED), 'P'),
            (self.flags.contains(SessionFlags::MULTI), 'x'),
            (waits, 'b'),
            (self.flags.contains(SessionFlags::TRACKING), 't'),
            (self.flags.contains(SessionFlags::TRACKING_BROKEN_REDIRECT), 'R'),
            (self.is_broadcast_tracking(), 'B'),
            (self.flags.contains(SessionFlags::CLOSE_AFTER_REPLY), 'c'),
            (self.flags.contains(SessionFlags::KILLED), 'A'),
            (self.flags.contains(SessionFlags::UNIX_SOCKET), 'U'),
            (self.flags.contains(SessionFlags::READONLY), 'r'),
            (self.flags.contains(SessionFlags::NO_EVICT), 'e'),
            (self.flags.contains(SessionFlags::NO_TOUCH), 'T'),
            (self.flags.contains(SessionFlags::IMPORT_SOURCE), 'I'),
        ];
        let letters: String = states.iter().filter(|(is, _)| *is).map(|(_, letter)| letter).collect();
        if letters.is_empty() { "N".to_owned() } else { letters }
    }

    /// Returns the bytes held for the client's transaction and subscriptions.
    #[inline]
    pub fn state_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.len_bytes())
            + self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.len_bytes())
    }

    /// Returns the number of the client's subscriptions and watched keys.
    pub(crate) fn subscription_and_watch_count(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.watches_len())
            + self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.count())
    }

    /// Returns the number of the client's channel, pattern or shard channel subscriptions.
    pub(crate) fn subscriptions_len(&self, topic: SubscriptionKind) -> usize {
        self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.len_of(topic))
    }

    /// Returns the local host to which the client connected, without port and brackets. It is empty for a
    /// Unix socket; clients interpret an empty host as the host that they already use.
    pub fn local_host(&self) -> &str {
        if self.flags.contains(SessionFlags::UNIX_SOCKET) {
            return "";
        }
        host_of(&self.local_address)
    }
}
