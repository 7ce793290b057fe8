//! The state that a primary keeps for each connected replica.

use pycluster_store::rdb::Format;
use pycluster_system::spare_memory::SpareMemory;

use super::host_of;

/// The synchronisation stage of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica has sent REPLCONF but has not requested the replication stream yet.
    Handshake,
    /// The replica is waiting for a full sync to start.
    Waiting,
    /// The snapshot is being sent.
    Receiving,
    /// The snapshot has been sent, but the replica has not confirmed loading it yet.
    Loading,
    /// The replica is receiving the replication stream.
    Online,
}

impl ReplicaState {
    /// Returns the state's name in the replica lines of INFO.
    pub fn name(self) -> &'static str {
        match self {
            Self::Handshake | Self::Waiting => "wait_bgsave",
            Self::Receiving | Self::Loading => "send_bulk",
            Self::Online => "online",
        }
    }
}

/// The primary's view of one replica connection.
#[derive(Clone, Debug)]
pub struct ReplicaLink {
    pub state: ReplicaState,
    /// The address on which the replica serves clients, if it has announced one.
    pub port: u16,
    pub host: Option<String>,
    /// The replica's incarnation, if the replica is a cluster node and has announced its incarnation.
    pub run_id: Vec<u8>,
    /// `capa eof`: the replica accepts a snapshot that is terminated by an EOF marker.
    pub supports_eof_marker: bool,
    /// `capa psync2`: the replica supports changes of the replication id.
    pub supports_psync2: bool,
    /// The replica understands pycluster's own replication records.
    pub supports_records: bool,
    /// `capa restorefrom`: the replica can apply RESTOREFROM.
    pub supports_restore_from: bool,
    /// `capa pycluster-catalog-2`: the replica is a pycluster node.
    pub is_pycluster: bool,
    /// The replica has announced its version. Valkey 8 and later announce a version, but Redis does not.
    pub is_valkey: bool,
    /// The replica sent PSYNC rather than SYNC, so it receives the replication id and acknowledges offsets.
    pub uses_psync: bool,
    /// The replica wants only the snapshot, without the replication stream.
    pub snapshot_only: bool,
    /// The replica has asked to omit keys, or function libraries, from the snapshot.
    pub without_keys: bool,
    pub without_functions: bool,
    /// The replica is waiting for the length of its snapshot, and accepts keepalives until then.
    pub(crate) awaits_snapshot_length: bool,
    /// The offset of the next stream byte to send.
    pub position: u64,
    /// The stream bytes still unsent at the last check, and the part of them that counts towards the output
    /// limit.
    pub unsent_bytes: u64,
    pub(crate) excess_bytes: u64,
    /// The offsets that the replica has acknowledged as received and as fsynced.
    pub acknowledged: u64,
    pub fsynced: u64,
    /// Whether the last acknowledgement reported an incomplete search index.
    pub is_indexing: bool,
    /// The memory of the replica's host at the last acknowledgement, if the replica has no `maxmemory`.
    pub host_memory: Option<SpareMemory>,
    /// The time of the last acknowledgement, on the clock that tracks which replicas are up to date. `None`
    /// if there was no acknowledgement on this link.
    pub acknowledged_us: Option<u64>,
    /// Since when the replica has been online but not up to date, on the monotonic clock in microseconds.
    pub(crate) behind_since_us: Option<u64>,
    /// When the replica was last active, and when it started waiting, on the monotonic clock in microseconds.
    pub last_seen_us: u64,
    pub(crate) waiting_since_us: u64,
    /// The earliest time at which the replica's full sync may start (retry backoff), on the monotonic clock.
    pub sync_not_before_us: u64,
}

impl Default for ReplicaLink {
    fn default() -> Self {
        Self {
            state: ReplicaState::Handshake,
            run_id: Vec::new(),
            port: 0,
            host: None,
            supports_eof_marker: false,
            supports_psync2: false,
            supports_records: false,
            supports_restore_from: false,
            is_pycluster: false,
            is_valkey: false,
            uses_psync: true,
            snapshot_only: false,
            without_keys: false,
            without_functions: false,
            awaits_snapshot_length: false,
            position: 0,
            unsent_bytes: 0,
            excess_bytes: 0,
            acknowledged: 0,
            fsynced: 0,
            is_indexing: false,
            host_memory: None,
            acknowledged_us: None,
            behind_since_us: None,
            last_seen_us: 0,
            waiting_since_us: 0,
            sync_not_before_us: 0,
        }
    }
}

impl ReplicaLink {
    /// Returns whether the log must retain the bytes that this replica has not been sent yet.
    pub(crate) fn needs_log_retention(&self) -> bool {
        !self.snapshot_only
            && matches!(self.state, ReplicaState::Receiving | ReplicaState::Loading | ReplicaState::Online)
    }

    /// Returns whether the receiver may keep the snapshot as a file, as tools and Redis replicas do. A
    /// pycluster replica only loads it.
    pub(crate) fn may_keep_snapshot(&self) -> bool {
        self.snapshot_only || !self.is_pycluster
    }

    /// Returns whether the replica's pending output is a snapshot.
    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        matches!(self.state, ReplicaState::Receiving | ReplicaState::Loading)
    }

    /// Returns whether the replica is online and has stream bytes waiting for its socket to become writable.
    pub fn has_unsent_stream(&self) -> bool {
        self.state == ReplicaState::Online && self.unsent_bytes > 0
    }

    /// Returns the host that the replica announced, or else the host part of `address`.
    pub fn announced_or_peer_host(&self, address: &str) -> String {
        match &self.host {
            Some(host) if !host.is_empty() => host.clone(),
            _ => host_of(address).to_owned(),
        }
    }

    /// Returns the format in which the replica can read hash field expiries. Tools that only store the
    /// snapshot do not announce `capa psync2`, and get Valkey's format.
    pub(crate) fn field_expiry_format(&self) -> Format {
        let is_redis = self.supports_psync2 && !self.is_valkey && !self.supports_records;
        if is_redis { Format::Redis12 } else { Format::Valkey80 }
    }

    /// Returns the replica's listening address, or `None` for a tool that does not listen or wants only a
    /// snapshot.
    pub fn listening_address(&self, address: &str) -> Option<String> {
        let is_server = self.port != 0 && self.uses_psync && !self.snapshot_only && !self.without_keys;
        is_server.then(|| format!("{}:{}", self.announced_or_peer_host(address), self.port))
    }

    /// Returns the seconds since the replica last reported its offset.
    pub fn lag_s(&self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.last_seen_us) / 1_000_000
    }
}
