//! Engine methods for the plain port, whose listening sockets are shared by the nodes of a shard.

use std::net::SocketAddr;
use std::os::fd::BorrowedFd;

use rustix::net::{SocketAddrUnix, getsockname};

use super::{Engine, EngineError};
use crate::reactor::count_plain_clients;

impl Engine {
    /// Marks this node as a cluster member: the cluster map decides what it owns, even though it does not use
    /// hash slots.
    pub fn mark_cluster_member(&mut self) {
        self.core.server.ownership.is_member = true;
        self.core.server.config.tls.is_member = true;
    }

    /// Stores a duplicate of a listening socket of the plain port, without accepting connections yet.
    ///
    /// # Errors
    /// The descriptor can't be duplicated, or the engine is closed.
    pub fn hold_plain_port(&mut self, socket: BorrowedFd<'_>) -> Result<(), EngineError> {
        self.ensure_open()?;
        let local = getsockname(socket).ok().and_then(|local| SocketAddrUnix::try_from(local).ok());
        if let Some(path) = local.as_ref().and_then(SocketAddrUnix::path_bytes) {
            self.core.server.listeners.plain_unix_socket = String::from_utf8_lossy(path).into_owned();
        }
        self.reactor.add_plain_socket(socket.try_clone_to_owned()?, None);
        Ok(())
    }

    /// Like [`Engine::hold_plain_port`], for a memcached port that serves `database`. It opens and closes
    /// together with the plain port.
    ///
    /// # Errors
    /// The database does not exist, the descriptor can't be duplicated, or the engine is closed.
    pub fn hold_memcached_port(
        &mut self,
        socket: BorrowedFd<'_>,
        database: usize,
    ) -> Result<(), EngineError> {
        self.ensure_open()?;
        if database >= self.core.keyspace.database_count() {
            return Err(EngineError::Invalid(format!("there is no database {database}")));
        }
        let local = getsockname(socket).ok();
        if let Some(local) = local.and_then(|local| SocketAddr::try_from(local).ok()) {
            self.core.server.listeners.memcached_ports.push((local.port(), database));
        }
        self.reactor.add_plain_socket(socket.try_clone_to_owned()?, Some(database));
        Ok(())
    }

    /// Starts accepting clients on the plain port.
    ///
    /// # Errors
    /// The sockets can't be polled, or the engine is closed.
    pub fn open_plain_port(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.reactor.set_plain_accepting(true)?;
        self.core.server.listeners.serves_plain_port = true;
        Ok(())
    }

    /// Stops accepting clients on the plain port, and closes each of its connections after the next reply.
    ///
    /// # Errors
    /// The sockets can't be polled, or the engine is closed.
    pub fn drain_plain_port(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.listeners.serves_plain_port = false;
        Ok(self.reactor.begin_drain(&mut self.core)?)
    }

    /// Closes the remaining plain-port connections once their pending requests are answered.
    ///
    /// # Errors
    /// Setting a timer failed, or the engine is closed.
    pub fn close_idle_plain_clients(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        Ok(self.reactor.close_idle_plain_clients(&mut self.core)?)
    }

    /// Stops accepting clients on the plain port, and closes its connections without running more commands.
    ///
    /// # Errors
    /// Setting a timer failed, or the engine is closed.
    pub fn close_plain_port(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.server.listeners.serves_plain_port = false;
        Ok(self.reactor.drop_plain_clients(&mut self.core)?)
    }

    /// Returns the number of clients connected through the plain port.
    pub fn plain_client_count(&self) -> usize {
        count_plain_clients(&self.core)
    }
}
