//! A single connection: its input and output buffers and its queue of in-flight requests.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};

use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SendFlags, SocketFlags, SocketType, sockopt};

use crate::config::Protocol;
use crate::memcached;
use crate::poller::Poller;
use crate::resp::{self, ProtocolError, ReplyKind, Value};
use crate::workload::Op;

/// Initial size of the input buffer. It grows only for a longer reply.
const INITIAL_INPUT_BYTES: usize = 64 << 10;
/// An output buffer that has grown beyond this size is freed once it is empty.
const OUTPUT_BYTES_RETAINED: usize = 1 << 20;

/// An in-flight operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Task {
    pub op: Op,
    /// The scheduled time (open loop) or creation time (closed loop).
    pub due_ns: u64,
    /// Index of the closed-loop client that issued the operation.
    pub client: u32,
    /// Number of redirects followed so far.
    pub redirects: u8,
}

/// A request that awaits its reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PendingRequest {
    Task(Task),
    Asking,
    Login,
    SlotTable,
}

/// A reply, matched with its request.
#[derive(Debug)]
pub(crate) enum Response {
    Done {
        task: Task,
        nil: bool,
    },
    Failed {
        task: Task,
        error: Vec<u8>,
    },
    /// The reply to AUTH or ASKING. It is ignored, because a failure shows in the replies to later commands.
    Ignored,
    SlotTable(Option<Value>),
}

/// The reason why a connection was lost.
#[derive(Debug)]
pub(crate) enum DisconnectReason {
    Closed,
    Socket(Errno),
    Protocol(ProtocolError),
    /// A reply arrived while no request was in flight.
    UnexpectedReply,
}

impl From<Errno> for DisconnectReason {
    fn from(error: Errno) -> Self {
        Self::Socket(error)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    Down { retry_at_ns: u64 },
    Connecting { since_ns: u64 },
    Up,
}

/// A socket and its buffers. The token and the endpoint stay the same across reconnects.
pub(crate) struct Connection {
    pub endpoint: usize,
    pub state: ConnectionState,
    /// True if output was appended since the last flush attempt.
    pub dirty: bool,
    protocol: Protocol,
    token: usize,
    socket: Option<OwnedFd>,
    output: Vec<u8>,
    output_sent: usize,
    write_interest: bool,
    input: Vec<u8>,
    input_start: usize,
    input_end: usize,
    pending: VecDeque<PendingRequest>,
}

impl Connection {
    pub(crate) fn new(token: usize, endpoint: usize, protocol: Protocol) -> Self {
        Self {
            endpoint,
            state: ConnectionState::Down { retry_at_ns: 0 },
            dirty: false,
            protocol,
            token,
            socket: None,
            output: Vec::new(),
            output_sent: 0,
            write_interest: false,
            input: Vec::new(),
            input_start: 0,
            input_end: 0,
            pending: VecDeque::new(),
        }
    }

    /// Starts a non-blocking connect. The poller reports the socket as writable when the attempt succeeds or
    /// fails.
    pub(crate) fn connect(
        &mut self,
        address: &SocketAddr,
        poller: &Poller,
        now_ns: u64,
    ) -> Result<(), Errno> {
        let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
        sockopt::set_tcp_nodelay(&socket, true)?;
        match net::connect(&socket, address) {
            Ok(()) | Err(Errno::INPROGRESS) => {}
            Err(error) => return Err(error),
        }
        poller.add(socket.as_fd(), self.token, true)?;
        self.socket = Some(socket);
        self.write_interest = true;
        self.state = ConnectionState::Connecting { since_ns: now_ns };
        Ok(())
    }

    /// Completes the connect once the socket is writable, or returns its error.
    pub(crate) fn finish_connect(&mut self, poller: &Poller) -> Result<(), DisconnectReason> {
        let socket = self.socket.as_ref().ok_or(DisconnectReason::Closed)?;
        sockopt::socket_error(socket)?.map_err(DisconnectReason::Socket)?;
        self.state = ConnectionState::Up;
        self.flush(poller)
    }

    /// Closes the socket, clears the buffers and returns the unanswered requests.
    pub(crate) fn reset(&mut self, retry_at_ns: u64) -> VecDeque<PendingRequest> {
        self.socket = None;
        self.state = ConnectionState::Down { retry_at_ns };
        self.output.clear();
        self.output_sent = 0;
        self.write_interest = false;
        (self.input_start, self.input_end) = (0, 0);
        std::mem::take(&mut self.pending)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.state == ConnectionState::Up
    }

    /// Returns the number of queued or sent commands that have no reply yet.
    pub(crate) fn outstanding(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn output_bytes(&self) -> usize {
        self.output.len() - self.output_sent
    }

    /// Registers `expected` as in flight and returns the output buffer, to which the caller appends exactly
    /// one command.
    pub(crate) fn enqueue(&mut self, expected: PendingRequest) -> &mut Vec<u8> {
        self.pending.push_back(expected);
        &mut self.output
    }

    /// Writes the buffered output. If the socket is full, the rest is sent when it becomes writable.
    pub(crate) fn flush(&mut self, poller: &Poller) -> Result<(), DisconnectReason> {
        let Some(socket) = &self.socket else {
            return Ok(());
        };
        while self.output_sent < self.output.len() {
            match net::send(socket, &self.output[self.output_sent..], SendFlags::NOSIGNAL) {
                Ok(sent) => self.output_sent += sent,
                Err(Errno::AGAIN) => break,
                Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let unsent = self.output_sent < self.output.len();
        if !unsent {
            self.output.clear();
            self.output_sent = 0;
            if self.output.capacity() > OUTPUT_BYTES_RETAINED {
                self.output = Vec::new();
            }
        } else if self.output_sent > OUTPUT_BYTES_RETAINED {
            self.output.drain(..self.output_sent);
            self.output_sent = 0;
        }
        if unsent != self.write_interest {
            poller.set_write_interest(socket.as_fd(), self.token, unsent)?;
            self.write_interest = unsent;
        }
        Ok(())
    }

    /// Reads once and returns the number of bytes read, or 0 if the read would block.
    pub(crate) fn receive(&mut self) -> Result<usize, DisconnectReason> {
        let Some(socket) = &self.socket else {
            return Ok(0);
        };
        if self.input_start == self.input_end {
            (self.input_start, self.input_end) = (0, 0);
        }
        if self.input_end == self.input.len() {
            if self.input_start > 0 {
                self.input.copy_within(self.input_start..self.input_end, 0);
                self.input_end -= self.input_start;
                self.input_start = 0;
            } else {
                // A single reply fills the buffer. `resp::scan_reply` limits the length of a reply.
                self.input.resize((2 * self.input.len()).max(INITIAL_INPUT_BYTES), 0);
            }
        }
        match rustix::io::read(socket, &mut self.input[self.input_end..]) {
            Ok(0) => Err(DisconnectReason::Closed),
            Ok(count) => {
                self.input_end += count;
                Ok(count)
            }
            Err(Errno::AGAIN | Errno::INTR) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the next complete reply from the input buffer.
    pub(crate) fn next_response(&mut self) -> Result<Option<Response>, DisconnectReason> {
        let bytes = &self.input[self.input_start..self.input_end];
        if bytes.is_empty() {
            return Ok(None);
        }
        let scan = if self.protocol == Protocol::Redis { resp::scan_reply } else { memcached::scan_reply };
        let Some(reply) = scan(bytes).map_err(DisconnectReason::Protocol)? else {
            return Ok(None);
        };
        let expected = self.pending.pop_front().ok_or(DisconnectReason::UnexpectedReply)?;
        let bytes = &bytes[..reply.len];
        self.input_start += reply.len;
        Ok(Some(match (expected, reply.kind) {
            (PendingRequest::Task(task), ReplyKind::Error) => {
                Response::Failed { task, error: bytes.trim_ascii().to_vec() }
            }
            (PendingRequest::Task(task), kind) => Response::Done { task, nil: kind == ReplyKind::Nil },
            (PendingRequest::Asking | PendingRequest::Login, _) => Response::Ignored,
            (PendingRequest::SlotTable, _) => Response::SlotTable(resp::parse(bytes)),
        }))
    }
}
