//! Reads client input, once per readiness event.

use std::os::fd::OwnedFd;

use pycluster_commands::dispatch::evict_for_input;
use pycluster_server::Core;
use pycluster_server::clients::{Client, SessionFlags, WaitReason};
use pycluster_tls::{TLS_REQUIRED_ERROR, Transport};
use rustix::buffer::spare_capacity;
use rustix::io::Errno;
use rustix::net::{self, RecvFlags};

use super::connection::ConnectionClosed;
use super::handshake::log_tls_error;
use super::{READ_BYTES_MAX, Reactor};

/// The minimum spare capacity in a client's input buffer before a read.
const INPUT_SPARE_BYTES_MIN: usize = 16 << 10;
/// The maximum by which an input buffer grows at once.
const INPUT_GROWTH_BYTES_MAX: usize = 512 << 10;

impl Reactor {
    /// Reads from the socket once and runs the complete requests.
    pub(super) fn read(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        if client.session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::CLOSE_AFTER_REPLY) {
            // Input after QUIT is left in the socket.
            let is_upstream = client.session.flags.contains(SessionFlags::PRIMARY);
            return if is_upstream { self.read_upstream(core, client) } else { Ok(()) };
        }
        if client.input.is_empty()
            && client.backlog.is_empty()
            && client.parser.pending_large_bulk().is_none()
        {
            let mut buffer = std::mem::take(&mut self.read_buffer);
            let result = match receive_into(client, &mut buffer) {
                Ok(count) => self.handle_received(core, client, count, |reactor, core, client| {
                    reactor.run(core, client, &buffer[..count]).map(|left| {
                        client.input.extend_from_slice(&buffer[left]);
                    })
                }),
                Err(error) => self.handle_read_error(core, client, error),
            };
            self.read_buffer = buffer;
            return result;
        }
        if client.parser.is_receiving_large_bulk() && core.server.memory.pressure.is_high(core.server.now) {
            // Under memory pressure, serve clients with smaller requests first. Epoll reports this socket
            // again in the next batch.
            return Ok(());
        }
        // A waiting client's buffer may hold unparsed bytes of a large argument, which must not be overtaken.
        let must_queue =
            client.input.len() >= INPUT_SPARE_BYTES_MIN || client.parser.is_receiving_large_bulk();
        let waits = client.session.waiting != WaitReason::No && must_queue;
        if waits || !client.backlog.is_empty() {
            return self.read_into_backlog(core, client);
        }
        let count = match client.parser.pending_large_bulk() {
            Some((large, missing)) if missing > 0 && !client.transport.is_plaintext() => {
                let capacity = (large.capacity() - large.len()).min(missing);
                client
                    .transport
                    .receive(&client.socket, capacity, &mut |chunk| large.extend_from_slice(chunk))
            }
            Some((large, missing)) if missing > 0 => {
                let spare = large.spare_capacity_mut();
                let capacity = spare.len().min(missing);
                let result = net::recv(&client.socket, &mut spare[..capacity], RecvFlags::DONTWAIT)
                    .map(|((filled, _), _)| filled.len());
                // SAFETY: `recv` has initialised `result` bytes at the start of the vector's spare capacity
                // (none on error). That is at most `capacity`, so the new length is within the capacity.
                unsafe { large.set_len(large.len() + result.unwrap_or(0)) };
                result
            }
            _ => {
                let step_bytes =
                    if client.parser.is_truncated() { READ_BYTES_MAX } else { client.input.len() };
                reserve_input(&mut client.input, step_bytes.clamp(INPUT_SPARE_BYTES_MIN, READ_BYTES_MAX));
                receive_append(&client.socket, &mut client.transport, &mut client.input)
            }
        };
        match count {
            Ok(count) => self.handle_received(core, client, count, Self::run_input),
            Err(error) => self.handle_read_error(core, client, error),
        }
    }

    /// Reads input that cannot run yet into the client's backlog.
    #[cold]
    fn read_into_backlog(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        let (socket, transport) = (&client.socket, &mut client.transport);
        let count = client.backlog.receive(|chunk| receive_append(socket, transport, chunk));
        match count {
            Ok(count) => self.handle_received(core, client, count, |_, _, _| Ok(())),
            Err(error) => self.handle_read_error(core, client, error),
        }
    }

    /// Handles a read error. A read that would block is ignored. After any other error, the input received so
    /// far is still executed.
    #[cold]
    fn handle_read_error(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        error: Errno,
    ) -> Result<(), ConnectionClosed> {
        if ignore_would_block(error).is_ok() {
            return Ok(());
        }
        if Transport::is_plaintext_error(error) {
            client.reply.error(TLS_REQUIRED_ERROR);
            core.server.monitoring.stats.connections_rejected += 1;
        } else {
            log_tls_error(client);
        }
        self.handle_eof(core, client)
    }

    /// Records `count` received bytes and calls `body` to process them. Then enforces the query buffer limit
    /// and sends the replies.
    #[inline]
    fn handle_received(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        count: usize,
        body: impl FnOnce(&mut Self, &mut Core, &mut Client) -> Result<(), ConnectionClosed>,
    ) -> Result<(), ConnectionClosed> {
        if count == 0 {
            return self.handle_eof(core, client);
        }
        core.server.monitoring.stats.reads += 1;
        core.server.monitoring.stats.bytes_in += count as u64;
        client.session.bytes_in += count as u64;
        client.session.last_used_us = core.server.now.monotonic_us;
        body(self, core, client)?;
        let buffered_bytes =
            client.input_bytes() + client.parser.received_bytes() + client.session.state_bytes();
        if buffered_bytes as u64 > core.server.config.client_query_buffer_limit
            && !client.session.flags.contains(SessionFlags::SLOT_IMPORT)
        {
            core.server.monitoring.stats.query_buffer_limit_disconnections += 1;
            return Err(ConnectionClosed);
        }
        evict_for_input(core, client);
        self.flush_and_finish(core, client)
    }
}

/// Reads once into `buffer`.
#[inline]
pub(super) fn receive_into(client: &mut Client, buffer: &mut [u8]) -> Result<usize, Errno> {
    if client.transport.is_plaintext() {
        return net::recv(&client.socket, buffer, RecvFlags::DONTWAIT).map(|(count, _)| count);
    }
    let (capacity, mut at) = (buffer.len(), 0);
    client.transport.receive(&client.socket, capacity, &mut |chunk| {
        buffer[at..at + chunk.len()].copy_from_slice(chunk);
        at += chunk.len();
    })
}

/// Reserves space for `bytes` more. A large buffer grows in steps, because doubling it could exhaust the
/// machine's memory.
fn reserve_input(input: &mut Vec<u8>, bytes: usize) {
    if input.capacity() - input.len() < bytes {
        input.reserve_exact(input.len().min(INPUT_GROWTH_BYTES_MAX).max(bytes));
    }
}

/// Reads once, appending to `target` within its spare capacity.
fn receive_append(socket: &OwnedFd, transport: &mut Transport, target: &mut Vec<u8>) -> Result<usize, Errno> {
    if transport.is_plaintext() {
        return net::recv(socket, spare_capacity(target), RecvFlags::DONTWAIT).map(|(count, _)| count);
    }
    let capacity = target.capacity() - target.len();
    transport.receive(socket, capacity, &mut |chunk| target.extend_from_slice(chunk))
}

/// Returns `Ok` for EAGAIN and EINTR, and `ConnectionClosed` for any other error.
pub(super) fn ignore_would_block(error: Errno) -> Result<(), ConnectionClosed> {
    if matches!(error, Errno::AGAIN | Errno::INTR) { Ok(()) } else { Err(ConnectionClosed) }
}
