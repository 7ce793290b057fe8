//! Socketless engines in acknowledged mode. The test delivers replies and the replication stream explicitly.

use std::fs::File;

use pycluster_commands::{dispatch, registry};
use pycluster_config::Config;
use pycluster_hashing::Rng;
use pycluster_resp::slot::SLOT_COUNT;
use pycluster_resp::{Arg, Args, Parser, Progress, RequestLimits};
use pycluster_server::clients::{Client, ClientKey, Session, SessionFlags};
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::replication::Handshake;
use pycluster_server::{Core, Identity, Server};
use pycluster_store::evict::SampledEvictor;
use pycluster_store::keyspace::{ExpiryMode, Keyspace};
use pycluster_system::clock::Now;

/// The kind of port that a node's clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Cluster,
    Plain,
}

pub(crate) struct Node {
    pub core: Core,
}

/// A replication link: the client at each end, and the stream offset delivered so far.
pub(crate) struct Link {
    primary_side: ClientKey,
    replica_side: ClientKey,
    position: u64,
}

impl Node {
    /// Creates an empty primary with a frozen clock. All nodes use the same hash seeds, so they iterate in
    /// the same order.
    pub(crate) fn new(port: Port, seed: u64) -> Self {
        let now = Now { unix_us: 1_700_000_000_000_000, monotonic_us: 1 };
        let cluster = port == Port::Cluster;
        let identity = Identity { node_id: "a".repeat(40), run_id: format!("{seed:040}"), cluster };
        let databases = if cluster { 1 } else { 2 };
        // SAVE and BGREWRITEAOF lock their directory.
        let directory = format!("{}/acknowledged-{seed}", env!("CARGO_TARGET_TMPDIR"));
        std::fs::create_dir_all(&directory).expect("creating the directory should succeed");
        let mut config = Config::default();
        let settings = [
            ("consistency", "acknowledged"),
            ("databases", &databases.to_string()),
            ("dir", &directory),
            ("proto-max-bulk-len", "1048576"),
            ("save", ""),
        ];
        config.set_at_start(settings).expect("the settings should be valid");
        let mut core = Core {
            keyspace: Keyspace::new([1, 2, 3, 4], databases),
            server: Server::new(identity, config, registry(), Rng::from_seed(seed), now),
            evictor: Box::new(SampledEvictor::default()),
        };
        core.server.ownership.is_member = true;
        core.set_now(now);
        core.server.apply_settings(&mut core.keyspace);
        if cluster {
            let (owners, endpoints) = (vec![0; 2 * usize::from(SLOT_COUNT)], vec![("here".to_owned(), 1)]);
            core.server.ownership.topology = Topology::new(&owners, endpoints, Some(0), false, None)
                .expect("the topology should be valid");
        }
        Self { core }
    }

    /// Adds a client. Its file descriptor is never used.
    pub(crate) fn connect(&mut self) -> ClientKey {
        let server = &mut self.core.server;
        let id = server.clients.next_id();
        let key = server.clients.reserve(id);
        let mut session = Session::new(id, key, -1, "client:1".to_owned(), "here:1".to_owned(), server.now);
        server.access.authenticate_new_client(&mut session);
        let descriptor = File::open("/dev/null").expect("/dev/null should open").into();
        server.clients.put(Box::new(Client::new(descriptor, session)));
        key
    }

    /// Runs a command, followed by the work that the reactor does after a batch of requests.
    pub(crate) fn run(&mut self, key: ClientKey, raw_args: &[impl AsRef<[u8]>]) {
        let args: Vec<Arg> = raw_args.iter().map(|arg| Arg::from(arg.as_ref().to_vec())).collect();
        self.dispatch(key, Args::from_owned(&args));
        self.finish_batch();
    }

    fn dispatch(&mut self, key: ClientKey, args: Args<'_>) {
        let mut client = self.core.server.clients.take(key).expect("the client should exist");
        let prepared = dispatch::prepare(&self.core, &client.session, args);
        dispatch::run(&mut self.core, &mut client.session, &mut client.reply, args, &prepared);
        self.core.server.clients.put(client);
    }

    pub(crate) fn finish_batch(&mut self) {
        let Core { keyspace, server, .. } = &mut self.core;
        server.dispatch_changes(keyspace);
        server.release_deferred_replies();
        server.replication.acks_changed = false;
        server.flush_stream();
        for key in server.replication.replicas.clone() {
            if let Some(link) =
                server.clients.get(key).filter(|link| link.session.flags.contains(SessionFlags::KILLED))
            {
                server.replication.remove_replica(&link.session, server.now.monotonic_us);
            }
        }
    }

    /// Takes the output that may be sent to the client now.
    pub(crate) fn receive(&mut self, key: ClientKey) -> Vec<u8> {
        let client = self.core.server.clients.get_mut(key).expect("the client should exist");
        let count = client.sendable_bytes();
        let bytes = client
            .reply
            .queue
            .io_slices_within(count)
            .iter()
            .map(|piece| &**piece)
            .collect::<Vec<_>>()
            .concat();
        client.reply.queue.advance(count);
        client.session.bytes_out += count as u64;
        bytes
    }

    /// Returns true if the client has a deferred reply.
    pub(crate) fn has_deferred_reply(&self, key: ClientKey) -> bool {
        !self.core.server.clients.get(key).expect("the client should exist").session.deferred.is_empty()
    }

    pub(crate) fn offset(&self) -> u64 {
        self.core.server.stream.log.end()
    }

    /// Becomes the only in-sync replica of `primary`, by a full sync unless the histories allow a partial
    /// resync.
    pub(crate) fn replicate_from(&mut self, primary: &mut Self) -> Link {
        let is_empty = self.offset() == 0;
        self.core.set_primary("there", 1);
        self.finish_batch();
        let run_id = self.core.server.identity.run_id.clone();
        primary.core.server.replication.in_sync.in_sync_set = Some(vec![run_id.clone().into_bytes()]);
        let (primary_side, replica_side) = (primary.connect(), self.connect());
        primary.run(
            primary_side,
            &["REPLCONF", "capa", "restorefrom", "capa", "pycluster-catalog-2", "pycluster-run", &run_id],
        );
        primary.receive(primary_side);
        let history = if is_empty { &primary.core } else { &self.core }.server.replication.history.id.clone();
        primary.run(primary_side, &["PSYNC", &history, &(self.offset() + 1).to_string()]);
        primary.core.start_full_sync_if_due();
        while primary.core.server.persistence.snapshots.running.is_some() {
            primary.core.advance_snapshot(false);
        }
        let received = primary.receive(primary_side);
        let full = received.starts_with(b"+FULLRESYNC");
        let offset = if full { primary.offset() } else { self.offset() };
        let replication_id = primary.core.server.replication.history.id.clone();
        let mut client = self.core.server.clients.take(replica_side).expect("the client should exist");
        let handshake =
            Handshake { replication_id, offset, full, data_version: None, version_since: Some(0) };
        self.core.attach_primary_session(&mut client.session, handshake);
        if let Some(mut sync) =
            self.core.server.replication.upstream.as_mut().and_then(|link| link.sync.take())
        {
            let snapshot = received
                .splitn(2, |byte| *byte == b'\n')
                .last()
                .expect("the PSYNC reply should have a header line");
            sync.feed(snapshot).expect("the snapshot should load");
            assert!(sync.is_done());
            self.core.complete_sync(&mut client.session, *sync);
        }
        self.core.server.clients.put(client);
        Link { primary_side, replica_side, position: offset }
    }
}

impl Link {
    /// Delivers the rest of the stream to the replica, and the replica's acknowledgement to the primary.
    pub(crate) fn catch_up(&mut self, primary: &mut Node, replica: &mut Node) {
        let bytes = primary.core.server.stream.log.chunks_from(self.position).collect::<Vec<_>>().concat();
        let (mut parser, mut at) = (Parser::default(), 0);
        let limits = RequestLimits { allocates_large_bulks: false, ..RequestLimits::default() };
        replica.core.keyspace.expiry_mode = ExpiryMode::Ignore;
        while let Ok(Progress::Complete { consumed }) = parser.advance(&bytes[at..], &limits) {
            replica.dispatch(self.replica_side, parser.args(&bytes[at..]));
            parser.reset();
            at += consumed;
        }
        replica.core.keyspace.expiry_mode = ExpiryMode::Hide;
        assert_eq!(at, bytes.len());
        replica.core.server.stream.log.append(&bytes);
        replica.finish_batch();
        self.position = replica.offset();
        primary.run(self.primary_side, &["REPLCONF", "ACK", &self.position.to_string()]);
    }
}
