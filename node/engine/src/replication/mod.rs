//! Replication: the stream of commands that change data, and who follows it.
//!
//! Every change goes into one [`Stream`]: what replicas are sent, what the append-only file holds, what a replica that
//! was away for a moment gets again. Its bytes lie once in the [`Log`], however many read them. On a replica the stream
//! is its primary's, byte for byte, so that its own replicas count the same offsets.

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
