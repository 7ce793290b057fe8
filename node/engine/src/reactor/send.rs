//! Sending what was written for a client.

use std::io::IoSlice;

use rustix::io::Errno;
use rustix::net::{self, SendAncillaryBuffer, SendFlags, Shutdown};

use super::Reactor;
use super::connection::Closed;
use crate::clients::{Client, SessionFlags, Waiting};
use crate::server::Core;
use crate::tls::Transport;

/// States of a client that are looked at behind its replies.
const NOTEWORTHY: SessionFlags =
    SessionFlags::ENDED.union(SessionFlags::LEAVING).union(SessionFlags::INTRODUCED);

/// Bytes sent to a client before others are served again: the socket of one that reads quickly is never full.
const SENT_BYTES_MAX: usize = 256 << 10;
/// The same for what others' commands bring a client: a subscriber has to keep up with all who publish.
const BROUGHT_BYTES_MAX: usize = 4 << 20;

impl Reactor {
    /// Send what was written; close the connection if that was its last reply.
    #[inline]
    pub(super) fn finish(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        self.flush(core, client)?;
        let half_bytes = core.server.config.client_output_pause_bytes / 2;
        if client.session.waiting == Waiting::Output && client.reply.queue.len() as u64 <= half_bytes {
            // The client has read on since it was paused. Nothing may be left to be sent, and then the socket
            // would never say that it has room.
            client.session.waiting = Waiting::Turn;
            self.deferred.push(client.key);
        }
        if client.session.flags.intersects(NOTEWORTHY) {
            self.expect_introduced(core, client);
            if client.session.flags.intersects(SessionFlags::ENDED | SessionFlags::LEAVING) {
                Self::wind_up(core, client)?;
            }
        }
        let closing = client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY);
        if client.session.flags.contains(SessionFlags::KILLED) || (closing && client.has_sent_all()) {
            return Err(Closed);
        }
        Ok(())
    }

    /// Send a client its share. The socket tells in the next batch if it has room for the rest.
    #[inline]
    pub(super) fn flush(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        self.flush_within(core, client, SENT_BYTES_MAX)
    }

    /// Send a client what the commands of others have brought it.
    #[inline]
    pub(super) fn flush_brought(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        self.flush_within(core, client, BROUGHT_BYTES_MAX)
    }

    /// Send as much as the socket takes to a client that goes in either case.
    #[cold]
    pub(super) fn flush_last(&mut self, core: &mut Core, client: &mut Client) {
        let _ = self.flush_within(core, client, usize::MAX);
    }

    #[inline]
    fn flush_within(&mut self, core: &mut Core, client: &mut Client, bytes_max: usize) -> Result<(), Closed> {
        let mut sent = 0u64;
        let sendable = client.sendable_bytes();
        let mut left = sendable.min(bytes_max);
        // Deferred replies count too: the next batch would not notice that they were made without a lease.
        if !client.reply.queue.is_empty() && core.server.lease.ended_since() && Self::is_late(client) {
            return Err(Closed);
        }
        if client.transport.has_unsent() {
            Self::flush_records(client)?;
        }
        while left > 0 {
            let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
            let result = match (&mut client.transport, client.reply.queue.single()) {
                (Transport::Tls(stream), Some(bytes)) => {
                    stream.send(&client.socket, &[IoSlice::new(&bytes[..left.min(bytes.len())])])
                }
                (Transport::Tls(stream), None) => {
                    stream.send(&client.socket, &client.reply.queue.io_slices_within(left))
                }
                (_, Some(bytes)) => net::send(&client.socket, &bytes[..left.min(bytes.len())], flags),
                (_, None) => {
                    let pieces = client.reply.queue.io_slices_within(left);
                    net::sendmsg(&client.socket, &pieces, &mut SendAncillaryBuffer::default(), flags)
                }
            };
            match result {
                Ok(count) => {
                    core.server.stats.writes += 1;
                    client.reply.queue.advance(count);
                    sent += count as u64;
                    left -= count;
                }
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => {
                    Self::cut_off(client, sendable - sent as usize)?;
                    break;
                }
            }
        }
        core.server.stats.bytes_out += sent;
        client.session.bytes_out += sent;
        if sent > 0 {
            // A client that takes long to read a long reply is not idle.
            client.session.last_used_us = core.server.now.monotonic_us;
        }
        if client.session.flags.contains(SessionFlags::REPLICA) {
            core.server.stats.replication_bytes_out += sent;
            Self::flush_stream(core, client)?;
        }
        if let Some(buffer) = client.reply.queue.take_buffer() {
            self.spare_reply = Some(buffer);
        }
        if !client.reply.queue.is_empty()
            && client.is_over_output_limit(&core.server.config, core.server.now.monotonic_us)
        {
            core.server.give_up_reader(client);
            return Err(Closed);
        }
        if client.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY) && client.has_sent_all() {
            return Err(Closed);
        }
        Ok(())
    }

    /// Send what is encrypted and waits for room.
    #[cold]
    fn flush_records(client: &mut Client) -> Result<(), Closed> {
        match &mut client.transport {
            Transport::Tls(stream) => match stream.flush(&client.socket) {
                Ok(()) | Err(Errno::AGAIN) => Ok(()),
                Err(_) => Self::cut_off(client, 0),
            },
            _ => Ok(()),
        }
    }

    /// Whether these replies may be to writes that came when the host's lease was over, and so never happened.
    #[cold]
    fn is_late(client: &Client) -> bool {
        !client.session.flags.intersects(SessionFlags::REPLICA | SessionFlags::PRIMARY)
    }

    /// Nobody reads a client's replies any more: drop those that could be sent. What it has sent is run all the same.
    #[cold]
    fn cut_off(client: &mut Client, sendable_bytes: usize) -> Result<(), Closed> {
        // A primary that has died leaves writes in the socket: its link ends when these have been read.
        if client.session.flags.contains(SessionFlags::REPLICA) {
            return Err(Closed);
        }
        // If it reads nevertheless, it must not take later replies for those that it has missed.
        let _ = net::shutdown(&client.socket, Shutdown::Write);
        client.reply.queue.advance(sendable_bytes);
        client.session.bytes_out += sendable_bytes as u64;
        Ok(())
    }
}
