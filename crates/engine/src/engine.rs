//! The top-level API of a node's data path, used by the Python binding and by tests.

mod error;
mod export;
mod loading;
mod plain_port;
mod pubsub;
mod replication;
mod shutdown;
mod users;

use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::path::Path;

use pycluster_commands::registry;
use pycluster_config::Config;
use pycluster_protocol::error_code;
use pycluster_server::acl::{RuleContext, Users};
use pycluster_server::clients::{ControlRequest, ReplyValue, Requester, SessionFlags};
use pycluster_server::cluster::migration::Migrations;
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::cluster::search_coordinator::{Address, SearchCoordinator};
use pycluster_server::limits::shard;
use pycluster_server::persistence::disk::DirectoryLockedError;
use pycluster_server::persistence::snapshot::{Purpose, Snapshots, remove_stale_files};
use pycluster_server::server::observe::info::{self, InfoContext};
use pycluster_server::server::snapshots::cancel_snapshot;
use pycluster_server::{Core, Identity, Server};
use pycluster_store::evict::SampledEvictor;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::{Now, random_seeds, seeded_rng};
use pycluster_system::log_lines;
use pycluster_tls::TlsStream;

use crate::reactor::{Reactor, SocketPermissions};

pub use error::EngineError;

/// The data path of one node. Only one thread may use it at a time.
pub struct Engine {
    core: Core,
    reactor: Reactor,
    /// The descriptor and TLS state of a connection that Python is about to pass to the engine.
    pending_tls: Option<(RawFd, TlsStream)>,
    closed: bool,
}

impl Engine {
    /// Creates an engine with an empty keyspace and no sockets. The `user` setting lists the ACL users, one
    /// per line.
    ///
    /// # Errors
    /// A setting is unknown or out of range, or the system is out of file descriptors.
    pub fn new<T: AsRef<[u8]>>(
        identity: Identity,
        settings: impl IntoIterator<Item = (T, T)>,
    ) -> Result<Self, EngineError> {
        let mut config = Config::default();
        config.set_at_start(settings)?;
        pycluster_system::tcp_liveness::set_node_timeout(config.node_timeout_ms());
        let lines = std::mem::take(&mut config.users);
        let basis = RuleContext { commands: registry(), all_channels: config.acl_all_channels };
        let users = (!lines.is_empty()).then(|| Users::from_settings(&lines, basis)).transpose();
        let users = users.map_err(EngineError::Invalid)?;
        if users.is_some() && !config.aclfile.is_empty() {
            return Err(EngineError::Invalid(USERS_DEFINED_TWICE_ERROR.to_owned()));
        }
        config.tls.is_member = identity.cluster;
        if identity.cluster {
            config.databases = config.cluster_databases;
        }
        let databases = usize::try_from(config.databases).unwrap_or(1);
        let reactor = Reactor::new(config.hz)?;
        let mut server = Server::new(identity, config, registry(), seeded_rng(), Now::read());
        server.persistence.snapshots = Snapshots::new(Some(reactor.waker()));
        server.ownership.migrations = Migrations::new(Some(reactor.waker()));
        server.ownership.search = SearchCoordinator::new(reactor.waker());
        let mut core = Core {
            keyspace: Keyspace::new(random_seeds(), databases),
            server,
            evictor: Box::new(SampledEvictor::default()),
        };
        core.set_now(Now::read());
        core.server.memory.startup_bytes = core.keyspace.used_bytes();
        core.server.apply_settings(&mut core.keyspace);
        if let Some(users) = users {
            let server = &mut core.server;
            server.access.load_users(&mut server.clients, users, &server.config.requirepass);
        }
        let directory = Path::new(&core.server.config.dir);
        let aof_folder =
            Some(directory.join(&core.server.config.aof.dir_name)).filter(|folder| folder.is_dir());
        let folders = std::iter::once(directory).chain(aof_folder.as_deref());
        for error in folders.filter_map(|folder| remove_stale_files(folder).err()) {
            log_lines::add(&format!("cannot remove old temporary files: {error}"));
        }
        Ok(Self { core, reactor, pending_tls: None, closed: false })
    }

    /// Listens on every address of `host` and returns the port. Port 0 selects an ephemeral port.
    ///
    /// # Errors
    /// The host can't be resolved, an address can't be bound, or a certificate is missing or invalid.
    pub fn listen(&mut self, host: &str, port: u16) -> Result<u16, EngineError> {
        self.prepare_to_listen()?;
        let port = self.reactor.listen(&mut self.core, host, port, false)?;
        let config = &mut self.core.server.config;
        if config.port == 0 {
            config.port = i64::from(port);
        }
        if config.bind.is_empty() {
            config.bind = host.to_owned();
        }
        Ok(port)
    }

    /// Listens for TLS clients on every address of `host` and returns the port. Port 0 selects an ephemeral
    /// port.
    ///
    /// # Errors
    /// Same as [`Engine::listen`].
    pub fn listen_tls(&mut self, host: &str, port: u16) -> Result<u16, EngineError> {
        self.prepare_to_listen()?;
        let port = self.reactor.listen(&mut self.core, host, port, true)?;
        let config = &mut self.core.server.config;
        if config.bind.is_empty() {
            config.bind = host.to_owned();
        }
        Ok(port)
    }

    /// Starts a TLS client session with the server whose name or address is `host`.
    ///
    /// # Errors
    /// No certificates are configured for outgoing connections, or `host` is not a valid server name.
    pub fn connect_tls(&mut self, host: &str) -> Result<TlsStream, EngineError> {
        self.ensure_open()?;
        let connector = self.core.server.tls.connector.clone();
        let connector = connector.ok_or_else(|| {
            EngineError::Invalid("no TLS certificates are configured for outgoing connections".to_owned())
        })?;
        TlsStream::connect(connector, host).map_err(EngineError::Invalid)
    }

    /// Stores the TLS state of the connection that will be passed to the next call of [`Engine::attach`] or
    /// [`Engine::export_slots`].
    pub fn attach_tls(&mut self, fd: BorrowedFd<'_>, stream: TlsStream) {
        self.pending_tls = Some((fd.as_raw_fd(), stream));
    }

    /// Takes the stored TLS state, if it belongs to this connection.
    fn take_pending_tls(&mut self, fd: BorrowedFd<'_>) -> Option<TlsStream> {
        let (pending_tls, stream) = self.pending_tls.take()?;
        (pending_tls == fd.as_raw_fd()).then_some(stream)
    }

    /// Loads the configured certificates before the first listener opens. [`Engine::config_set`] handles
    /// later changes.
    fn prepare_to_listen(&mut self) -> Result<(), EngineError> {
        self.ensure_open()?;
        if !self.core.server.listeners.ports.is_empty() {
            return Ok(());
        }
        let result = self.core.server.tls.reload(&self.core.server.config.tls);
        result.map_err(|reason| EngineError::Invalid(format!("Failed to configure TLS. {reason}")))
    }

    /// Also listens on a Unix socket at `path`. The socket file is removed when the engine stops listening.
    ///
    /// # Errors
    /// Another server is listening there, the path exists and is not a socket, or a system call failed.
    pub fn listen_unix(&mut self, path: &Path, access: SocketPermissions) -> Result<(), EngineError> {
        self.prepare_to_listen()?;
        Ok(self.reactor.listen_unix(&mut self.core, path, access)?)
    }

    /// Returns the epoll descriptor, which is readable when [`Engine::turn`] has work to do.
    pub fn fd(&self) -> BorrowedFd<'_> {
        self.reactor.fd()
    }

    /// Serves ready sockets for about `budget_us` microseconds. Returns the commands that Python must answer.
    ///
    /// # Errors
    /// Polling failed, the engine is closed, or a file being loaded is corrupt.
    pub fn turn(&mut self, budget_us: u64) -> Result<Vec<ControlRequest>, EngineError> {
        self.ensure_open()?;
        self.reactor.turn(&mut self.core, budget_us)?;
        if let Some(failure) = self.core.server.persistence.loading.take_failure() {
            return Err(failure.into());
        }
        Ok(self.core.server.waiting.control.take_unfetched_requests())
    }

    /// Returns the shared-memory heartbeat page, from which other processes can read this node's liveness and
    /// current activity.
    ///
    /// # Errors
    /// Shared memory can't be allocated, or the engine is closed.
    pub fn heartbeat_page(&mut self) -> Result<BorrowedFd<'_>, EngineError> {
        self.ensure_open()?;
        let server = &mut self.core.server;
        Ok(server.monitoring.heartbeat.share_via_memfd(server.commands.registry)?)
    }

    /// Accepts writes only under the lease in `file` from now on. With `None`, the topology alone decides.
    ///
    /// # Errors
    /// The file does not contain a lease page, or the engine is closed.
    pub fn set_lease_file(&mut self, file: Option<BorrowedFd<'_>>) -> Result<(), EngineError> {
        self.ensure_open()?;
        let lease = &mut self.core.server.ownership.lease;
        match file {
            Some(file) => Ok(lease.attach(file)?),
            None => {
                lease.detach();
                Ok(())
            }
        }
    }

    /// Makes [`Engine::turn`] return early whenever this descriptor is readable.
    ///
    /// # Errors
    /// The descriptor can't be polled, or the engine is closed.
    pub fn watch(&mut self, fd: BorrowedFd<'_>) -> Result<(), EngineError> {
        self.ensure_open()?;
        Ok(self.reactor.watch(fd)?)
    }

    /// Stops polling a descriptor passed to [`Engine::watch`].
    ///
    /// # Errors
    /// The descriptor is not watched.
    pub fn unwatch(&mut self, fd: BorrowedFd<'_>) -> Result<(), EngineError> {
        Ok(self.reactor.unwatch(fd)?)
    }

    /// Replies to a control request. It is not an error if the client has disconnected in the meantime.
    ///
    /// # Errors
    /// The request is unknown or already answered, or setting a timer failed.
    pub fn reply(&mut self, request_id: u64, value: &ReplyValue) -> Result<(), EngineError> {
        self.ensure_open()?;
        let requester = self.core.server.waiting.control.take_requester(request_id).ok_or_else(|| {
            EngineError::Invalid(format!("control request {request_id} is unknown or already answered"))
        })?;
        if let ReplyValue::Error(text) = value {
            self.core.server.monitoring.stats.count_error(error_code(text.as_bytes()));
        }
        let Requester::Client(key) = requester else {
            self.core.server.scripting.scripts.deliver_control_reply(value);
            return Ok(());
        };
        let Some(client) = self.core.server.clients.get_mut(key) else {
            return Ok(());
        };
        let mark = client.reply.mark();
        value.write(&mut client.reply);
        if let Some(partial) = &mut client.session.partial_reply {
            let answer = client.reply.take_since(mark);
            let Some(full_reply) = partial.fill_placeholder(request_id, answer) else {
                return Ok(());
            };
            client.session.partial_reply = None;
            client.reply.raw(&full_reply);
        }
        let flags = &mut client.session.flags;
        if flags.intersects(SessionFlags::REPLY_OFF | SessionFlags::SKIP_CONTROL_REPLY) {
            client.reply.truncate(mark);
        }
        flags.remove(SessionFlags::SKIP_CONTROL_REPLY);
        Ok(self.reactor.resume(&mut self.core, key)?)
    }

    /// Locks the data directory, if the settings enable the AOF or save points. `names` first replaces the
    /// protected settings `dbfilename` and `appendfilename`.
    ///
    /// # Errors
    /// Another node holds the lock.
    pub fn lock_directory(&mut self, names: Option<(String, String)>) -> Result<(), DirectoryLockedError> {
        let Server { config, persistence, .. } = &mut self.core.server;
        if let Some(names) = names {
            (config.dbfilename, config.aof.prefix) = names;
        }
        let locks = &mut persistence.file_locks;
        if !config.save.is_empty() {
            locks.lock_rdb(config)?;
        }
        if config.aof.enabled { locks.lock_aof(config) } else { Ok(()) }
    }

    /// Sets the assignment of slots to nodes.
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn set_topology(&mut self, topology: Topology) -> Result<(), EngineError> {
        self.ensure_open()?;
        self.core.set_topology(topology);
        Ok(self.reactor.on_topology_changed(&mut self.core)?)
    }

    /// Sets the hosts and ports at which this node reaches the primaries that own slots, ordered by their
    /// first slot.
    pub fn set_primaries(&mut self, primaries: Vec<(String, u16)>) {
        let addresses = primaries.into_iter().map(|(host, port)| Address { host, port });
        self.core.server.ownership.search.set_primaries(addresses.collect());
    }

    /// Returns the names and values of the settings that match a glob pattern.
    pub fn config_get(&self, pattern: &str) -> Vec<(&'static str, Vec<u8>)> {
        self.core.server.config.get_matching(pattern.as_bytes())
    }

    /// Changes settings atomically.
    ///
    /// # Errors
    /// A setting is unknown or immutable, or its value is invalid.
    pub fn config_set<T: AsRef<[u8]>>(
        &mut self,
        settings: impl IntoIterator<Item = (T, T)>,
    ) -> Result<(), EngineError> {
        let Core { keyspace, server, .. } = &mut self.core;
        server.change_settings(settings)?;
        server.apply_settings(keyspace);
        Ok(server.apply_aof_settings(keyspace)?)
    }

    /// Applies the memory limit of the shard's other nodes; see [`shard::set_limit`].
    ///
    /// # Errors
    /// The engine is closed, or setting a timer failed.
    pub fn set_shard_limit(&mut self, peer_bytes: u64, smallest_node: String) -> Result<(), EngineError> {
        self.ensure_open()?;
        shard::set_limit(&mut self.core.keyspace, &mut self.core.server, peer_bytes, smallest_node);
        Ok(self.reactor.run_post_batch(&mut self.core)?)
    }

    /// Returns the INFO fields of the given sections, or of the default sections if none are given.
    pub fn info(&self, sections: &[&str]) -> Vec<(String, String)> {
        let subject = InfoContext { keyspace: &self.core.keyspace, server: &self.core.server, session: None };
        info::collect_fields(&subject, sections)
    }

    /// Returns the number of keys in all databases.
    pub fn dbsize(&self) -> u64 {
        self.core.keyspace.total_len()
    }

    /// Returns the state that commands operate on.
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// Mutable version of [`Engine::core`], for tests.
    pub fn core_mut(&mut self) -> &mut Core {
        &mut self.core
    }

    /// Closes the listening sockets. Connected clients are still served.
    pub fn stop_listening(&mut self) {
        self.reactor.stop_listening();
    }

    /// Closes the files and every connection. Blocks for a few seconds if a client is slow to read its replies.
    pub fn close(&mut self) {
        if !self.closed {
            self.closed = true;
            self.reactor.stop_listening();
            let server = &mut self.core.server;
            server.persistence.aof.drain(&server.stream.log);
            server.release_deferred_replies();
            self.reactor.close_answered_clients(&mut self.core);
            crate::loading::stop_aof(&mut self.core);
            // Cancel a running save. The disk thread removes the partial file before it exits.
            let Core { keyspace, server, .. } = &mut self.core;
            cancel_snapshot(keyspace, server, Purpose::Save);
            server.persistence.snapshots = Snapshots::default();
            server.persistence.file_locks.release();
            self.reactor.deliver_last_replies(&mut self.core);
        }
    }

    /// Aborts a busy script before a role change or the final save. Its writes so far remain, as if it had
    /// raised an error.
    fn abort_script(&mut self) {
        self.reactor.abort_script(
            &mut self.core,
            "ERR The script was aborted because this node is shutting down or changing its role",
        );
    }

    fn ensure_open(&self) -> Result<(), EngineError> {
        if self.closed { Err(EngineError::Closed) } else { Ok(()) }
    }
}

const USERS_DEFINED_TWICE_ERROR: &str =
    "users are defined both in the settings and in an ACL file: use only one of the two";

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};

    use super::*;

    #[test]
    fn exec_replies_after_python_answers_its_control_requests() {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: true };
        let mut engine = Engine::new::<&str>(identity, []).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
        client
            .write_all(b"MULTI\r\nPING\r\nCLUSTER MYID\r\nECHO a\r\nCLUSTER INFO\r\nEXEC\r\nPING\r\n")
            .unwrap();
        let mut requests = Vec::new();
        while requests.len() < 2 {
            requests.extend(engine.turn(1_000).unwrap());
        }
        // Answer out of order. The other queued commands have already run.
        engine.reply(requests[1].id, &ReplyValue::Integer(2)).unwrap();
        engine.reply(requests[0].id, &ReplyValue::Integer(1)).unwrap();
        engine.close();
        let mut received = String::new();
        client.read_to_string(&mut received).unwrap();
        let queued = "+QUEUED\r\n".repeat(4);
        assert_eq!(received, format!("+OK\r\n{queued}*4\r\n+PONG\r\n:1\r\n$1\r\na\r\n:2\r\n+PONG\r\n"));
    }

    #[test]
    fn script_stays_atomic_while_waiting_for_python() {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: true };
        let mut engine = Engine::new::<&str>(identity, []).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        let mut clients = [0; 2].map(|_| TcpStream::connect(("127.0.0.1", port)).unwrap());
        let script =
            "local id = redis.call('CLUSTER', 'MYID') return {id, redis.pcall('CLUSTER', 'NODES').err}";
        write!(clients[0], "EVAL \"{script}\" 0\r\nPING\r\n").unwrap();
        let next = |engine: &mut Engine| loop {
            if let Some(request) = engine.turn(1_000).unwrap().pop() {
                return request;
            }
        };
        let request = next(&mut engine);
        assert_eq!((request.is_from_script, request.local_address.as_str()), (true, "127.0.0.1"));
        clients[1].write_all(b"DBSIZE\r\n").unwrap();
        engine.turn(1_000).unwrap();
        engine.reply(request.id, &ReplyValue::Bulk(b"me".to_vec())).unwrap();
        let request = next(&mut engine);
        assert_eq!(request.argv, [b"CLUSTER".to_vec(), b"NODES".to_vec()]);
        engine.reply(request.id, &ReplyValue::Error("ERR no".to_owned())).unwrap();
        engine.turn(1_000).unwrap();
        engine.turn(1_000).unwrap();
        engine.close();
        let received = clients.map(|mut client| {
            let mut received = String::new();
            client.read_to_string(&mut received).unwrap();
            received
        });
        assert_eq!(received, ["*2\r\n$2\r\nme\r\n$6\r\nERR no\r\n+PONG\r\n", ":0\r\n"]);
    }

    #[test]
    fn script_waiting_for_python_is_aborted_on_shutdown() {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: true };
        let mut engine = Engine::new::<&str>(identity, []).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
        client.write_all(b"EVAL \"return redis.call('CLUSTER', 'MYID')\" 0\r\n").unwrap();
        let request = loop {
            if let Some(request) = engine.turn(1_000).unwrap().pop() {
                break request;
            }
        };
        engine.abort_script();
        engine.reply(request.id, &ReplyValue::Integer(1)).unwrap();
        engine.close();
        let mut received = String::new();
        client.read_to_string(&mut received).unwrap();
        assert!(received.starts_with("-ERR The script was aborted"), "{received}");
    }

    #[test]
    fn half_closed_client_receives_replies_to_forwarded_commands() {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: true };
        let mut engine = Engine::new::<&str>(identity, []).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        let mut client = TcpStream::connect(("127.0.0.1", port)).unwrap();
        client.write_all(b"CLUSTER MYID\r\nPING\r\n").unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let mut requests = Vec::new();
        while requests.is_empty() {
            requests = engine.turn(1_000).unwrap();
        }
        // After this iteration the engine has seen the EOF.
        engine.turn(1_000).unwrap();
        assert_eq!(engine.core().server.clients.len(), 1);
        engine.reply(requests[0].id, &ReplyValue::Integer(1)).unwrap();
        let mut received = String::new();
        client.read_to_string(&mut received).unwrap();
        assert_eq!((received.as_str(), engine.core().server.clients.len()), (":1\r\n+PONG\r\n", 0));
    }
}
