//! Observability: statistics, command logs, latency tracking, digests and the heartbeat page.

mod command_log;
mod digest;
mod heartbeat_page;
pub mod hot_keys;
mod latency;
mod latency_histogram;
pub mod latency_report;
pub mod process;
pub mod redaction;
mod stats;

pub use command_log::{CommandLog, CommandLogs, LogEntry, LogKind};
pub use digest::Digest;
pub use heartbeat_page::HeartbeatPage;
pub use latency::{LatencyEvent, LatencyMonitor, LatencySample, LatencySeries};
pub use latency_histogram::LatencyHistogram;
pub use stats::{CommandStats, HitCounts, Stats};
