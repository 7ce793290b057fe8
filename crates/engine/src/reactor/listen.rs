//! Listening sockets and new connections.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;

use pycluster_resp::Protocol;
use pycluster_server::Core;
use pycluster_server::clients::{Admission, Client, ClientKey, Session, SessionFlags, host_of};
use pycluster_system::descriptors::{Accepted, Budget};
use pycluster_system::sockets::{
    MAX_CLIENTS_ERROR, format_address, is_from_this_machine, is_local, is_unix, send_rejection,
    set_tcp_options, unknown_address,
};
use pycluster_tls::{PlaintextPolicy, Transport};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};

use super::Reactor;
use super::poll::Source;
use super::socket_file::{SocketFile, SocketPermissions};

/// Maximum number of connections accepted before other clients are served again.
const ACCEPTS_PER_EVENT_MAX: usize = 128;
/// The size to which a TCP send buffer grows automatically. A Unix socket's send buffer does not grow. A
/// replica still receives the data in this buffer if this process is killed.
const UNIX_SEND_BUFFER_BYTES: usize = 4 << 20;

/// A listening socket.
#[derive(Debug)]
pub(super) struct Listener {
    socket: OwnedFd,
    /// All clients of this socket must use TLS.
    is_tls: bool,
}

impl Reactor {
    /// Listens on every address of `host` and returns the port. Port 0 lets the system choose. If `is_tls` is
    /// true, plaintext connections are rejected.
    ///
    /// # Errors
    /// Fails if `host` cannot be resolved or an address cannot be bound.
    pub(crate) fn listen(&mut self, core: &mut Core, host: &str, port: u16, is_tls: bool) -> io::Result<u16> {
        let backlog = self.prepare_to_listen(core);
        let mut bound = port;
        for mut address in (host, port).to_socket_addrs()? {
            address.set_port(bound);
            let (socket, local) = bind(address, backlog)?;
            self.poll.add(&socket, Source::Listener(self.listeners.len()), true, false)?;
            self.listeners.push(Listener { socket, is_tls });
            bound = local.port();
        }
        core.server.listeners.ports.push(bound);
        Ok(bound)
    }

    /// Listens on a Unix socket at `path` and stores the path in the `unixsocket` setting. The file is
    /// removed when the listeners are closed.
    ///
    /// # Errors
    /// Fails if another server is listening on `path`, if `path` is another kind of file, or on a system
    /// error.
    pub(crate) fn listen_unix(
        &mut self,
        core: &mut Core,
        path: &Path,
        access: SocketPermissions,
    ) -> io::Result<()> {
        let backlog = self.prepare_to_listen(core);
        let (socket, file) = SocketFile::bind(path, access)?;
        net::listen(&socket, backlog)?;
        self.poll.add(&socket, Source::Listener(self.listeners.len()), true, false)?;
        self.listeners.push(Listener { socket, is_tls: false });
        self.socket_files.push(file);
        core.server.config.unixsocket = path.to_string_lossy().into_owned();
        Ok(())
    }

    /// Ensures that there are enough file descriptors for `maxclients`, and returns the listen backlog.
    fn prepare_to_listen(&mut self, core: &mut Core) -> i32 {
        let (role, config) = (core.server.budget_role(), &mut core.server.config);
        let wanted = config.maxclients as u64;
        config.maxclients = Budget::raise(role, wanted).clients(role).min(wanted) as i64;
        self.acceptor.reserve();
        config.tcp_backlog.clamp(1, i64::from(i32::MAX)) as i32
    }

    /// Closes the listening sockets.
    pub(crate) fn stop_listening(&mut self) {
        self.listeners.clear();
        self.close_plain_sockets();
        self.socket_files.clear();
    }

    #[inline(never)]
    pub(super) fn accept(&mut self, core: &mut Core, index: usize) {
        for count in 0..ACCEPTS_PER_EVENT_MAX {
            if !Self::has_provisional_room(core) {
                // The next batch of events usually admits or refuses the connections that were just accepted.
                if count == 0 {
                    self.pause_listener(index);
                }
                return;
            }
            let plain = self.plain_port.socket(index);
            let own = self.listeners.get(index);
            let Some(listener) = plain.map(|plain| &plain.socket).or_else(|| own.map(|own| &own.socket))
            else {
                return;
            };
            let is_tls = own.is_some_and(|own| own.is_tls);
            let origin = if plain.is_some() { SessionFlags::PLAIN_PORT } else { SessionFlags::empty() };
            let memcached = plain.and_then(|plain| plain.memcached_db);
            let protocol = if memcached.is_some() { Protocol::Memcached } else { Protocol::Resp2 };
            let protocol = (!is_tls).then_some(protocol);
            let refuse = |socket: &OwnedFd| reject_connection(core, socket, protocol);
            let socket = match self.acceptor.accept(listener, refuse) {
                Accepted::Socket(socket) => socket,
                Accepted::Nothing => return,
                Accepted::Exhausted => return self.pause_listener(index),
            };
            let transport = initial_transport(core, &socket, is_tls);
            let is_full = !core.server.has_room_for(Admission::Client);
            let may_be_own = core.server.ownership.is_member && memcached.is_none();
            if is_full && !may_be_own && transport.is_plaintext() {
                reject_connection(core, &socket, protocol);
                continue;
            }
            let needs_credentials = core.server.config.needs_credentials(&socket);
            core.server.monitoring.stats.connections_received += 1;
            let Some(key) = self.register_client(core, socket) else { continue };
            let Some(client) = core.server.clients.get_mut(key) else { continue };
            client.session.flags.insert(origin);
            if needs_credentials {
                core.server.access.set_needs_credentials(&mut client.session, true);
            }
            if client.session.flags.contains(SessionFlags::UNIX_SOCKET) {
                // The kernel may grant less. Replicas use a Unix socket only where the granted size is sufficient.
                let _ = sockopt::set_socket_send_buffer_size(&client.socket, UNIX_SEND_BUFFER_BYTES);
            }
            if let Some(db) = memcached {
                client.use_memcached(db);
            }
            if !transport.is_plaintext() {
                self.begin_protocol_detection(core, key, transport);
            }
            if is_full {
                self.begin_provisional(core, key);
            }
        }
    }

    /// Stops polling a listener until the next tick at the latest. Epoll would otherwise keep reporting it.
    fn pause_listener(&mut self, index: usize) {
        self.poll_listener(index, false);
        self.paused_listeners.push(index);
    }

    pub(super) fn resume_listeners(&mut self) {
        while let Some(index) = self.paused_listeners.pop() {
            self.poll_listener(index, true);
        }
    }

    fn poll_listener(&self, index: usize, is_polled: bool) {
        let plain = self.plain_port.socket(index).map(|plain| &plain.socket);
        if let Some(socket) = plain.or_else(|| self.listeners.get(index).map(|own| &own.socket)) {
            // This fails only if the node has stopped accepting on the plain port.
            let _ = self.poll.modify(socket, Source::Listener(index), is_polled, false);
        }
    }

    /// Registers an accepted connection as a client. Returns `None` and closes the socket if it cannot be
    /// added to epoll.
    pub(crate) fn register_client(&mut self, core: &mut Core, socket: OwnedFd) -> Option<ClientKey> {
        let server = &mut core.server;
        let local = net::getsockname(&socket).ok();
        let over_unix = local.as_ref().is_some_and(|local| local.address_family() == AddressFamily::UNIX);
        if !over_unix {
            set_tcp_options(&socket, server.config.tcp_keepalive);
        }
        let local = local.map_or_else(unknown_address, format_address);
        let peer = if over_unix {
            // A Unix socket peer has no address of its own, so use the socket's path, as Redis does.
            local.clone()
        } else {
            net::getpeername(&socket).ok().flatten().map_or_else(unknown_address, format_address)
        };
        let is_remote = host_of(&peer) != host_of(&local) && !is_local(&socket);
        let id = server.clients.next_id();
        let key = server.clients.reserve(id);
        if self.poll.add(&socket, Source::Client(key), true, false).is_err() {
            server.clients.release(key);
            return None;
        }
        let mut session = Session::new(id, key, socket.as_raw_fd(), peer, local, server.now);
        server.access.authenticate_new_client(&mut session);
        session.flags.set(SessionFlags::UNIX_SOCKET, over_unix);
        session.flags.set(SessionFlags::REMOTE, is_remote);
        server.clients.put(Box::new(Client::new(socket, session)));
        Some(key)
    }
}

/// Returns the initial transport of an accepted connection, which determines whether TLS and plaintext are
/// allowed.
fn initial_transport(core: &Core, socket: &OwnedFd, is_tls: bool) -> Transport {
    let Some(acceptor) = &core.server.tls.acceptor else { return Transport::Plaintext };
    if is_unix(socket) {
        return Transport::Plaintext;
    }
    let text = if is_tls {
        PlaintextPolicy::Rejected
    } else if !core.server.config.tls.requires_tls() || is_from_this_machine(socket) {
        PlaintextPolicy::Allowed
    } else if core.server.ownership.is_member {
        PlaintextPolicy::RelaysOnly
    } else {
        PlaintextPolicy::Rejected
    };
    Transport::Unknown { acceptor: Arc::clone(acceptor), plaintext: text }
}

/// Rejects a connection that exceeds the limit. `protocol` is `None` for a TLS client, which gets no reply.
fn reject_connection(core: &mut Core, socket: &OwnedFd, protocol: Option<Protocol>) {
    core.server.monitoring.stats.connections_received += 1;
    core.server.count_rejected_connection();
    send_rejection(socket, MAX_CLIENTS_ERROR, protocol);
}

fn bind(address: SocketAddr, backlog: i32) -> io::Result<(OwnedFd, SocketAddr)> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = net::socket_with(family, SocketType::STREAM, flags, None)?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    net::bind(&socket, &address)?;
    net::listen(&socket, backlog)?;
    let local = SocketAddr::try_from(net::getsockname(&socket)?)?;
    Ok((socket, local))
}
