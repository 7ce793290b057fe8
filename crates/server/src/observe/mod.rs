//! Observability: statistics, command logs, latency tracking, digests and the heartbeat page.

mod command_log;
mod digest;
mod fingerprint;
mod heartbeat_page;
pub mod hot_keys;
mod latency;
mod latency_histogram;
pub mod latency_report;
pub mod process;
pub mod redaction;
mod stats;

pub(crate) use command_log::CommandLogs;
pub use command_log::LogKind;
pub use digest::Digest;
pub(crate) use fingerprint::Fingerprint;
pub(crate) use heartbeat_page::HeartbeatPage;
pub use latency::LatencyEvent;
pub(crate) use latency::LatencyMonitor;
pub(crate) use latency_histogram::LatencyHistogram;
pub use stats::HitCounts;
pub(crate) use stats::{CommandStats, OomError, Stats};
