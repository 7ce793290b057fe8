//! What a client has said about itself and what state its connection is in.

use std::sync::Arc;

use bitflags::bitflags;

use super::deferred::DeferredReplies;
use super::subscriptions::Subscriptions;
use super::{
    Blocked, BufferCount, Challenge, ClientKey, ClientTracking, PartialReply, ReplicaLink, Topic,
    TrackingMode, Transaction, UnwaitedWrites,
};
use crate::acl::{User, superuser};
use crate::clock::Now;
use crate::command_table::CommandSpec;
use crate::resp::{Protocol, Reply};

bitflags! {
    /// The state of a connection.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct SessionFlags: u32 {
        /// Gone once its replies are sent.
        const CLOSE_AFTER_REPLY = 1 << 0;
        /// CLIENT REPLY OFF.
        const REPLY_OFF = 1 << 1;
        /// CLIENT REPLY SKIP: the next command's reply is left out.
        const REPLY_SKIP_NEXT = 1 << 2;
        /// READONLY: a replica may answer reads.
        const READONLY = 1 << 3;
        /// ASKING: the next command may use an importing slot.
        const ASKING = 1 << 4;
        /// CLIENT NO-EVICT.
        const NO_EVICT = 1 << 5;
        /// CLIENT NO-TOUCH.
        const NO_TOUCH = 1 << 6;
        /// MONITOR.
        const MONITOR = 1 << 7;
        /// To be closed as soon as it is not running a command.
        const KILLED = 1 << 8;
        /// CLIENT CAPA REDIRECT.
        const CAPA_REDIRECT = 1 << 9;
        /// The default user was not open to all when the client connected, and it has not logged in.
        const UNAUTHENTICATED = 1 << 10;
        /// The reply that the client waits for is to be left out.
        const REPLY_SKIP_CONTROL = 1 << 11;
        /// The reply of the command that is running is to be left out.
        const REPLY_SKIP = 1 << 15;
        /// A relay has introduced a client, who speaks from now on.
        const INTRODUCED = 1 << 14;
        /// MULTI: commands are queued.
        const MULTI = 1 << 16;
        /// EXEC is running: the commands it runs may not wait.
        const IN_EXEC = 1 << 17;
        /// The next command has waited for keys and is run again.
        const WAITED = 1 << 18;
        /// The client has subscribed to something.
        const SUBSCRIBED = 1 << 19;
        /// It is the primary that this node follows. What it has sent is replicated in its own bytes, not by its
        /// effects.
        const PRIMARY = 1 << 20;
        /// It follows this node.
        const REPLICA = 1 << 21;
        /// The client sends no more. What it has sent is run all the same.
        const ENDED = 1 << 23;
        /// It came by the plain port, which is another node's when this one owns the data no more.
        const PLAIN_PORT = 1 << 24;
        /// A script has said that what it changes is not replicated.
        const UNREPLICATED = 1 << 25;
        /// It goes with the next reply behind which nothing more has come: another node serves the plain port then.
        const LEAVING = 1 << 27;
        /// It sends slots that are to be this node's.
        const SLOT_IMPORT = 1 << 12;
        /// It has proved that it is one of the cluster's own processes.
        const INTERNAL = 1 << 13;
        /// CLIENT IMPORT-SOURCE: it brings data that another server decides about.
        const IMPORT_SOURCE = 1 << 22;
        /// It has come over a Unix socket.
        const OVER_UNIX = 1 << 31;
        /// Its user may not do everything.
        const RESTRICTED = 1 << 28;

        /// CLIENT TRACKING: the client caches what it reads.
        const TRACKING = 1 << 26;
        /// The client gets, or has got, messages about what another one has cached.
        const TRACKING_TARGET = 1 << 30;
        /// The client that gets the messages has gone, and a message was lost.
        const TRACKING_BROKEN = 1 << 29;

        /// Commands of such a client take the long way through the dispatcher.
        const SPECIAL = Self::MULTI.bits()
            | Self::WAITED.bits()
            | Self::SUBSCRIBED.bits()
            | Self::PRIMARY.bits()
            | Self::TRACKING.bits()
            | Self::TRACKING_TARGET.bits()
            | Self::IMPORT_SOURCE.bits()
            | Self::SLOT_IMPORT.bits()
            | Self::RESTRICTED.bits();
    }
}

/// Why a client's next command is not run yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Waiting {
    /// It is run as soon as it has arrived.
    #[default]
    No,
    /// Python answers the last one (the control request's id).
    Control(u64),
    /// CLIENT PAUSE holds the next one back.
    Pause,
    /// Unsent replies have passed their bound.
    Output,
    /// Until this time on the monotonic clock, in microseconds; then it is answered OK (see [`super::Sleepers`]).
    Until(u64),
    /// Replicas have to acknowledge its writes first (WAIT).
    Replicas,
    /// One of its keys has to be filled first, see [`Session::blocked`].
    Keys,
    /// A large value that the next one is to change has to be written to an image first.
    Image,
    /// The last one is answered when the keyspace is saved.
    Save,
    /// The last one is answered when the append-only file has been loaded again.
    Reload,
    /// Its script has run for so long that others are served in between.
    Script,
    /// Others are served first: it has had its share of this turn.
    Turn,
}

impl Waiting {
    /// Whether other clients, or replicas, decide when the wait is over: who hangs up is not waited for any more.
    #[inline]
    pub fn is_for_others(self) -> bool {
        matches!(self, Self::Keys | Self::Replicas)
    }

    /// Whether the client may have to send everything before it does what ends the wait.
    #[inline]
    pub fn is_up_to_clients(self) -> bool {
        self == Self::Output || self.is_for_others()
    }
}

/// The state of a key listing that is produced in slices. Its request is run again for each slice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The scan cursor of the next slice.
    pub cursor: u64,
    /// The latest run has produced a slice and was not refused.
    pub has_advanced: bool,
}

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientKind {
    Normal,
    /// A replica that follows this node.
    Replica,
    /// The primary that this node follows.
    Primary,
    /// It has subscribed to something.
    PubSub,
}

impl ClientKind {
    /// The kind of a name, in upper or lower case.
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

/// The host of `host:port`, without the brackets of an IPv6 address.
pub fn host_of(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

/// One client, from the commands' point of view.
#[derive(Debug)]
pub struct Session {
    /// CLIENT ID; never used twice.
    pub id: u64,
    /// The client's place among the others.
    pub key: ClientKey,
    /// The socket's descriptor, as CLIENT LIST names it.
    pub fd: i32,
    /// The selected database.
    pub db: usize,
    pub flags: SessionFlags,
    /// Who it is; [`Session::become_user`] changes that.
    pub user: Arc<User>,
    pub waiting: Waiting,
    pub name: Vec<u8>,
    pub lib_name: Vec<u8>,
    pub lib_version: Vec<u8>,
    /// Peer and own address, as `host:port`.
    pub address: String,
    pub local_address: String,
    /// A script of the client's runs its commands in it.
    pub is_of_script: bool,
    pub created: Now,
    pub last_used_us: u64,
    pub last_command: Option<&'static CommandSpec>,
    pub commands_total: u64,
    /// Ticks that its command has taken before it was left.
    pub ticks_before: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// What it has queued and watches.
    pub transaction: Option<Box<Transaction>>,
    pub subscriptions: Option<Box<Subscriptions>>,
    /// What it wants to hear of keys that it has cached.
    pub tracking: Option<Box<ClientTracking>>,
    /// What it waits for.
    pub blocked: Option<Box<Blocked>>,
    /// The rest of EXEC's reply, while Python has yet to answer some of its commands.
    pub partial_reply: Option<Box<PartialReply>>,
    /// What it is sent only when its writes are durable and its subscriptions known.
    pub deferred: DeferredReplies,
    /// What its certificate names as users, if that counts: it is the first of them that there is, until it logs in.
    pub certified_users: Vec<String>,
    /// What it has to answer to be let in as one of the cluster's own processes.
    pub challenge: Option<Box<Challenge>>,
    /// What it has said about itself as a replica.
    pub replica: Option<Box<ReplicaLink>>,
    /// Replicas that have to acknowledge its writes before it is answered; `None`: as the settings say.
    pub ack_replicas: Option<u8>,
    /// The end of the stream behind its last command.
    pub written_to: u64,
    /// Whether it has writes that a later WAIT or WAITAOF would vouch for.
    pub unwaited_writes: UnwaitedWrites,
    /// The stream offset of the latest change that the reply to its running request reveals; 0 if there is none.
    pub reveals: u64,
    /// It speaks memcached's protocol and has sent no request yet.
    pub is_before_first_request: bool,
    /// The key listing that its current request is producing.
    pub listing: Option<Listing>,
    pub buffers: BufferCount,
}

impl Session {
    /// A client that has just connected, and may do everything until it is another user.
    pub fn new(id: u64, key: ClientKey, fd: i32, address: String, local_address: String, now: Now) -> Self {
        Self {
            id,
            key,
            fd,
            db: 0,
            flags: SessionFlags::empty(),
            user: superuser().clone(),
            waiting: Waiting::No,
            name: Vec::new(),
            lib_name: Vec::new(),
            lib_version: Vec::new(),
            address,
            local_address,
            is_of_script: false,
            created: now,
            last_used_us: now.monotonic_us,
            last_command: None,
            commands_total: 0,
            ticks_before: 0,
            bytes_in: 0,
            bytes_out: 0,
            transaction: None,
            subscriptions: None,
            tracking: None,
            blocked: None,
            partial_reply: None,
            deferred: DeferredReplies::default(),
            certified_users: Vec::new(),
            challenge: None,
            replica: None,
            ack_replicas: None,
            written_to: 0,
            unwaited_writes: UnwaitedWrites::None,
            reveals: 0,
            is_before_first_request: false,
            listing: None,
            buffers: BufferCount::default(),
        }
    }

    /// Be this user from now on.
    pub fn become_user(&mut self, user: &Arc<User>) {
        self.user = user.clone();
        self.flags.set(SessionFlags::RESTRICTED, !user.is_unrestricted());
    }

    /// Take what the client sends from now on for memcached's protocol, spoken to this database.
    pub fn speak_memcached(&mut self, reply: &mut Reply, db: usize) {
        self.db = db;
        self.is_before_first_request = true;
        self.lib_name = b"memcached".to_vec();
        reply.protocol = Protocol::Memcached;
    }

    /// Make the connection as it was when it was new, but for its user; what the client said about its library and its
    /// capabilities stays.
    pub fn reset(&mut self) {
        self.flags &= SessionFlags::CLOSE_AFTER_REPLY
            | SessionFlags::KILLED
            | SessionFlags::ENDED
            | SessionFlags::REPLY_SKIP
            | SessionFlags::PLAIN_PORT
            | SessionFlags::LEAVING
            | SessionFlags::TRACKING_TARGET
            | SessionFlags::CAPA_REDIRECT
            | SessionFlags::RESTRICTED
            | SessionFlags::UNAUTHENTICATED;
        self.name = Vec::new();
        self.challenge = None;
        self.ack_replicas = None;
        self.db = 0;
    }

    /// What the connection is for.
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

    /// Whether the client hears of changes to keys that it may not have read.
    pub fn hears_broadcasts(&self) -> bool {
        self.tracking.as_ref().is_some_and(|tracking| tracking.mode == TrackingMode::Broadcast)
    }

    /// The connection's state in CLIENT LIST's letters.
    pub fn flag_letters(&self) -> String {
        let waits = !matches!(self.waiting, Waiting::No | Waiting::Output);
        let states = [
            (self.flags.contains(SessionFlags::REPLICA), 'S'),
            (self.flags.contains(SessionFlags::PRIMARY), 'M'),
            (self.flags.contains(SessionFlags::MONITOR), 'O'),
            (self.flags.contains(SessionFlags::SUBSCRIBED), 'P'),
            (self.flags.contains(SessionFlags::MULTI), 'x'),
            (waits, 'b'),
            (self.flags.contains(SessionFlags::TRACKING), 't'),
            (self.flags.contains(SessionFlags::TRACKING_BROKEN), 'R'),
            (self.hears_broadcasts(), 'B'),
            (self.flags.contains(SessionFlags::CLOSE_AFTER_REPLY), 'c'),
            (self.flags.contains(SessionFlags::KILLED), 'A'),
            (self.flags.contains(SessionFlags::OVER_UNIX), 'U'),
            (self.flags.contains(SessionFlags::READONLY), 'r'),
            (self.flags.contains(SessionFlags::NO_EVICT), 'e'),
            (self.flags.contains(SessionFlags::NO_TOUCH), 'T'),
            (self.flags.contains(SessionFlags::IMPORT_SOURCE), 'I'),
        ];
        let letters: String = states.iter().filter(|(is, _)| *is).map(|(_, letter)| letter).collect();
        if letters.is_empty() { "N".to_owned() } else { letters }
    }

    /// Bytes that the client makes us keep for its transaction and its subscriptions.
    #[inline]
    pub fn kept_bytes(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.len_bytes())
            + self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.len_bytes())
    }

    /// Number of channels, patterns and keys that others are to tell the client of.
    pub fn kept_names(&self) -> usize {
        self.transaction.as_ref().map_or(0, |transaction| transaction.watches_len())
            + self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.count())
    }

    /// Number of channels, of patterns, or of shard channels that the client has subscribed to.
    pub fn subscriptions_len(&self, topic: Topic) -> usize {
        self.subscriptions.as_ref().map_or(0, |subscriptions| subscriptions.len_of(topic))
    }

    /// The host that the client reached this node at: its own address without port and brackets. Empty over a Unix socket, as
    /// that has none: clients take an empty host for the one that they know.
    pub fn local_host(&self) -> &str {
        if self.flags.contains(SessionFlags::OVER_UNIX) {
            return "";
        }
        host_of(&self.local_address)
    }
}
