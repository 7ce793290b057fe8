//! The replica's side of replication: its primary and the link to it.

use std::ops::Range;

use super::Replication;
use super::extended_commands::Fallback;
use super::full_sync::FullSync;
use crate::clients::{ClientKey, Clients, Session};

/// The option of `REPLCONF ACK` with which a replica reports that a search index is incomplete.
pub const INDEXING_OPTION: &str = "pycluster-indexing";

/// The state of the link to the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkState {
    /// Not connected. Python is responsible for connecting.
    Down,
    /// A full sync is in progress.
    Loading,
    /// The replication stream is being applied.
    Up,
}

impl LinkState {
    /// Returns the name reported to Python.
    pub fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Loading => "loading",
            Self::Up => "up",
        }
    }
}

/// The position at which a replica's primary took over.
///
/// Below `offset`, the stream consists of the previous primary's writes. A replica therefore keeps its
/// replication id and version until it gets there, and remains comparable with that primary's other replicas.
#[derive(Debug)]
pub(crate) struct Promotion {
    pub offset: u64,
    pub replication_id: String,
    /// The primary's data version, if it is known.
    pub version: Option<u64>,
}

/// A replica's primary, and the link to it.
#[derive(Debug)]
pub struct Upstream {
    pub host: String,
    pub port: u16,
    pub link: LinkState,
    /// The client that represents the link, while connected.
    pub client: Option<ClientKey>,
    /// When data was last received from the primary, in microseconds on the monotonic clock.
    pub last_received_us: u64,
    /// When the link went down, if it was ever up.
    pub(crate) down_since_us: Option<u64>,
    /// Whether the primary has requested an acknowledgement.
    pub ack_requested: bool,
    /// Whether this node has an incomplete search index, which acknowledgements report.
    pub is_indexing: bool,
    /// Executed commands that are not in the log yet. A transaction is appended only when it is complete.
    pub executed_bytes: Vec<u8>,
    /// The positions of the extended commands that are not in the log yet.
    pub unlogged_extended_commands: Vec<(Range<u64>, Fallback)>,
    /// The primary's promotion, if the data has not reached it since the last partial resync.
    pub(crate) promotion: Option<Promotion>,
    /// The full sync in progress.
    pub sync: Option<Box<FullSync>>,
    /// The stream that arrived together with the end of a snapshot which is still being written or loaded.
    pub unapplied_bytes: Vec<u8>,
    /// Why the last full sync could not write its file.
    pub sync_file_error: Option<String>,
    /// The reason for closing the link, if this node closes it.
    pub close_reason: Option<String>,
}

impl Upstream {
    /// Creates the state for a primary that is not connected yet.
    pub fn new(host: String, port: u16, now_us: u64) -> Self {
        Self {
            host,
            port,
            link: LinkState::Down,
            client: None,
            last_received_us: now_us,
            down_since_us: None,
            ack_requested: false,
            is_indexing: false,
            executed_bytes: Vec::new(),
            unlogged_extended_commands: Vec::new(),
            promotion: None,
            sync: None,
            unapplied_bytes: Vec::new(),
            sync_file_error: None,
            close_reason: None,
        }
    }

    /// Returns the offset at which the primary took over, if the data has not reached it yet.
    pub fn pending_promotion_offset(&self) -> Option<u64> {
        self.promotion.as_ref().map(|promotion| promotion.offset)
    }
}

/// The reason why replication from the primary keeps failing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LinkError {
    pub text: String,
    /// When the failures started, in microseconds on the monotonic clock.
    pub(crate) since_us: u64,
}

impl Replication {
    /// Sets the link error reported by INFO. An empty string clears it.
    pub fn set_link_error(&mut self, error: &str, now_us: u64) {
        let previous = self.link_error.take();
        let since_us = previous.map_or(now_us, |previous| previous.since_us);
        // The text may come from the primary, and must not break INFO's line format.
        let text = error.replace(|character: char| character.is_control(), " ");
        self.link_error = (!text.is_empty()).then_some(LinkError { text, since_us });
    }

    /// Returns whether the primary's link must not be read, because a full sync waits for its file.
    pub fn waits_for_sync_file(&self) -> bool {
        self.upstream
            .as_ref()
            .and_then(|upstream| upstream.sync.as_ref())
            .is_some_and(|sync| sync.waits_for_disk())
    }

    /// Returns the database selected in the primary's stream.
    pub fn stream_db(&self, clients: &Clients) -> usize {
        let key = self.upstream.as_ref().and_then(|upstream| upstream.client);
        let client = key.and_then(|key| clients.get(key));
        client.map_or(self.upstream_db, |client| client.session.db)
    }

    /// Closes the link to the primary, if any. No event is reported, because Python requested the close.
    pub fn close_upstream(&mut self, clients: &mut Clients) {
        let Some(upstream) = &mut self.upstream else { return };
        let Some(key) = upstream.client.take() else { return };
        if let Some(sync) = upstream.sync.take() {
            sync.abort();
        }
        if let Some(client) = clients.get_mut(key) {
            self.upstream_db = client.session.db;
        }
        clients.kill(key);
    }

    /// Records that the link to the primary has closed, and reports it to Python.
    pub(crate) fn on_upstream_closed(&mut self, session: &Session, now_us: u64) {
        let Some(upstream) = &mut self.upstream else { return };
        if upstream.client != Some(session.key) {
            return;
        }
        upstream.client = None;
        // A link that closes during a full sync has never been up.
        if std::mem::replace(&mut upstream.link, LinkState::Down) == LinkState::Up {
            upstream.down_since_us = Some(now_us);
        }
        if let Some(sync) = upstream.sync.take() {
            sync.abort();
        } else {
            self.upstream_db = session.db;
        }
        let reason =
            upstream.close_reason.take().unwrap_or_else(|| "the primary closed the connection".to_owned());
        self.queue_event(ReplicationEvent::LinkDown(reason));
    }
}

/// The primary's reply to PSYNC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Handshake {
    /// The primary's replication id. Empty means the id that was requested.
    pub replication_id: String,
    /// The stream offset of the snapshot that the primary will send.
    pub offset: u64,
    /// True for a full sync, false for a partial resync.
    pub full: bool,
    /// The primary's data version, if it reported one.
    pub data_version: Option<u64>,
    /// The offset at which that version's primary took over. Only pycluster reports it.
    pub version_since: Option<u64>,
}

/// An event reported to Python.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplicationEvent {
    /// The link to the primary went down, for the given reason.
    LinkDown(String),
    /// A command or snapshot from the primary can't be applied on this node, so the link is closed.
    ApplyFailed(String),
    /// The snapshot of a full sync is complete in a file, so the node has its replication position.
    SnapshotReceived,
    /// A full sync has finished.
    Synced,
    /// This node becomes the primary, because the old primary has switched over to it.
    Promoted,
    /// The set of up-to-date replicas has changed.
    UpToDateSetChanged,
    /// The target of a slot export has caught up or fallen behind, or the export has ended.
    ExportChanged,
    /// A disk write has failed or an index is backfilling. Repeated every second, and once more afterwards.
    Degraded,
}
