//! A node without sockets, for testing commands.

use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

use pycluster_config::Config;
use pycluster_hashing::Rng;
use pycluster_resp::{Arg, Args, Parser, Progress, Protocol, Reply, RequestLimits};
use pycluster_server::clients::{Client, ClientKey, Session};
use pycluster_server::replication::Log;
use pycluster_server::{Core, Identity, Server};
use pycluster_store::evict::SampledEvictor;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::Now;

use crate::{dispatch, registry};

/// Initial Unix time of a test node, in milliseconds.
pub const START_MS: i64 = 1_700_000_000_000;

/// A node without sockets, with one client session.
pub struct Node {
    pub core: Core,
    pub session: Session,
    pub protocol: Protocol,
    other_sessions: Vec<Session>,
}

impl Node {
    /// Creates a standalone node.
    pub fn standalone() -> Self {
        Self::new(false)
    }

    /// Creates a cluster node that has no topology yet.
    pub fn cluster_member() -> Self {
        Self::new(true)
    }

    fn new(cluster: bool) -> Self {
        let now = Now { unix_us: START_MS * 1_000, monotonic_us: 1 };
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster };
        let databases = if cluster { 1 } else { 16 };
        let core = Core {
            keyspace: Keyspace::new([1, 2, 3, 4], databases),
            server: Server::new(identity, Config::default(), registry(), Rng::from_seed(1), now),
            evictor: Box::new(SampledEvictor::default()),
        };
        let key = ClientKey { index: 0, generation: 1 };
        let mut session =
            Session::new(1, key, -1, "127.0.0.1:5000".to_owned(), "127.0.0.1:6379".to_owned(), now);
        core.server.access.authenticate_new_client(&mut session);
        Self { core, session, protocol: Protocol::Resp2, other_sessions: Vec::new() }
    }

    /// Connects `count` more clients, with ids starting at 2. Returns the client ends of their sockets.
    pub fn connect_extra_clients(&mut self, count: usize) -> Vec<UnixStream> {
        let server = &mut self.core.server;
        if server.clients.is_empty() {
            // The session under test is the first client.
            let id = server.clients.next_id();
            server.clients.reserve(id);
        }
        let connect = |_| {
            let (server_end, client_end) = UnixStream::pair().expect("socketpair should succeed");
            let id = server.clients.next_id();
            let key = server.clients.reserve(id);
            let address = format!("127.0.0.1:{}", 5_000 + id);
            let mut session = Session::new(
                id,
                key,
                server_end.as_raw_fd(),
                address,
                "127.0.0.1:6379".to_owned(),
                server.now,
            );
            server.access.authenticate_new_client(&mut session);
            server.clients.put(Box::new(Client::new(server_end.into(), session)));
            client_end
        };
        (0..count).map(connect).collect()
    }

    /// Runs a command as another client, using a socketless session with the given id.
    pub fn run_as(&mut self, id: u64, command: &str) -> String {
        let index = self.other_sessions.iter().position(|session| session.id == id).unwrap_or_else(|| {
            let key = ClientKey { index: u32::MAX, generation: id as u32 };
            let server = &self.core.server;
            let mut session =
                Session::new(id, key, -1, "other:1".to_owned(), "other:2".to_owned(), server.now);
            server.access.authenticate_new_client(&mut session);
            self.other_sessions.push(session);
            self.other_sessions.len() - 1
        });
        std::mem::swap(&mut self.session, &mut self.other_sessions[index]);
        let reply = self.run(command);
        std::mem::swap(&mut self.session, &mut self.other_sessions[index]);
        reply
    }

    /// Advances the clock.
    pub fn advance_ms(&mut self, milliseconds: u32) {
        let now = &mut self.core.server.now;
        now.unix_us += i64::from(milliseconds) * 1_000;
        now.monotonic_us += u64::from(milliseconds) * 1_000;
    }

    /// Runs a command whose arguments are separated by single spaces. Returns the encoded reply.
    pub fn run(&mut self, command: &str) -> String {
        let command: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        String::from_utf8_lossy(&self.run_binary(&command)).into_owned()
    }

    /// Runs a command with binary arguments.
    pub fn run_binary(&mut self, raw_args: &[&[u8]]) -> Vec<u8> {
        let args: Vec<Arg> = raw_args.iter().map(|arg| Arg::from(arg.to_vec())).collect();
        self.run_args(Args::from_owned(&args))
    }

    /// Runs a command whose arguments are separately allocated.
    pub fn run_args(&mut self, args: Args<'_>) -> Vec<u8> {
        let mut reply = Reply::new(self.protocol);
        let prepared = dispatch::prepare(&self.core, &self.session, args);
        dispatch::run(&mut self.core, &mut self.session, &mut reply, args, &prepared);
        reply.queue.io_slices().iter().map(|piece| &**piece).collect::<Vec<_>>().concat()
    }

    /// Enables the replication stream, as if a replica were connected.
    pub fn enable_replication(&mut self) {
        let Core { keyspace, server, .. } = &mut self.core;
        server.set_stream_enabled(keyspace, true);
        server.stream.set_replicates_pubsub(true);
    }

    /// Returns the commands replicated since the last call, separated by `; `.
    pub fn take_replicated_commands(&mut self) -> String {
        take_replicated(&mut self.core)
    }

    /// Runs each command and asserts what it replicates.
    pub fn expect_replicated(&mut self, cases: &[(&str, &str)]) {
        for (command, replicated) in cases {
            self.run(command);
            assert_eq!(self.take_replicated_commands(), *replicated, "{command}");
        }
    }

    /// Runs each command and asserts its reply.
    pub fn expect(&mut self, cases: &[(&str, &str)]) {
        for (command, reply) in cases {
            assert_eq!(self.run(command), *reply, "{command}");
        }
    }
}

/// Returns the commands that a node has replicated since the last call, separated by `; `.
pub fn take_replicated(core: &mut Core) -> String {
    let Core { keyspace, server, .. } = core;
    server.dispatch_changes(keyspace);
    let log = &mut server.stream.log;
    let bytes = log.chunks_from(log.start()).collect::<Vec<_>>().concat();
    *log = Log::starting_at(log.end());
    let (mut parser, mut commands, mut at) = (Parser::default(), Vec::new(), 0);
    while let Ok(Progress::Complete { consumed }) = parser.advance(&bytes[at..], &RequestLimits::default()) {
        let args = parser.args(&bytes[at..]).to_vec();
        commands.push(String::from_utf8_lossy(&args.join(&b' ')).into_owned());
        parser.reset();
        at += consumed;
    }
    assert_eq!(at, bytes.len(), "{}", bytes[at..].escape_ascii());
    commands.join("; ")
}
