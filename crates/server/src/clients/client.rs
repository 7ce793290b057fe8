//! A client connection.

use std::os::fd::OwnedFd;

use pycluster_protocol::Flags;
use pycluster_resp::{Parser, Protocol, Reply};
use pycluster_tls::Transport;

use super::input_backlog::InputBacklog;
use super::{Session, SessionFlags};

/// A generational index that identifies a client in the client table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ClientKey {
    pub index: u32,
    /// The low 32 bits of the initial session id, used to detect that the index has been reused for another client.
    pub generation: u32,
}

impl ClientKey {
    /// Packs the key into a `u64` for use as an epoll token.
    pub fn to_u64(self) -> u64 {
        u64::from(self.generation) << 32 | u64::from(self.index)
    }

    /// The inverse of [`ClientKey::to_u64`].
    pub fn from_u64(number: u64) -> Self {
        Self { index: number as u32, generation: (number >> 32) as u32 }
    }
}

/// The cost of freeing one input chunk, relative to removing one subscription or watched key.
pub(crate) const CHUNK_CLOSE_COST: usize = 8;

/// A client connection: its socket, input and output buffers, and session.
#[derive(Debug)]
pub struct Client {
    pub key: ClientKey,
    pub socket: OwnedFd,
    pub transport: Transport,
    /// Received bytes that have not been consumed yet.
    pub input: Vec<u8>,
    /// Further input that arrived while the client was waiting.
    pub backlog: InputBacklog,
    pub parser: Parser,
    /// The length of the command in `input`, if it is complete and waiting to run.
    pub pending_request_len: Option<usize>,
    /// For a long, incomplete request: whether its command may store its arguments.
    pub long_request_stores: Option<bool>,
    pub reply: Reply,
    pub session: Session,
    /// The events for which the socket is registered with epoll.
    pub interest: Interest,
    /// True while this client is in [`super::Clients::touched`] or [`super::Clients::closing`].
    pub touched: bool,
    /// No output may be sent until the host's lease is renewed.
    pub(crate) is_output_withheld: bool,
    /// When the output first exceeded the soft limit, on the monotonic clock. `None` while it is within the
    /// limit.
    pub(crate) over_soft_limit_since_us: Option<u64>,
    /// The bytes that this client currently counts towards `maxmemory-clients`.
    pub counted_bytes: u64,
}

/// The epoll interest set of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interest {
    pub read: bool,
    pub write: bool,
}

impl Interest {
    /// Returns whether any event is of interest. If none is, the socket is removed from epoll, which would
    /// otherwise report a hangup repeatedly.
    pub fn has_any_event(self) -> bool {
        self.read || self.write
    }
}

impl Client {
    /// Creates the client for a new connection.
    pub fn new(socket: OwnedFd, session: Session) -> Self {
        Self {
            key: session.key,
            socket,
            transport: Transport::Plaintext,
            input: Vec::new(),
            backlog: InputBacklog::default(),
            parser: Parser::default(),
            pending_request_len: None,
            long_request_stores: None,
            reply: Reply::new(Protocol::Resp2),
            session,
            interest: Interest { read: true, write: false },
            touched: false,
            is_output_withheld: false,
            over_soft_limit_since_us: None,
            counted_bytes: 0,
        }
    }

    /// Switches the connection to the memcached protocol, using database `db`.
    pub fn use_memcached(&mut self, db: usize) {
        self.session.use_memcached(&mut self.reply, db);
    }

    /// Returns the number of received bytes that have not been consumed yet.
    #[inline]
    pub fn input_bytes(&self) -> usize {
        self.input.len() + self.backlog.len_bytes()
    }

    /// Returns whether the client's input is about to be stored in the keyspace. A short request is assumed
    /// to be like the previous request.
    #[inline]
    pub fn is_sending_data(&self) -> bool {
        self.long_request_stores.unwrap_or_else(|| {
            self.session.last_command.is_some_and(|spec| spec.flags.contains(Flags::DENYOOM))
        })
    }

    /// Returns whether all replies have been written to the socket. A deferred empty reply counts as unsent,
    /// because it may still become an error.
    #[inline]
    pub fn has_sent_all(&self) -> bool {
        self.reply.queue.is_empty() && self.session.deferred.is_empty() && !self.transport.has_unsent()
    }

    /// Returns the number of output bytes that may be sent now.
    #[inline]
    pub fn sendable_bytes(&self) -> usize {
        if self.is_output_withheld {
            return 0;
        }
        self.session.deferred.sendable_bytes(self.session.bytes_out, self.reply.queue.len())
    }

    /// Returns whether there is input to process or an end of input to handle.
    pub fn has_pending_input(&self) -> bool {
        !self.input.is_empty()
            || !self.backlog.is_empty()
            || self.session.flags.contains(SessionFlags::INPUT_CLOSED)
    }

    /// Returns the cost of closing this client, in units of one subscription or watched key.
    pub fn close_cost(&self) -> usize {
        self.session.subscription_and_watch_count() + self.backlog.chunk_count() * CHUNK_CLOSE_COST
    }

    /// Discards all input that has not been executed.
    pub fn drop_input(&mut self) {
        self.pending_request_len = None;
        self.parser.reset();
        (self.input, self.backlog) = Default::default();
    }

    /// Returns the client's memory usage in bytes, excluding its entry in the client table.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.input.capacity()
            + self.backlog.memory_bytes()
            + self.parser.memory_bytes()
            + self.reply.queue.memory_bytes()
            + self.session.state_bytes()
            + self.transport.memory_bytes()
    }
}
