//! One client's connection: what becomes of it when its socket is ready, and when others have something for it.

use super::poll::{Event, Source};
use super::{Reactor, has_said_all};
use crate::clients::{Client, ClientKey, SessionFlags, Waiting, Watched};
use crate::server::Core;

/// A client that waits for what comes by itself is no longer read from once this much of its input waits.
const INPUT_WAITING_BYTES_MAX: usize = 64 << 10;
/// Work of closing clients that is done between the requests of others, in subscriptions and watched keys that are
/// forgotten: to close ten thousand clients takes long, and so does one that has subscribed to a million channels.
const CLOSING_WORK_MAX: usize = 512;
/// The work of closing a client that has none of those.
const CLIENT_WORK: usize = 16;
/// Clients that are sent, between the requests of others, what they did not ask for themselves just now.
const TOUCHED_AT_ONCE_MAX: usize = 64;

const UNWATCHED: Watched = Watched { read: false, write: false };

/// A connection that has ended: by an error, by us, or because its client has gone and nothing is left to do for it.
#[derive(Debug)]
pub(super) struct Closed;

impl Reactor {
    /// Serve a client whose socket is ready.
    #[inline]
    pub(super) fn client_ready(&mut self, core: &mut Core, key: ClientKey, event: Event) {
        let Some(mut client) = core.server.clients.take(key) else {
            return;
        };
        // Killed by the command of a client that was served before it: its own commands are not run any more.
        let killed = client.session.flags.contains(SessionFlags::KILLED);
        let mut result = if killed { Err(Closed) } else { Ok(()) };
        let hung_up = event.hung_up();
        if result.is_ok() && (event.writable() || (hung_up && client.watched.write)) {
            result = self.flush(core, &mut client).and_then(|()| self.go_on(core, &mut client));
        }
        if result.is_ok() && (event.readable() || (hung_up && client.watched.read)) {
            result = if client.transport.is_opening() {
                self.read_opening(core, &mut client)
            } else {
                self.read(core, &mut client)
            };
        }
        self.put_back(core, client, result);
    }

    /// Take note that a client sends no more, or is gone: what it has sent is run all the same.
    #[cold]
    pub(super) fn end_input(&mut self, core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        client.session.flags.insert(SessionFlags::ENDED);
        self.go_on(core, client)
    }

    /// Let a client that sends no more go when all has been run that it has sent, and its replies are read.
    #[cold]
    pub(super) fn wind_up(core: &mut Core, client: &mut Client) -> Result<(), Closed> {
        if !client.session.flags.contains(SessionFlags::ENDED) && !has_said_all(client) {
            return Ok(());
        }
        if client.session.flags.intersects(SessionFlags::REPLICA | SessionFlags::PRIMARY) {
            return Err(Closed);
        }
        if client.session.waiting.is_for_others() {
            // It takes nothing, and what stands behind its command is not run.
            core.server.give_up_wait(client);
        }
        if client.session.waiting == Waiting::No {
            client.drop_input();
            client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
        }
        Ok(())
    }

    /// Let a client go on that waited.
    pub(super) fn client_resumed(&mut self, core: &mut Core, key: ClientKey) {
        let Some(mut client) = core.server.clients.take(key) else {
            return;
        };
        client.session.waiting = Waiting::No;
        let result = self.go_on(core, &mut client);
        self.put_back(core, client, result);
    }

    /// Go on with the clients whose pipelines were interrupted, for `keys`.
    pub(super) fn serve_deferred(&mut self, core: &mut Core, keys: &[ClientKey]) {
        for key in keys {
            // It may have been killed meanwhile, or its socket may have become ready and had it go on.
            let waits = core.server.clients.get_mut(*key).is_some_and(|client| {
                client.session.waiting == Waiting::Turn
                    && !client.session.flags.contains(SessionFlags::KILLED)
            });
            if waits {
                self.client_resumed(core, *key);
            }
        }
    }

    /// Send what other clients' commands have caused to be sent, to some of its receivers.
    pub(super) fn look_after_touched(&mut self, core: &mut Core) {
        for _ in 0..TOUCHED_AT_ONCE_MAX {
            let Some(key) = core.server.clients.touched.pop_front() else { break };
            let Some(mut client) = core.server.clients.take(key) else { continue };
            if client.session.flags.contains(SessionFlags::KILLED) {
                core.server.clients.dying.push_back(key);
                core.server.clients.put(client);
                continue;
            }
            client.touched = false;
            let mut result = self.flush_brought(core, &mut client);
            if client.session.waiting == Waiting::Pause {
                client.session.waiting = Waiting::No;
                result = result.and_then(|()| self.go_on(core, &mut client));
            } else if result.is_ok()
                && (client.session.waiting == Waiting::Output
                    || (client.session.waiting == Waiting::No && client.is_to_go_on()))
            {
                // Its wait was ended while other clients' commands ran.
                result = self.go_on(core, &mut client);
            }
            self.put_back(core, client, result);
        }
    }

    /// Close some of the clients that were killed or have disconnected, after an attempt to send what waits.
    pub(super) fn close_dying(&mut self, core: &mut Core) {
        while self.closing_work < CLOSING_WORK_MAX {
            let Some(key) = core.server.clients.dying.pop_front() else { break };
            // It may have disconnected meanwhile.
            let Some(mut client) = core.server.clients.take(key) else { continue };
            self.flush_last(core, &mut client);
            self.closing_work += core.server.forget_some(&mut client, CLOSING_WORK_MAX - self.closing_work);
            if client.closing_work() > 0 {
                core.server.clients.dying.push_front(key);
                core.server.clients.put(client);
                break;
            }
            self.close(core, client);
        }
        self.closing_work = 0;
    }

    fn close(&mut self, core: &mut Core, mut client: Box<Client>) {
        if client.session.waiting == Waiting::Script && self.watch_socket(&mut client, UNWATCHED).is_ok() {
            // Its script is under way, and has to come to an end first: it is touched again then.
            client.touched = false;
            client.session.flags.insert(SessionFlags::KILLED);
            return core.server.clients.put(client);
        }
        self.closing_work += CLIENT_WORK + client.closing_work();
        client.transport.close(&client.socket);
        core.server.forget(&mut client);
        core.server.clients.release(client.key);
    }

    /// Close every connection, after an attempt to send what waits.
    pub fn close_all(&mut self, core: &mut Core) {
        for key in core.server.clients.keys() {
            if let Some(mut client) = core.server.clients.take(key) {
                self.flush_last(core, &mut client);
                client.transport.close(&client.socket);
                core.server.clients.release(key);
            }
        }
    }

    pub(super) fn put_back(&mut self, core: &mut Core, mut client: Box<Client>, result: Result<(), Closed>) {
        if result.is_ok() && self.watch_client(&mut client).is_ok() {
            core.server.client_memory.count(&mut client);
            core.server.clients.put(client);
            let server = &mut core.server;
            server.stats.clients_evicted += server.client_memory.evict(&mut server.clients);
            return;
        }
        let work = self.closing_work + client.closing_work();
        if work < CLOSING_WORK_MAX || self.watch_socket(&mut client, UNWATCHED).is_err() {
            return self.close(core, client);
        }
        // Thousands have disconnected together, or one that leaves much behind. Forgetting their sockets is quick, so
        // that others get through soon.
        client.session.flags.insert(SessionFlags::KILLED);
        if !std::mem::replace(&mut client.touched, true) {
            core.server.clients.dying.push_back(client.key);
        }
        core.server.clients.put(client);
    }

    /// Tell epoll what the client's state asks for.
    #[inline]
    fn watch_client(&mut self, client: &mut Client) -> Result<(), Closed> {
        let session = &client.session;
        let wanted = Watched {
            read: !session.flags.intersects(SessionFlags::ENDED | SessionFlags::CLOSE_AFTER_REPLY)
                && (session.waiting == Waiting::No
                    || session.waiting.is_up_to_clients()
                    || client.input_bytes() < INPUT_WAITING_BYTES_MAX),
            // What is held leaves when it is released, not when the socket has room.
            write: client.sendable_bytes() > 0
                || client.transport.has_unsent()
                || client.session.replica.as_ref().is_some_and(|link| link.is_behind()),
        };
        if wanted.read && client.transport.has_unread() {
            // The socket has given it already, and does not tell again.
            self.unread.push(client.key);
        }
        if wanted == client.watched { Ok(()) } else { self.watch_socket(client, wanted) }
    }

    fn watch_socket(&mut self, client: &mut Client, wanted: Watched) -> Result<(), Closed> {
        let source = Source::Client(client.key);
        let result = match (client.watched.is_any(), wanted.is_any()) {
            (true, true) => self.poll.change(&client.socket, source, wanted.read, wanted.write),
            (true, false) => self.poll.remove(&client.socket),
            (false, true) => self.poll.add(&client.socket, source, wanted.read, wanted.write),
            (false, false) => Ok(()),
        };
        client.watched = wanted;
        result.map_err(|_| Closed)
    }
}
