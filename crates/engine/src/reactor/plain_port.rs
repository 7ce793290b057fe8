//! The plain port: listening sockets that all nodes of a shard share, and on which only the primary accepts.
//! Some of them serve the memcached protocol.
//!
//! The sockets outlive any single node. While no node is accepting, new connections wait in the kernel's
//! listen queue for the next primary.
//!
//! The kernel also holds a connection for up to a second until its client sends data, so a crash does not
//! lose such a connection.

use std::io;
use std::os::fd::OwnedFd;

use pycluster_server::Core;
use pycluster_server::changes::UnblockReason;
use pycluster_server::clients::{Client, ClientKey, SessionFlags, WaitReason};
use pycluster_system::clock::Now;
use rustix::io::ioctl_fionread;

use super::Reactor;
use super::connection::ConnectionClosed;
use super::poll::Source;

/// The listener index of the first plain-port socket.
pub(super) const FIRST_LISTENER_INDEX: usize = 1 << 16;
/// Maximum number of final reads from a client that is being drained. A client that keeps sending is then
/// disconnected.
const DRAIN_READS_MAX: usize = 64;

/// The plain-port sockets, and whether this node currently accepts on them.
#[derive(Debug, Default)]
pub(super) struct PlainPort {
    sockets: Vec<PlainSocket>,
    accepts: bool,
}

/// One listening socket of the plain port.
#[derive(Debug)]
pub(super) struct PlainSocket {
    pub socket: OwnedFd,
    /// The database for this socket's clients, if it serves the memcached protocol.
    pub(crate) memcached_db: Option<usize>,
}

impl PlainPort {
    /// Returns the socket with this listener index, counted from [`FIRST_LISTENER_INDEX`].
    pub(super) fn socket(&self, index: usize) -> Option<&PlainSocket> {
        self.sockets.get(index.checked_sub(FIRST_LISTENER_INDEX)?)
    }
}

impl Reactor {
    /// Adds a socket that is already listening. No connection is accepted until
    /// [`Reactor::set_plain_accepting`] is called. If `memcached` is set, the socket's clients use the
    /// memcached protocol with that database.
    pub(crate) fn add_plain_socket(&mut self, socket: OwnedFd, memcached: Option<usize>) {
        self.plain_port.sockets.push(PlainSocket { socket, memcached_db: memcached });
    }

    /// Closes this node's descriptors for the plain port. The other nodes keep theirs.
    pub(super) fn close_plain_sockets(&mut self) {
        for PlainSocket { socket, .. } in std::mem::take(&mut self.plain_port).sockets {
            // Other processes share the socket, so closing it would not remove it from epoll.
            self.poll.remove_before_close(&socket);
        }
    }

    /// Starts or stops accepting connections on the plain port.
    ///
    /// # Errors
    /// Fails if a socket cannot be added to epoll.
    pub(crate) fn set_plain_accepting(&mut self, accepts: bool) -> io::Result<()> {
        let port = &mut self.plain_port;
        if port.accepts == accepts {
            return Ok(());
        }
        for (index, PlainSocket { socket, .. }) in port.sockets.iter().enumerate() {
            if accepts {
                self.poll.add(socket, Source::Listener(FIRST_LISTENER_INDEX + index), true, false)?;
            } else {
                self.poll.remove_before_close(socket);
            }
        }
        port.accepts = accepts;
        Ok(())
    }

    /// Starts draining the plain port: stops accepting, and closes each connection after its next reply. A
    /// client that does not pipeline sees the close before it sends another command. Commands blocked on keys
    /// or replicas return as if they had timed out.
    ///
    /// # Errors
    /// Fails if a system call on epoll or on the deadline timer fails.
    pub(crate) fn begin_drain(&mut self, core: &mut Core) -> io::Result<()> {
        self.set_plain_accepting(false)?;
        core.set_now(Now::read());
        for key in plain_clients(core) {
            if let Some(client) = core.server.clients.get_mut(key) {
                client.session.flags.insert(SessionFlags::DRAINING);
            }
            self.force_timeout(core, key);
        }
        self.run_post_batch(core)
    }

    /// Closes the remaining, idle plain-port clients. The input that each client has sent so far is executed
    /// and answered first.
    ///
    /// # Errors
    /// Fails if the deadline timer cannot be set.
    pub(crate) fn close_idle_plain_clients(&mut self, core: &mut Core) -> io::Result<()> {
        core.set_now(Now::read());
        for key in plain_clients(core) {
            self.drain_input(core, key);
            if let Some(mut client) = core.server.clients.take(key) {
                let result = self.handle_eof(core, &mut client);
                self.return_or_close_client(core, client, result);
            }
        }
        self.run_post_batch(core)
    }

    /// Closes all remaining plain-port connections, because another node is now the primary. They run no more
    /// commands, but still receive the replies to those that have run.
    ///
    /// # Errors
    /// Fails if the deadline timer cannot be set.
    pub(crate) fn drop_plain_clients(&mut self, core: &mut Core) -> io::Result<()> {
        self.set_plain_accepting(false)?;
        for key in plain_clients(core) {
            let Some(mut client) = core.server.clients.take(key) else { continue };
            let result = self.stop_commands(core, &mut client);
            self.return_or_close_client(core, client, result);
        }
        self.run_post_batch(core)
    }

    fn stop_commands(&mut self, core: &mut Core, client: &mut Client) -> Result<(), ConnectionClosed> {
        match client.session.waiting {
            // The change of role aborts the script.
            WaitReason::Script => return Err(ConnectionClosed),
            // These waits precede a command.
            WaitReason::Pause | WaitReason::Output | WaitReason::Snapshot | WaitReason::Turn => {
                client.session.waiting = WaitReason::No;
            }
            _ => {}
        }
        client.drop_input();
        client.session.flags.insert(SessionFlags::DRAINING | SessionFlags::INPUT_CLOSED);
        self.flush_and_finish(core, client)
    }

    /// Reads and runs the input that a client has sent so far, without letting it block.
    fn drain_input(&mut self, core: &mut Core, key: ClientKey) {
        let mut reads = 0;
        while reads < DRAIN_READS_MAX {
            let Some(mut client) = core.server.clients.take(key) else { return };
            if client.session.waiting == WaitReason::Turn {
                // Do not yield: this client will not be scheduled again.
                client.session.waiting = WaitReason::No;
            }
            let has_more = has_more_input(&client);
            reads += usize::from(has_more);
            let result =
                if has_more { self.read(core, &mut client) } else { self.process_input(core, &mut client) };
            let waiting = client.session.waiting;
            self.return_or_close_client(core, client, result);
            if waiting.depends_on_other_clients() {
                self.force_timeout(core, key);
            } else if !has_more && waiting != WaitReason::Turn {
                return;
            }
        }
    }

    fn force_timeout(&mut self, core: &mut Core, key: ClientKey) {
        let Some(client) = core.server.clients.get(key) else { return };
        if client.session.waiting.depends_on_other_clients() {
            let id = client.session.id;
            core.server.unblock_client(id, UnblockReason::TimedOut);
            self.serve_blocked(core);
            self.process_acknowledgements(core);
        }
    }
}

/// Returns the number of clients connected through the plain port.
pub(crate) fn count_plain_clients(core: &Core) -> usize {
    core.server.clients.others().filter(|client| is_plain_port_client(client.session.flags)).count()
}

/// Returns whether a draining client can be closed: it is not waiting, not in a transaction, and has no
/// further input.
#[cold]
pub(super) fn is_drained(client: &Client) -> bool {
    let session = &client.session;
    session.waiting == WaitReason::No
        && session.transaction.is_none()
        && client.input_bytes() == 0
        && !has_more_input(client)
}

/// Returns whether the client has sent input that has not been read yet.
fn has_more_input(client: &Client) -> bool {
    client.transport.has_unread() || ioctl_fionread(&client.socket).is_ok_and(|count| count > 0)
}

fn plain_clients(core: &Core) -> Vec<ClientKey> {
    let clients = core.server.clients.others();
    clients.filter(|client| is_plain_port_client(client.session.flags)).map(|client| client.key).collect()
}

fn is_plain_port_client(flags: SessionFlags) -> bool {
    flags.contains(SessionFlags::PLAIN_PORT)
}
