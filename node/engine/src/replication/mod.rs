//! Replication: the stream of write commands, and the state of replicas and of the link to the primary.
//!
//! Every change goes into one [`Stream`], which feeds the replicas, the AOF and partial resyncs. Its bytes
//! are stored once in the [`Log`], however many readers there are. A replica's stream is a byte-for-byte copy
//! of its primary's, so chained replicas use the same offsets.

mod change_offsets;
mod copies;
mod data_version;
mod full_sync;
mod history;
mod line;
mod log;
mod not_run;
mod port_settings;
mod primary;
mod progress;
mod records;
mod resume;
mod retries;
mod state;
mod stream;
mod tap;
mod upstream;
mod waits;

pub use crate::rdb::write::is_history_id;
pub use change_offsets::{ChangeOffsets, NOT_APPENDED};
pub use copies::Copies;
pub use data_version::DataVersion;
pub use full_sync::{FullSync, FullSyncError, free_elsewhere};
pub use history::{History, HistoryId, SecondHistory, new_history_id};
pub use log::{LONG_BYTES, Log};
pub use not_run::NotRun;
pub use port_settings::PortSettings;
pub use primary::measure_unsent;
pub use progress::{COUNTS_WITHIN_MS, Progress};
pub use records::{ABILITY, is_record, nothing};
pub use resume::place_of;
pub use state::Replication;
pub use stream::{Stream, write_command, write_word, write_words_count};
pub use tap::{Piece, Tap};
pub use upstream::{Handshake, LinkState, ReplicationEvent, Upstream};
pub use waits::{NO_AOF, ReplicaWait, ReplicaWaits};
