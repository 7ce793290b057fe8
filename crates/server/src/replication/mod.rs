//! Replication: the stream of write commands, and the state of replicas and of the link to the primary.
//!
//! Every change goes into one [`Stream`], which feeds the replicas, the AOF and partial resyncs. Its bytes
//! are stored once in the [`Log`], however many readers there are. A replica's stream is a byte-for-byte copy
//! of its primary's, so chained replicas use the same offsets.

mod backoff;
mod change_offsets;
mod data_version;
mod extended_commands;
mod full_sync;
mod history;
mod in_sync_replicas;
mod log;
mod port_settings;
mod primary;
mod progress;
mod resume;
mod snapshot_header;
mod state;
mod stream;
pub mod tap;
mod unapplied_command;
pub mod upstream;
mod waits;

pub use backoff::exponential_delay;
pub use change_offsets::{ChangeOffsets, UNASSIGNED_OFFSET};
pub use data_version::DataVersion;
pub use extended_commands::{EXTENDED_COMMANDS_CAPABILITY, is_extended_command, ping_padding};
pub use full_sync::{FullSync, FullSyncError, free_in_background};
pub use history::{History, PreviousHistory, ReplicationId, new_replication_id};
pub use in_sync_replicas::InSyncReplicas;
pub use log::{Log, ZERO_COPY_BYTES_MIN};
pub use port_settings::PortSettings;
pub use primary::{retention_offset, update_unsent_bytes};
pub use progress::{IN_SYNC_LAG_MAX_MS, ReplicaProgress};
pub use pycluster_store::rdb::write::is_replication_id;
pub use resume::loaded_position;
pub use state::Replication;
pub use stream::{Stream, write_array_header, write_bulk, write_command};
pub use tap::{Chunk, Tap};
pub use unapplied_command::UnappliedCommand;
pub use upstream::{Handshake, LinkState, ReplicationEvent, Upstream};
pub use waits::{AOF_DISABLED_ERROR, ReplicaWait, ReplicaWaits};
