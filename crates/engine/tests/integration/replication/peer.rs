//! Socketless test nodes: a primary that replicates its clients' commands, and a replica that applies them.

use pycluster_commands::{dispatch, registry};
use pycluster_config::Config;
use pycluster_hashing::Rng;
use pycluster_resp::{Arg, Args, Parser, Progress, Protocol, Reply, RequestLimits};
use pycluster_server::clients::{ClientKey, Session, SessionFlags, Transaction, WaitReason};
use pycluster_server::replication::Log;
use pycluster_server::{Core, Identity, Server};
use pycluster_store::evict::SampledEvictor;
use pycluster_store::keyspace::{ExpiryMode, Keyspace};
use pycluster_system::clock::Now;

/// A node, and the session on which it runs commands.
pub(crate) struct Peer {
    pub core: Core,
    session: Session,
}

impl Peer {
    /// Creates an empty standalone node with the given time. `seed` determines its hash order and random
    /// numbers.
    pub(crate) fn new(unix_ms: i64, seed: u64) -> Self {
        let now = Now { unix_us: unix_ms * 1_000, monotonic_us: 1 };
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: false };
        let mut core = Core {
            keyspace: Keyspace::new([seed, 2, 3, 4], 16),
            server: Server::new(identity, Config::default(), registry(), Rng::from_seed(seed), now),
            evictor: Box::new(SampledEvictor::default()),
        };
        core.set_now(now);
        Self { core, session: session(now) }
    }

    /// Enables the replication stream.
    pub(crate) fn into_primary(mut self) -> Self {
        let Core { keyspace, server, .. } = &mut self.core;
        server.set_stream_enabled(keyspace, true);
        server.stream.set_replicates_pubsub(true);
        self
    }

    /// Makes the node apply a primary's stream, ignoring expiry times.
    pub(crate) fn into_replica(mut self) -> Self {
        self.core.keyspace.expiry_mode = ExpiryMode::Ignore;
        self.session.flags.insert(SessionFlags::PRIMARY);
        self
    }

    /// Makes the node apply the stream of a slot import.
    pub(crate) fn into_importer(mut self) -> Self {
        self.session.flags.insert(SessionFlags::SLOT_IMPORT);
        self.core.server.ownership.imports.add(self.session.key, 1);
        self
    }

    /// Advances the clock.
    pub(crate) fn advance_ms(&mut self, milliseconds: i64) {
        let mut now = self.core.server.now;
        now.unix_us += milliseconds * 1_000;
        now.monotonic_us += milliseconds as u64 * 1_000;
        self.core.set_now(now);
    }

    /// Runs a client command. A command that would block on keys or on Python is cancelled.
    pub(crate) fn run(&mut self, raw_args: &[Vec<u8>]) {
        let args: Vec<Arg> = raw_args.iter().map(|arg| Arg::from(arg.clone())).collect();
        self.run_args(Args::from_owned(&args));
        if self.session.waiting != WaitReason::No {
            self.session.waiting = WaitReason::No;
            self.session.partial_reply = None;
            self.core.server.waiting.blocking.unblock(&mut self.core.server.changes, &mut self.session);
        }
        self.session.flags.remove(SessionFlags::RETRYING_BLOCKED);
    }

    fn run_args(&mut self, args: Args<'_>) {
        let mut reply = Reply::new(Protocol::Resp2);
        let prepared = dispatch::prepare(&self.core, &self.session, args);
        dispatch::run(&mut self.core, &mut self.session, &mut reply, args, &prepared);
    }

    /// Removes all expired keys and fields, as active expiry eventually would.
    pub(crate) fn expire_all(&mut self) {
        let Core { keyspace, server, .. } = &mut self.core;
        let now_ms = server.now.unix_ms();
        keyspace.expire_step(now_ms, || true);
        while keyspace.expire_fields_step(now_ms, || true) {}
        server.dispatch_changes(keyspace);
    }

    /// Returns the bytes replicated since the last call.
    pub(crate) fn take_replicated(&mut self) -> Vec<u8> {
        let Core { keyspace, server, .. } = &mut self.core;
        server.dispatch_changes(keyspace);
        let log = &mut server.stream.log;
        let bytes = log.chunks_from(log.start()).collect::<Vec<_>>().concat();
        *log = Log::starting_at(log.end());
        bytes
    }

    /// Returns the commands replicated since the last call, with their arguments separated by spaces.
    pub(crate) fn take_replicated_commands(&mut self) -> Vec<String> {
        let bytes = self.take_replicated();
        let mut parser = Parser::default();
        let (mut commands, mut at) = (Vec::new(), 0);
        while let Ok(Progress::Complete { consumed }) =
            parser.advance(&bytes[at..], &RequestLimits::default())
        {
            commands.push(parser.args(&bytes[at..]).to_vec().join(&b' ').escape_ascii().to_string());
            parser.reset();
            at += consumed;
        }
        commands
    }

    /// Applies replicated commands. Returns them as text, for failure messages.
    pub(crate) fn run_replicated(&mut self, bytes: &[u8]) -> Vec<String> {
        let mut parser = Parser::default();
        let (mut commands, mut at) = (Vec::new(), 0);
        while let Ok(Progress::Complete { consumed }) =
            parser.advance(&bytes[at..], &RequestLimits::default())
        {
            let args = parser.args(&bytes[at..]);
            commands.push(args.to_vec().join(&b' ').escape_ascii().to_string());
            let mut reply = Reply::new(Protocol::Resp2);
            let prepared = dispatch::prepare(&self.core, &self.session, args);
            dispatch::run(&mut self.core, &mut self.session, &mut reply, args, &prepared);
            let reply_bytes: Vec<u8> =
                reply.queue.io_slices().iter().map(|piece| &**piece).collect::<Vec<_>>().concat();
            assert!(
                !reply_bytes.starts_with(b"-"),
                "{}: {}",
                commands.join("; "),
                reply_bytes.escape_ascii()
            );
            parser.reset();
            at += consumed;
        }
        assert_eq!(at, bytes.len(), "{}", bytes[at..].escape_ascii());
        commands
    }

    /// Runs a read command without side effects and returns the elements of its reply.
    pub(crate) fn query(&mut self, db: usize, raw_args: &[&[u8]]) -> Vec<Vec<u8>> {
        let mut query_session = session(self.core.server.now);
        query_session.db = db;
        let mode = std::mem::replace(&mut self.core.keyspace.expiry_mode, ExpiryMode::Ignore);
        let args: Vec<Arg> = raw_args.iter().map(|arg| Arg::from(arg.to_vec())).collect();
        let args = Args::from_owned(&args);
        let mut reply = Reply::new(Protocol::Resp2);
        let prepared = dispatch::prepare(&self.core, &query_session, args);
        dispatch::run(&mut self.core, &mut query_session, &mut reply, args, &prepared);
        self.core.keyspace.expiry_mode = mode;
        let bytes: Vec<u8> =
            reply.queue.io_slices().iter().map(|piece| &**piece).collect::<Vec<_>>().concat();
        reply_elements(&bytes)
    }

    /// Returns the open transaction, if any.
    pub(crate) fn transaction(&self) -> Option<&Transaction> {
        self.session.transaction.as_deref()
    }
}

fn session(now: Now) -> Session {
    let key = ClientKey { index: 0, generation: 1 };
    Session::new(1, key, -1, "127.0.0.1:5000".to_owned(), "127.0.0.1:6379".to_owned(), now)
}

/// Returns the bulk strings and integers of a reply, in order.
fn reply_elements(mut bytes: &[u8]) -> Vec<Vec<u8>> {
    let mut strings = Vec::new();
    while let Some(end) = bytes.windows(2).position(|pair| pair == b"\r\n") {
        let (line, rest) = (&bytes[..end], &bytes[end + 2..]);
        let number = || String::from_utf8_lossy(&line[1..]).parse::<usize>().unwrap_or_default();
        bytes = match line[0] {
            b'$' => {
                strings.push(rest[..number()].to_vec());
                &rest[number() + 2..]
            }
            b'*' => rest,
            _ => {
                strings.push(line[1..].to_vec());
                rest
            }
        };
    }
    strings
}
