//! A connection of a client.

use std::os::fd::OwnedFd;

use super::backlog::Backlog;
use super::{Session, SessionFlags};
use crate::command_table::Flags;
use crate::resp::{Parser, Protocol, Reply};
use crate::tls::Transport;

/// A client's place among the others, and which client it was when that was noted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClientKey {
    pub index: u32,
    /// Low half of the session's id, so that a place that was given to another client is recognised.
    pub stamp: u32,
}

impl ClientKey {
    /// As one number, for epoll.
    pub fn to_u64(self) -> u64 {
        u64::from(self.stamp) << 32 | u64::from(self.index)
    }

    /// The inverse of [`ClientKey::to_u64`].
    pub fn from_u64(number: u64) -> Self {
        Self { index: number as u32, stamp: (number >> 32) as u32 }
    }
}

/// Giving back the memory of a piece of input takes as long as forgetting so many names.
pub const PIECE_WORK: usize = 8;

/// A connection: its socket, what it sent, what it gets, who it is.
#[derive(Debug)]
pub struct Client {
    pub key: ClientKey,
    pub socket: OwnedFd,
    pub transport: Transport,
    /// Bytes that were received and not yet used.
    pub input: Vec<u8>,
    /// What came in behind them while the client had to wait.
    pub backlog: Backlog,
    pub parser: Parser,
    /// The command in `input` is whole and waits to be run; it takes this many bytes.
    pub ready: Option<usize>,
    /// For an incomplete request that is long: whether it may store its arguments.
    pub long_request_stores: Option<bool>,
    pub reply: Reply,
    pub session: Session,
    /// What epoll watches for.
    pub watched: Watched,
    /// True while this client is in [`super::Clients::touched`] or [`super::Clients::dying`].
    pub touched: bool,
    /// On the monotonic clock; `None` while it has read enough.
    pub over_soft_limit_since_us: Option<u64>,
    /// What it takes, as it counts towards `maxmemory-clients`, in bytes.
    pub counted_bytes: u64,
}

/// What epoll watches a socket for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watched {
    pub read: bool,
    pub write: bool,
}

impl Watched {
    /// Whether the socket is watched at all. One that is not is taken out of epoll, which would otherwise tell again and
    /// again that the peer has gone.
    pub fn is_any(self) -> bool {
        self.read || self.write
    }
}

impl Client {
    /// A client that has just connected.
    pub fn new(socket: OwnedFd, session: Session) -> Self {
        Self {
            key: session.key,
            socket,
            transport: Transport::Clear,
            input: Vec::new(),
            backlog: Backlog::default(),
            parser: Parser::default(),
            ready: None,
            long_request_stores: None,
            reply: Reply::new(Protocol::Resp2),
            session,
            watched: Watched { read: true, write: false },
            touched: false,
            over_soft_limit_since_us: None,
            counted_bytes: 0,
        }
    }

    /// Take what it sends from now on for memcached's protocol, spoken to this database.
    pub fn speak_memcached(&mut self, db: usize) {
        self.session.speak_memcached(&mut self.reply, db);
    }

    /// Bytes that were received and not yet used.
    #[inline]
    pub fn input_bytes(&self) -> usize {
        self.input.len() + self.backlog.len_bytes()
    }

    /// Whether the client's input is about to become data. Short requests are assumed to be like the previous one.
    #[inline]
    pub fn is_sending_data(&self) -> bool {
        self.long_request_stores.unwrap_or_else(|| {
            self.session.last_command.is_some_and(|spec| spec.flags.contains(Flags::DENYOOM))
        })
    }

    /// Whether all replies have left, as far as this process can know. A deferred empty reply may still become an error.
    #[inline]
    pub fn has_sent_all(&self) -> bool {
        self.reply.queue.is_empty() && self.session.deferred.is_empty() && !self.transport.has_unsent()
    }

    /// Bytes of output that may be sent now.
    #[inline]
    pub fn sendable_bytes(&self) -> usize {
        self.session.deferred.sendable(self.session.bytes_out, self.reply.queue.len())
    }

    /// Whether there may be something to run, or to be done for a client that sends no more.
    pub fn is_to_go_on(&self) -> bool {
        !self.input.is_empty() || !self.backlog.is_empty() || self.session.flags.contains(SessionFlags::ENDED)
    }

    /// The work of forgetting what the client leaves behind, in names of channels and keys.
    pub fn closing_work(&self) -> usize {
        self.session.kept_names() + self.backlog.pieces_len() * PIECE_WORK
    }

    /// Forget what was received and not yet run.
    pub fn drop_input(&mut self) {
        self.ready = None;
        self.parser.reset();
        (self.input, self.backlog) = Default::default();
    }

    /// Memory this client takes beside its entry among the clients, in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.input.capacity()
            + self.backlog.memory_bytes()
            + self.parser.memory_bytes()
            + self.reply.queue.memory_bytes()
            + self.session.kept_bytes()
            + self.transport.memory_bytes()
    }
}
