//! What a node knows of its own part in replication.

use super::copies::Copies;
use super::data_version::DataVersion;
use super::history::History;
use super::not_run::NotRun;
use super::progress::Progress;
use super::retries::Retries;
use super::upstream::{LinkProblem, ReplicationEvent, Upstream};
use super::waits::ReplicaWaits;
use crate::clients::ClientKey;

/// A node's part in replication.
#[derive(Debug)]
pub struct Replication {
    pub history: History,
    /// Of which version of the shard's entry the data is.
    pub version: DataVersion,
    /// The shard whose entry that is; empty: unknown, or there is no cluster.
    pub data_shard: String,
    /// Of a primary whose changes are in no stream: how many the data had seen when that began.
    pub unrecorded_since: Option<u64>,
    /// The data was loaded from files, and no primary has accepted it as a prefix of its history since.
    pub is_from_files: bool,
    /// The primary that this node follows; `None`: it is a primary itself.
    pub upstream: Option<Upstream>,
    /// Why no link with the primary gets on.
    pub link_problem: Option<LinkProblem>,
    /// The command of the primary that has just not been run, for whoever reads its stream.
    pub not_run: Option<NotRun>,
    /// The database that the followed stream has selected.
    pub upstream_db: usize,
    /// This node's replicas.
    pub replicas: Vec<ClientKey>,
    /// Those that have not got through a full sync.
    pub retries: Retries,
    /// One of them may wait for an image to begin.
    pub waiting: bool,
    /// The end of the stream is kept for replicas that come back.
    pub backlog: bool,
    /// The stream is needed though there are no replicas: writes are to be acknowledged.
    pub stream_kept: bool,
    /// This node has saved its last data: what would come behind it in the stream no file would know of.
    pub ended: bool,
    /// How far a FAILOVER is, as INFO names it.
    pub failover_state: String,
    /// Offset up to which replicas have been woken to be sent the stream.
    pub sent_to: u64,
    /// Somebody waits for replicas to acknowledge what is in the stream.
    pub acknowledgement_wanted: bool,
    /// A replica has acknowledged more, or is gone, since that was last looked at.
    pub acknowledged: bool,
    /// Which replicas get on.
    pub progress: Progress,
    /// Whose acknowledgements confirm writes.
    pub copies: Copies,
    /// Where the stream stood when they were named: primaries before may have confirmed all up to there.
    pub copies_since: u64,
    /// Clients that wait for acknowledgements.
    pub waits: ReplicaWaits,
    /// Since when there are no replicas, and when they were last sent a PING; on the monotonic clock in microseconds.
    pub alone_since_us: u64,
    pub pinged_us: u64,
    /// When [`crate::server::Core::replication_tick`] last did what is done once a second.
    pub second_us: u64,
    /// Full and partial resynchronisations given, and partial ones that were asked for and refused.
    pub full_syncs: u64,
    pub partial_syncs: u64,
    pub partial_syncs_refused: u64,
    /// Settings that clients have changed at the plain port.
    pub port_settings: super::PortSettings,
    events: Vec<ReplicationEvent>,
}

impl Replication {
    /// A primary with a history of its own and no replicas.
    pub fn new(history: History) -> Self {
        Self {
            history,
            version: DataVersion::default(),
            data_shard: String::new(),
            unrecorded_since: Some(0),
            is_from_files: false,
            upstream: None,
            link_problem: None,
            not_run: None,
            upstream_db: 0,
            replicas: Vec::new(),
            retries: Retries::default(),
            waiting: false,
            backlog: false,
            stream_kept: false,
            ended: false,
            failover_state: "no-failover".to_owned(),
            sent_to: 0,
            acknowledgement_wanted: false,
            acknowledged: false,
            progress: Progress::default(),
            copies: Copies::default(),
            copies_since: 0,
            waits: ReplicaWaits::default(),
            alone_since_us: 0,
            pinged_us: 0,
            second_us: 0,
            full_syncs: 0,
            partial_syncs: 0,
            partial_syncs_refused: 0,
            port_settings: super::PortSettings::default(),
            events: Vec::new(),
        }
    }

    /// Whether this node follows another.
    #[inline]
    pub fn is_replica(&self) -> bool {
        self.upstream.is_some()
    }

    /// Report an event to Python.
    pub fn report(&mut self, event: ReplicationEvent) {
        self.events.push(event);
    }

    /// Whether there are events for Python.
    #[inline]
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Events that Python has not taken yet.
    pub fn take_events(&mut self) -> Vec<ReplicationEvent> {
        std::mem::take(&mut self.events)
    }
}
