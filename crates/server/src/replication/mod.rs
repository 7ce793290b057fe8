//! Replication: the stream of write commands, and the state of replicas and of the link to the primary.
//!
//! Every change goes into one [`Stream`], which feeds the replicas, the AOF and partial resyncs. Its bytes
//! are stored once in the [`Log`], however many readers there are. A replica's stream is a byte-for-byte copy
//! of its primary's, so chained replicas use the same offsets.

mod backoff;
mod change_offsets;
mod comparisons;
mod extended_commands;
mod full_sync;
mod history;
mod in_sync_replicas;
mod log;
mod primary;
mod progress;
mod resume;
mod sample;
mod snapshot_framing;
mod snapshot_header;
mod state;
mod stream;
mod sync_capacity;
mod sync_file;
mod tap;
mod unapplied_command;
mod upstream;
mod waits;

pub(crate) use backoff::exponential_delay;
pub(crate) use change_offsets::ChangeOffsets;
pub use change_offsets::UNASSIGNED_OFFSET;
pub use extended_commands::{EXTENDED_COMMANDS_CAPABILITY, Fallback, ping_padding};
pub use full_sync::FullSyncError;
pub(crate) use full_sync::{FullSync, free_in_background};
pub use history::{History, new_replication_id};
pub use in_sync_replicas::{InSyncReplicas, RemoteReplicas};
pub use log::{Log, ZERO_COPY_BYTES_MIN};
pub(crate) use primary::retention_offset;
pub use primary::update_unsent_bytes;
pub use progress::IN_SYNC_LAG_MAX_MS;
pub(crate) use pycluster_store::rdb::write::is_replication_id;
pub use resume::loaded_position;
pub(crate) use sample::Sample;
pub(crate) use state::Replication;
pub use stream::{Stream, write_command};
pub(crate) use stream::{write_array_header, write_bulk};
pub(crate) use sync_capacity::SyncCapacity;
pub(crate) use sync_file::SyncFile;
pub(crate) use tap::Chunk;
pub use tap::Tap;
pub use unapplied_command::UnappliedCommand;
pub(crate) use upstream::Promotion;
pub use upstream::{Handshake, INDEXING_OPTION, LinkState, ReplicationEvent, Upstream};
pub use waits::{AOF_DISABLED_ERROR, ReplicaWait};
