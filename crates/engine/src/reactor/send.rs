//! Writes buffered replies to client sockets.

use std::io::IoSlice;

use pycluster_server::Core;
use pycluster_server::clients::{Client, SessionFlags, WaitReason};
use pycluster_tls::Transport;
use rustix::io::Errno;
use rustix::net::{self, SendAncillaryBuffer, SendFlags, Shutdown};

use super::Reactor;
use super::connection::ConnectionClosed;

/// Session flags that need handling after the replies are flushed.
const POST_FLUSH_FLAGS: SessionFlags =
    SessionFlags::INPUT_CLOSED.union(SessionFlags::DRAINING).union(SessionFlags::RELAY_HANDSHAKE_DONE);

/// Maximum number of bytes sent to a client before others are served again. A fast reader's socket never
/// fills up.
const BYTES_PER_FLUSH_MAX: usize = 256 << 10;
/// The same limit for output caused by other clients' commands. It is higher because a subscriber must keep
/// up with all publishers.
const PUSH_BYTES_PER_FLUSH_MAX: usize = 4 << 20;

impl Reactor {
    /// Flushes the client's replies, and closes the connection if those were the client's final replies.
    #[inline]
    pub(super) fn flush_and_finish(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        self.flush(core, client)?;
        let half_bytes = core.server.config.client_output_pause_bytes / 2;
        if client.session.waiting == WaitReason::Output && client.reply.queue.len() as u64 <= half_bytes {
            // The client has caught up since it was paused. Reschedule it explicitly, because with no output
            // left there would be no writable event.
            client.session.waiting = WaitReason::Turn;
            self.yielded.push(client.key);
        }
        if client.session.flags.intersects(POST_FLUSH_FLAGS) {
            self.detect_relayed_protocol(core, client);
            if client.session.flags.intersects(SessionFlags::INPUT_CLOSED | SessionFlags::DRAINING) {
                Self::close_when_drained(core, client)?;
            }
        }
        let closing = client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY);
        if client.session.flags.contains(SessionFlags::KILLED) || (closing && client.has_sent_all()) {
            return Err(ConnectionClosed);
        }
        Ok(())
    }

    /// Sends up to `BYTES_PER_FLUSH_MAX` bytes. The rest follows when epoll reports the socket as writable.
    #[inline]
    pub(super) fn flush(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        self.flush_up_to(core, client, BYTES_PER_FLUSH_MAX)
    }

    /// Sends the output that other clients' commands have produced for this client.
    #[inline]
    pub(super) fn flush_push_messages(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        self.flush_up_to(core, client, PUSH_BYTES_PER_FLUSH_MAX)
    }

    /// Sends as much as the socket accepts to a client that is about to be closed. Returns false if nothing
    /// more can be sent.
    #[cold]
    pub(super) fn flush_before_close(&mut self, core: &mut Core, client: &mut Client) -> bool {
        self.flush_up_to(core, client, usize::MAX).is_ok()
    }

    #[inline]
    fn flush_up_to(
        &mut self,
        core: &mut Core,
        client: &mut Client,
        bytes_max: usize,
    ) -> Result<(), ConnectionClosed> {
        // Check deferred replies too: the next batch could not detect that those replies were produced
        // without a lease.
        if !client.reply.queue.is_empty()
            && core.server.ownership.lease.expired_since_refresh()
            && Self::needs_lease(client)
        {
            core.server.withhold_output(client);
        }
        if core.server.peers.has_unsent_first {
            self.flush_links(core);
        }
        let mut sent = 0u64;
        let sendable = client.sendable_bytes();
        let mut remaining = sendable.min(bytes_max);
        if client.transport.has_unsent() {
            Self::flush_tls_records(client)?;
        }
        while remaining > 0 {
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let result = match (&mut client.transport, client.reply.queue.as_single_slice()) {
                (Transport::Tls(stream), Some(bytes)) => {
                    stream.send(&client.socket, &[IoSlice::new(&bytes[..remaining.min(bytes.len())])])
                }
                (Transport::Tls(stream), None) => {
                    stream.send(&client.socket, &client.reply.queue.io_slices_within(remaining))
                }
                (_, Some(bytes)) => net::send(&client.socket, &bytes[..remaining.min(bytes.len())], flags),
                (_, None) => {
                    let slices = client.reply.queue.io_slices_within(remaining);
                    net::sendmsg(&client.socket, &slices, &mut SendAncillaryBuffer::default(), flags)
                }
            };
            match result {
                Ok(count) => {
                    core.server.monitoring.stats.writes += 1;
                    client.reply.queue.advance(count);
                    sent += count as u64;
                    remaining -= count;
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => {
                    Self::handle_write_error(client, sendable - sent as usize)?;
                    break;
                }
            }
        }
        core.server.monitoring.stats.bytes_out += sent;
        client.session.bytes_out += sent;
        if sent > 0 {
            // A client that is slowly reading a long reply is not idle.
            client.session.last_used_us = core.server.now.monotonic_us;
        }
        if client.session.flags.contains(SessionFlags::REPLICA) {
            core.server.monitoring.stats.replication_bytes_out += sent;
            Self::flush_stream(core, client)?;
        }
        if let Some(buffer) = client.reply.queue.take_buffer() {
            self.spare_reply = Some(buffer);
        }
        if !client.reply.queue.is_empty()
            && client.is_over_output_limit(&core.server.config, core.server.now.monotonic_us)
        {
            core.server.record_output_limit_disconnect(client);
            return Err(ConnectionClosed);
        }
        if client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY) && client.has_sent_all() {
            return Err(ConnectionClosed);
        }
        Ok(())
    }

    /// Sends TLS records that are already encrypted and were waiting for socket space.
    #[cold]
    fn flush_tls_records(client: &mut Client) -> Result<(), ConnectionClosed> {
        match &mut client.transport {
            Transport::Tls(stream) => match stream.flush(&client.socket) {
                Ok(()) | Err(Errno::AGAIN) => Ok(()),
                Err(_) => Self::handle_write_error(client, 0),
            },
            _ => Ok(()),
        }
    }

    /// Returns whether the client's replies may acknowledge writes that arrived after the host's lease
    /// expired.
    #[cold]
    fn needs_lease(client: &Client) -> bool {
        !client.session.flags.intersects(SessionFlags::REPLICA | SessionFlags::PRIMARY)
    }

    /// Handles a failed write by dropping the sendable replies. Input that was already received is still
    /// executed.
    #[cold]
    fn handle_write_error(client: &mut Client, sendable_bytes: usize) -> Result<(), ConnectionClosed> {
        // Only a replica is closed immediately. A dead primary may have left writes in the socket, so its
        // link stays open until they are read.
        if client.session.flags.contains(SessionFlags::REPLICA) {
            return Err(ConnectionClosed);
        }
        // Shut down the write side, so that the client cannot mistake later replies for the dropped ones.
        let _ = net::shutdown(&client.socket, Shutdown::Write);
        client.reply.queue.advance(sendable_bytes);
        client.session.bytes_out += sendable_bytes as u64;
        Ok(())
    }
}
