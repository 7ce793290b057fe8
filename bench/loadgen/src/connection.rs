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
const INPUT_BYTES_START: usize = 64 << 10;
/// An output buffer that has grown beyond this size is freed once it is empty.
const OUTPUT_BYTES_KEPT: usize = 1 << 20;

/// An in-flight operation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Task {
    pub op: Op,
    /// The scheduled time (open loop) or creation time (closed loop).
    pub due_ns: u64,
    /// Index of the closed-loop client that issued the operation.
    pub client: u32,
    /// Number of redirects followed so far.
    pub hops: u8,
}

/// A request that awaits its reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expected {
    Task(Task),
    Asking,
    Login,
    SlotTable,
}

/// A reply, matched with its request.
#[derive(Debug)]
pub(crate) enum Answer {
    Done {
        task: Task,
        nil: bool,
    },
    Failed {
        task: Task,
        error: Vec<u8>,
    },
    /// The reply to AUTH or ASKING. It is ignored, because a failure shows in the replies to later commands.
    Prepared,
    SlotTable(Option<Value>),
}

/// The reason why a connection was lost.
#[derive(Debug)]
pub(crate) enum Loss {
    Closed,
    Socket(Errno),
    Protocol(ProtocolError),
    /// A reply arrived while no request was in flight.
    Unasked,
}

impl From<Errno> for Loss {
    fn from(error: Errno) -> Self {
        Self::Socket(error)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Down { retry_at_ns: u64 },
    Connecting { since_ns: u64 },
    Up,
}

/// A socket and its buffers. The token and the endpoint stay the same across reconnects.
pub(crate) struct Connection {
    pub endpoint: usize,
    pub link: Link,
    /// True if output was appended since the last flush attempt.
    pub dirty: bool,
    protocol: Protocol,
    token: usize,
    socket: Option<OwnedFd>,
    output: Vec<u8>,
    output_sent: usize,
    watches_writing: bool,
    input: Vec<u8>,
    input_start: usize,
    input_end: usize,
    expected: VecDeque<Expected>,
}

impl Connection {
    pub fn new(token: usize, endpoint: usize, protocol: Protocol) -> Self {
        Self {
            endpoint,
            link: Link::Down { retry_at_ns: 0 },
            dirty: false,
            protocol,
            token,
            socket: None,
            output: Vec::new(),
            output_sent: 0,
            watches_writing: false,
            input: Vec::new(),
            input_start: 0,
            input_end: 0,
            expected: VecDeque::new(),
        }
    }

    /// Starts a non-blocking connect. The poller reports the socket as writable when the attempt succeeds or
    /// fails.
    pub fn connect(&mut self, address: &SocketAddr, poller: &Poller, now_ns: u64) -> Result<(), Errno> {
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
        self.watches_writing = true;
        self.link = Link::Connecting { since_ns: now_ns };
        Ok(())
    }

    /// Completes the connect once the socket is writable, or returns its error.
    pub fn finish_connect(&mut self, poller: &Poller) -> Result<(), Loss> {
        let socket = self.socket.as_ref().ok_or(Loss::Closed)?;
        sockopt::socket_error(socket)?.map_err(Loss::Socket)?;
        self.link = Link::Up;
        self.flush(poller)
    }

    /// Closes the socket, clears the buffers and returns the unanswered requests.
    pub fn reset(&mut self, retry_at_ns: u64) -> VecDeque<Expected> {
        self.socket = None;
        self.link = Link::Down { retry_at_ns };
        self.output.clear();
        self.output_sent = 0;
        self.watches_writing = false;
        (self.input_start, self.input_end) = (0, 0);
        std::mem::take(&mut self.expected)
    }

    pub fn is_up(&self) -> bool {
        self.link == Link::Up
    }

    /// Returns the number of queued or sent commands that have no reply yet.
    pub fn outstanding(&self) -> usize {
        self.expected.len()
    }

    pub fn output_bytes(&self) -> usize {
        self.output.len() - self.output_sent
    }

    /// Registers `expected` as in flight and returns the output buffer, to which the caller appends exactly
    /// one command.
    pub fn expect(&mut self, expected: Expected) -> &mut Vec<u8> {
        self.expected.push_back(expected);
        &mut self.output
    }

    /// Writes the buffered output. If the socket is full, the rest is sent when it becomes writable.
    pub fn flush(&mut self, poller: &Poller) -> Result<(), Loss> {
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
            if self.output.capacity() > OUTPUT_BYTES_KEPT {
                self.output = Vec::new();
            }
        } else if self.output_sent > OUTPUT_BYTES_KEPT {
            self.output.drain(..self.output_sent);
            self.output_sent = 0;
        }
        if unsent != self.watches_writing {
            poller.watch_writing(socket.as_fd(), self.token, unsent)?;
            self.watches_writing = unsent;
        }
        Ok(())
    }

    /// Reads once and returns the number of bytes read, or 0 if the read would block.
    pub fn receive(&mut self) -> Result<usize, Loss> {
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
                // A single reply fills the buffer. `resp::scan` limits the length of a reply.
                self.input.resize((2 * self.input.len()).max(INPUT_BYTES_START), 0);
            }
        }
        match rustix::io::read(socket, &mut self.input[self.input_end..]) {
            Ok(0) => Err(Loss::Closed),
            Ok(count) => {
                self.input_end += count;
                Ok(count)
            }
            Err(Errno::AGAIN | Errno::INTR) => Ok(0),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the next complete reply from the input buffer.
    pub fn next_answer(&mut self) -> Result<Option<Answer>, Loss> {
        let bytes = &self.input[self.input_start..self.input_end];
        if bytes.is_empty() {
            return Ok(None);
        }
        let scan = if self.protocol == Protocol::Redis { resp::scan } else { memcached::scan };
        let Some(reply) = scan(bytes).map_err(Loss::Protocol)? else {
            return Ok(None);
        };
        let expected = self.expected.pop_front().ok_or(Loss::Unasked)?;
        let bytes = &bytes[..reply.len];
        self.input_start += reply.len;
        Ok(Some(match (expected, reply.kind) {
            (Expected::Task(task), ReplyKind::Error) => {
                Answer::Failed { task, error: bytes.trim_ascii().to_vec() }
            }
            (Expected::Task(task), kind) => Answer::Done { task, nil: kind == ReplyKind::Nil },
            (Expected::Asking | Expected::Login, _) => Answer::Prepared,
            (Expected::SlotTable, _) => Answer::SlotTable(resp::parse(bytes)),
        }))
    }
}
