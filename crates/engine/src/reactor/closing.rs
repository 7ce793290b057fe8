//! Delivers the last replies of clients that a planned step or an oversized argument disconnects.
//!
//! The kernel resets a closed socket that has unread input or receives more, and a reset discards the output
//! that is still in transit. Such a socket therefore lingers: its sending side is shut down, and its input is
//! discarded until the client has received everything.

use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use pycluster_server::Core;
use pycluster_server::clients::{Client, SessionFlags, WaitReason};
use pycluster_system::sockets::has_hung_up;
use pycluster_system::tcp_liveness::{has_undelivered_output, reset_on_close};
use rustix::io::{Errno, ioctl_fionread};
use rustix::net::{self, RecvFlags, Shutdown};

use super::Reactor;

/// How long a running node waits for a disconnected client that does not read its replies.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an exiting node waits for all clients together.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum number of reads from one socket before other work continues.
const DISCARDING_READS_MAX: usize = 64;
/// The rest of an oversized argument is discarded until the client pauses for this long.
const OVERSIZED_QUIET: Duration = Duration::from_secs(1);
/// Lingering sockets do not count towards `maxclients`, so an oversized argument gets one only below this number.
const OVERSIZED_SOCKETS_MAX: usize = 16;
/// The output of these connections is a stream without a last reply.
const STREAMING: SessionFlags = SessionFlags::REPLICA
    .union(SessionFlags::PRIMARY)
    .union(SessionFlags::SUBSCRIBED)
    .union(SessionFlags::MONITOR);

/// The socket of a closed client whose replies are in transit.
#[derive(Debug)]
pub(super) struct LingeringSocket {
    socket: OwnedFd,
    deadline: Instant,
    /// The time of the latest input, if the client is sending an oversized argument.
    sending_at: Option<Instant>,
}

/// Ends a connection with a reset if its relay has half-closed it and has received all replies. A graceful close
/// would hold a local port of the relay's host in `TIME_WAIT` for a minute.
pub(super) fn reset_if_closed_by_relay(client: &Client) {
    if client.session.flags.contains(SessionFlags::RELAYED)
        && has_hung_up(&client.socket)
        && !has_undelivered_output(&client.socket)
    {
        reset_on_close(&client.socket);
    }
}

impl Reactor {
    /// Keeps the socket of a client that is being closed open if closing it could discard replies.
    #[cold]
    pub(super) fn linger(&mut self, client: &Client) {
        let is_sending = client.parser.has_refused_bulk();
        if is_sending && self.lingering.len() >= OVERSIZED_SOCKETS_MAX {
            return;
        }
        let is_at_risk = is_sending
            || has_undelivered_output(&client.socket)
            || ioctl_fionread(&client.socket).is_ok_and(|count| count > 0);
        if is_at_risk
            && awaits_replies(client)
            && net::shutdown(&client.socket, Shutdown::Write).is_ok()
            && let Ok(socket) = client.socket.try_clone()
        {
            // The duplicate would keep the socket registered.
            self.poll.remove_before_close(&client.socket);
            let now = Instant::now();
            self.lingering.push(LingeringSocket {
                socket,
                deadline: now + READ_TIMEOUT,
                sending_at: is_sending.then_some(now),
            });
        }
    }

    /// Discards the input of clients that are sending an oversized argument. Returns false if there are none.
    pub(super) fn discard_oversized_arguments(&mut self) -> bool {
        let is_needed = self.lingering.iter().any(|socket| socket.sending_at.is_some());
        if is_needed {
            self.close_delivered_sockets();
        }
        is_needed
    }

    /// Discards the input of drained clients, which might otherwise block in a write and never read their
    /// replies. Closes those that make no progress.
    pub(super) fn serve_drained_clients(&mut self, core: &mut Core) {
        let now_us = core.server.now.monotonic_us;
        let mut timed_out = Vec::new();
        for client in core.server.clients.others() {
            if client.session.flags.contains(SessionFlags::DRAINING | SessionFlags::INPUT_CLOSED) {
                discard_input(&client.socket, &mut self.read_buffer);
                if Duration::from_micros(now_us.saturating_sub(client.session.last_used_us)) > READ_TIMEOUT {
                    timed_out.push(client.key);
                }
            }
        }
        timed_out.into_iter().for_each(|key| core.server.clients.kill(key));
        self.close_delivered_sockets();
    }

    /// Sends each client as much output as its socket accepts, and closes those that need no more.
    pub(crate) fn close_answered_clients(&mut self, core: &mut Core) {
        for key in core.server.clients.keys() {
            let Some(mut client) = core.server.clients.take(key) else { continue };
            reject_unexecuted_requests(&mut client);
            let is_open = self.flush_before_close(core, &mut client);
            if is_open
                && awaits_replies(&client)
                && (client.sendable_bytes() > 0 || client.transport.has_unsent())
            {
                discard_input(&client.socket, &mut self.read_buffer);
                core.server.clients.put(client);
                continue;
            }
            client.transport.close(&client.socket);
            self.linger(&client);
            core.server.clients.release(key);
        }
    }

    /// Blocks until the remaining clients have received their replies or [`EXIT_TIMEOUT`] has passed, then
    /// closes every connection.
    pub(crate) fn deliver_last_replies(&mut self, core: &mut Core) {
        let deadline = Instant::now() + EXIT_TIMEOUT;
        self.end_links(core);
        loop {
            self.close_answered_clients(core);
            self.close_delivered_sockets();
            let has_messages = self.flush_ended_links(core);
            if (core.server.clients.is_empty() && self.lingering.is_empty() && !has_messages)
                || Instant::now() >= deadline
            {
                break;
            }
            std::thread::sleep(EXIT_POLL_INTERVAL);
        }
        core.server.clients.keys().into_iter().for_each(|key| core.server.clients.kill(key));
        self.close_answered_clients(core);
        self.lingering.clear();
    }

    fn close_delivered_sockets(&mut self) {
        let (now, buffer) = (Instant::now(), &mut self.read_buffer);
        self.lingering.retain_mut(|LingeringSocket { socket, deadline, sending_at }| {
            let is_awaited = match discard_input(socket, buffer) {
                Input::Arriving => {
                    *sending_at = sending_at.map(|_| now);
                    true
                }
                Input::Idle => {
                    *sending_at = sending_at.filter(|at| now < *at + OVERSIZED_QUIET);
                    sending_at.is_some() || has_undelivered_output(&*socket)
                }
                // No more input can cause a reset, so the kernel delivers the rest by itself.
                Input::Ended => false,
            };
            is_awaited && now < *deadline
        });
    }
}

/// Rejects a proxy's unexecuted requests, so that the proxy can safely retry a PUBLISH among them.
fn reject_unexecuted_requests(client: &mut Client) {
    let session = &mut client.session;
    let has_ended = session
        .flags
        .intersects(SessionFlags::REPLICA | SessionFlags::KILLED | SessionFlags::CLOSE_AFTER_REPLY);
    let has_unread = || ioctl_fionread(&client.socket).is_ok_and(|count| count > 0);
    if session.flags.contains(SessionFlags::PROXY_LINK)
        && !has_ended
        && (session.waiting == WaitReason::Pause || (session.waiting == WaitReason::No && has_unread()))
    {
        session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY | SessionFlags::INTERRUPTED);
        client.reply.raw(b"?TRYAGAIN the node is shutting down\r\n");
    }
}

fn awaits_replies(client: &Client) -> bool {
    let mut flags = client.session.flags;
    if flags.contains(SessionFlags::PROXY_LINK) {
        // A proxy's subscriber stays connected, so it could not detect a gap.
        flags.remove(SessionFlags::SUBSCRIBED);
    }
    !flags.intersects(STREAMING | SessionFlags::KILLED)
}

enum Input {
    Arriving,
    Idle,
    Ended,
}

fn discard_input(socket: &OwnedFd, buffer: &mut [u8]) -> Input {
    let mut input = Input::Idle;
    for _ in 0..DISCARDING_READS_MAX {
        match net::recv(socket, &mut *buffer, RecvFlags::DONTWAIT) {
            Ok((1.., _)) => input = Input::Arriving,
            Err(Errno::AGAIN | Errno::INTR) => break,
            Ok(_) | Err(_) => return Input::Ended,
        }
    }
    input
}
