//! Drives a client connection: socket events, output caused by other clients, and closing.

use pycluster_protocol::Flags;
use pycluster_server::Core;
use pycluster_server::clients::{Client, ClientKey, Interest, SessionFlags, WaitReason};

use super::blocked::pending_command;
use super::closing::reset_if_closed_by_relay;
use super::poll::{Event, Source};
use super::{Reactor, is_drained};

/// Stop reading from a client once this much input is buffered, provided that its wait will end without any
/// client having to act.
const BUFFERED_INPUT_BYTES_MAX: usize = 64 << 10;
/// The budget for closing clients before other clients are served again. It is measured in removed
/// subscriptions and watched keys. Closing ten thousand clients is slow, and so is closing a single client
/// with a million subscriptions.
const CLOSE_BUDGET: usize = 512;
/// The base cost of closing a client, in the same units.
const CLIENT_CLOSE_COST: usize = 16;
/// Maximum number of touched clients that are flushed before other requests are served again.
const CLIENT_FLUSHES_PER_BATCH_MAX: usize = 64;

const NO_INTEREST: Interest = Interest { read: false, write: false };

/// Signals that a connection must be closed: it failed, was killed, or its client has disconnected and no
/// work remains.
#[derive(Debug)]
pub(super) struct ConnectionClosed;

impl Reactor {
    /// Serves a client whose socket is ready.
    #[inline]
    pub(super) fn handle_client_event(&mut self, core: &mut Core, key: ClientKey, event: Event) {
        let Some(mut client) = core.server.clients.take(key) else {
            return;
        };
        // If an earlier client in this batch killed this one, its commands must not run.
        let killed = client.session.flags.contains(SessionFlags::KILLED);
        let mut result = if killed { Err(ConnectionClosed) } else { Ok(()) };
        let hung_up = event.hung_up();
        if result.is_ok() && (event.writable() || (hung_up && client.interest.write)) {
            result = self.flush(core, &mut client).and_then(|()| self.process_input(core, &mut client));
        }
        if result.is_ok() && (event.readable() || (hung_up && client.interest.read)) {
            result = if client.transport.is_handshake_pending() {
                self.read_handshake(core, &mut client)
            } else {
                self.read(core, &mut client)
            };
        }
        self.return_or_close_client(core, client, result);
    }

    /// Handles EOF or a disconnect. Input that was already received is still executed.
    #[cold]
    pub(super) fn handle_eof(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        client.session.flags.insert(SessionFlags::INPUT_CLOSED);
        self.process_input(core, client)
    }

    /// Closes a client that will send no more input, once its requests have run and its replies are sent.
    #[cold]
    pub(super) fn close_when_drained(core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        if !client.session.flags.contains(SessionFlags::INPUT_CLOSED) && !is_drained(client) {
            return Ok(());
        }
        if client.session.flags.intersects(SessionFlags::REPLICA | SessionFlags::PRIMARY) {
            return Err(ConnectionClosed);
        }
        if client.session.waiting.depends_on_other_clients() {
            // Cancel the blocking command so that it consumes nothing. The commands after it are not run.
            core.server.cancel_wait(client);
        } else if client.session.waiting == WaitReason::Pause
            && pending_command(core, client).is_some_and(|entry| entry.spec.flags.contains(Flags::BLOCKING))
        {
            // After the pause, the command could consume an element that was pushed after the disconnect.
            client.session.waiting = WaitReason::No;
        }
        if client.session.waiting == WaitReason::No {
            client.drop_input();
            client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        }
        Ok(())
    }

    /// Resumes a waiting client.
    #[inline(never)]
    pub(super) fn resume_client(&mut self, core: &mut Core, key: ClientKey) {
        let Some(mut client) = core.server.clients.take(key) else {
            return;
        };
        client.session.waiting = WaitReason::No;
        let result = self.process_input(core, &mut client);
        self.return_or_close_client(core, client, result);
    }

    /// Resumes the clients in `keys`, whose pipelines were interrupted to let other clients run.
    pub(super) fn resume_yielded_clients(&mut self, core: &mut Core, keys: &[ClientKey]) {
        for key in keys {
            // In the meantime the client may have been killed, or resumed by a socket event.
            let waits = core.server.clients.get_mut(*key).is_some_and(|client| {
                client.session.waiting == WaitReason::Turn
                    && !client.session.flags.contains(SessionFlags::KILLED)
            });
            if waits {
                self.resume_client(core, *key);
            }
        }
    }

    /// Flushes a limited number of clients that received output from other clients' commands.
    pub(super) fn flush_touched_clients(&mut self, core: &mut Core) {
        for _ in 0..CLIENT_FLUSHES_PER_BATCH_MAX {
            let Some(key) = core.server.clients.touched.pop_front() else { break };
            let Some(mut client) = core.server.clients.take(key) else { continue };
            if client.session.flags.contains(SessionFlags::KILLED) {
                core.server.clients.closing.push_back(key);
                core.server.clients.put(client);
                continue;
            }
            client.touched = false;
            let mut result = self.flush_push_messages(core, &mut client);
            if client.session.waiting == WaitReason::Pause {
                client.session.waiting = WaitReason::No;
                result = result.and_then(|()| self.process_input(core, &mut client));
            } else if result.is_ok()
                && (client.session.waiting == WaitReason::Output
                    || (client.session.waiting == WaitReason::No && client.has_pending_input()))
            {
                // Another client's command has ended this client's wait.
                result = self.process_input(core, &mut client);
            }
            self.return_or_close_client(core, client, result);
        }
    }

    /// Closes killed and disconnected clients up to the work budget, after a last attempt to send their
    /// output.
    pub(super) fn close_killed_clients(&mut self, core: &mut Core) {
        while self.close_cost < CLOSE_BUDGET {
            let Some(key) = core.server.clients.closing.pop_front() else { break };
            // The client may already have been closed.
            let Some(mut client) = core.server.clients.take(key) else { continue };
            self.flush_before_close(core, &mut client);
            self.close_cost += core.server.cleanup_client_step(&mut client, CLOSE_BUDGET - self.close_cost);
            if client.close_cost() > 0 {
                core.server.clients.closing.push_front(key);
                core.server.clients.put(client);
                break;
            }
            self.close(core, client);
            // Closing a dedicated link can extend the stream, which this batch has already flushed.
            core.server.flush_stream();
        }
        self.close_cost = 0;
    }

    #[inline(never)]
    fn close(&mut self, core: &mut Core, mut client: Box<Client>) {
        if client.session.waiting == WaitReason::Script && self.set_interest(&mut client, NO_INTEREST).is_ok()
        {
            // The client's script must finish first. The client is touched again afterwards.
            client.touched = false;
            client.session.flags.insert(SessionFlags::KILLED);
            return core.server.clients.put(client);
        }
        self.close_cost += CLIENT_CLOSE_COST + client.close_cost();
        reset_if_closed_by_relay(&client);
        client.transport.close(&client.socket);
        if client.session.flags.contains(SessionFlags::DRAINING) || client.parser.has_refused_bulk() {
            self.linger(&client);
        }
        core.server.cleanup_client(&mut client);
        core.server.clients.release(client.key);
    }

    pub(super) fn return_or_close_client(
        &mut self,
        core: &mut Core,
        mut client: Box<Client>,
        result: Result<(), ConnectionClosed>,
    ) {
        if result.is_ok() && self.update_interest(&mut client).is_ok() {
            core.server.memory.clients.update_client(&mut client);
            core.server.clients.put(client);
            let server = &mut core.server;
            server.monitoring.stats.clients_evicted += server.memory.clients.evict(&mut server.clients);
            server.limit_grown_buffers();
            return;
        }
        let work = self.close_cost + client.close_cost();
        if work < CLOSE_BUDGET || self.set_interest(&mut client, NO_INTEREST).is_err() {
            return self.close(core, client);
        }
        // Over budget: thousands of clients disconnected at once, or this one has a lot of state. Removing
        // the socket from epoll is cheap, so defer the rest and keep serving other clients.
        client.session.flags.insert(SessionFlags::KILLED);
        if !std::mem::replace(&mut client.touched, true) {
            core.server.clients.closing.push_back(client.key);
        }
        core.server.clients.put(client);
    }

    /// Updates the epoll interest to match the client's state.
    #[inline]
    fn update_interest(&mut self, client: &mut Client) -> Result<(), ConnectionClosed> {
        let session = &client.session;
        let wanted = Interest {
            read: !session.flags.intersects(SessionFlags::INPUT_CLOSED | SessionFlags::CLOSE_AFTER_REPLY)
                && (session.waiting == WaitReason::No
                    || session.waiting.needs_socket_reads()
                    || (client.input_bytes() < BUFFERED_INPUT_BYTES_MAX
                        && !session.flags.contains(SessionFlags::PRIMARY))),
            // Deferred replies do not count: they are sent when released, not when the socket becomes
            // writable.
            write: client.sendable_bytes() > 0
                || client.transport.has_unsent()
                || client.session.replica.as_ref().is_some_and(|link| link.has_unsent_stream()),
        };
        if wanted.read && client.transport.has_unread() {
            // The TLS layer has already read this input from the socket, so epoll will not report it.
            self.unread.push(client.key);
        }
        if wanted == client.interest { Ok(()) } else { self.set_interest(client, wanted) }
    }

    #[inline(never)]
    fn set_interest(&mut self, client: &mut Client, wanted: Interest) -> Result<(), ConnectionClosed> {
        let source = Source::Client(client.key);
        let result = match (client.interest.has_any_event(), wanted.has_any_event()) {
            (true, true) => self.poll.modify(&client.socket, source, wanted.read, wanted.write),
            (true, false) => self.poll.remove(&client.socket),
            (false, true) => self.poll.add(&client.socket, source, wanted.read, wanted.write),
            (false, false) => Ok(()),
        };
        client.interest = wanted;
        result.map_err(|_| ConnectionClosed)
    }
}
