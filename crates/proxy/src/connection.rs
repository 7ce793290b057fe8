//! A non-blocking socket with optional TLS, registered with a worker's epoll instance.

use std::os::fd::{BorrowedFd, OwnedFd};

use pycluster_resp::SendQueue;
use pycluster_system::heap::retain_large_blocks;
use pycluster_tls::Transport;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{self, RecvFlags, SendAncillaryBuffer, SendFlags, Shutdown, sockopt};

use super::budget::Claim;

/// The capacity of an input buffer, and the least free space for a read into a buffer that holds data.
pub(crate) const READ_BYTES: usize = 32 << 10;
/// The most that one call sends, so that a large value does not delay other connections.
const SEND_BYTES_MAX: usize = 512 << 10;

/// The socket and the received bytes of a client or a link.
pub(crate) struct Connection {
    pub socket: OwnedFd,
    pub transport: Transport,
    pub input: Vec<u8>,
    /// `None` for a link that the claim of its client or its port covers.
    pub claim: Option<Claim>,
    token: u64,
    interest: EventFlags,
}

impl Connection {
    /// Registers a socket for reading. Its events carry `token`.
    pub(crate) fn new(
        poll: BorrowedFd<'_>,
        token: u64,
        socket: OwnedFd,
        transport: Transport,
    ) -> Result<Self, Errno> {
        let mut connection = Self::detached(socket);
        connection.transport = transport;
        connection.attach(poll, token)
    }

    /// Creates a plaintext connection that belongs to no worker yet.
    pub(crate) fn detached(socket: OwnedFd) -> Self {
        Self {
            socket,
            transport: Transport::Plaintext,
            input: Vec::new(),
            claim: None,
            token: 0,
            interest: EventFlags::IN,
        }
    }

    /// Registers a detached connection for reading. Its events carry `token`.
    pub(crate) fn attach(mut self, poll: BorrowedFd<'_>, token: u64) -> Result<Self, Errno> {
        (self.token, self.interest) = (token, EventFlags::IN);
        epoll::add(poll, &self.socket, EventData::new_u64(token), self.interest)?;
        Ok(self)
    }

    /// Unregisters the socket. Closing it would not suffice while the successor has it open.
    pub(crate) fn detach(self, poll: BorrowedFd<'_>) -> Self {
        // This fails only for a socket that is not registered.
        let _ = epoll::delete(poll, &self.socket);
        self
    }

    /// Appends received bytes to the input. Returns their number, or 0 at EOF. An idle connection has no
    /// buffer, and borrows `spare` until [`Self::release_input`].
    #[inline]
    pub(crate) fn receive(&mut self, spare: &mut Vec<u8>) -> Result<usize, Errno> {
        if self.input.capacity() == 0 {
            std::mem::swap(&mut self.input, spare);
        }
        self.input.reserve(READ_BYTES);
        if self.transport.is_plaintext() {
            return Ok(net::recv(&self.socket, spare_capacity(&mut self.input), RecvFlags::DONTWAIT)?.0);
        }
        let (input, mut total) = (&mut self.input, 0);
        let mut sink = |bytes: &[u8]| input.extend_from_slice(bytes);
        loop {
            let result = self.transport.receive(&self.socket, READ_BYTES, &mut sink);
            total += result.unwrap_or(0);
            // epoll does not report data that is already decrypted, such as a request that followed the handshake.
            if !(self.transport.has_unread() && matches!(result, Ok(1..) | Err(Errno::AGAIN))) {
                return if total > 0 { Ok(total) } else { result };
            }
        }
    }

    /// Receives into the spare capacity of `target` instead of the input, which saves a copy of a large value.
    pub(crate) fn receive_plaintext_into(&self, target: &mut Vec<u8>) -> Result<usize, Errno> {
        retain_large_blocks();
        Ok(net::recv(&self.socket, spare_capacity(target), RecvFlags::DONTWAIT)?.0)
    }

    /// Gives up the input buffer if it is empty, or most of a large buffer that is nearly empty.
    #[inline]
    pub(crate) fn release_input(&mut self, spare: &mut Vec<u8>) {
        if self.input.is_empty() && self.input.capacity() > 0 {
            let buffer = std::mem::take(&mut self.input);
            if spare.capacity() == 0 && buffer.capacity() <= 4 * READ_BYTES {
                *spare = buffer;
            }
        } else if self.input.capacity() > 4 * (self.input.len() + 2 * READ_BYTES) {
            self.input.shrink_to(2 * self.input.len() + READ_BYTES);
        }
    }

    /// Sends as much of `queue` as the socket accepts, and returns the number of bytes.
    #[inline]
    pub(crate) fn send(&mut self, queue: &mut SendQueue) -> Result<usize, Errno> {
        let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
        let result = match (&mut self.transport, queue.as_single_slice()) {
            (Transport::Tls(stream), _) if queue.is_empty() => stream.flush(&self.socket).map(|()| 0),
            (Transport::Tls(stream), _) => stream.send(&self.socket, &queue.io_slices_within(SEND_BYTES_MAX)),
            (_, Some([])) => Ok(0),
            (_, Some(bytes)) => net::send(&self.socket, &bytes[..bytes.len().min(SEND_BYTES_MAX)], flags),
            (_, None) => {
                let slices = queue.io_slices_within(SEND_BYTES_MAX);
                net::sendmsg(&self.socket, &slices, &mut SendAncillaryBuffer::default(), flags)
            }
        };
        let count = if matches!(result, Err(Errno::AGAIN | Errno::INTR)) { 0 } else { result? };
        queue.advance(count);
        Ok(count)
    }

    /// Delays the last bytes of the output, so that the peer receives them together with the EOF.
    pub(crate) fn cork(&self) {
        // The option does not exist for Unix sockets.
        let _ = sockopt::set_tcp_cork(&self.socket, true);
    }

    /// Sends EOF. The connection can still receive. If TLS's `close_notify` does not fit into the socket, that alert
    /// follows later and is the only EOF.
    pub(crate) fn half_close(&mut self) {
        self.transport.close(&self.socket);
        if !self.transport.has_unsent() {
            // This fails only if the connection is already broken, which the next read reports.
            let _ = net::shutdown(&self.socket, Shutdown::Write);
        }
    }

    /// Selects the events that epoll reports. `has_output` is true if output is waiting to be sent.
    #[inline]
    pub(crate) fn set_interest(
        &mut self,
        poll: BorrowedFd<'_>,
        reads: bool,
        has_output: bool,
    ) -> Result<(), Errno> {
        let writes = (has_output && !self.transport.is_handshake_pending()) || self.transport.has_unsent();
        let mut interest = EventFlags::empty();
        interest.set(EventFlags::IN, reads);
        interest.set(EventFlags::OUT, writes);
        // epoll always reports a hang-up, and would do so in every iteration while nothing is read.
        interest.set(EventFlags::ET, !reads && !writes);
        if interest != self.interest {
            self.interest = interest;
            epoll::modify(poll, &self.socket, EventData::new_u64(self.token), interest)?;
        }
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.transport.close(&self.socket);
    }
}
