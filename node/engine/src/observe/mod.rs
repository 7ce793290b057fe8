//! Observability: statistics, command logs, latency tracking, digests and the heartbeat page.

mod command_log;
mod digest;
mod latency;
mod latency_histogram;
pub mod latency_report;
mod life_page;
pub mod process;
pub mod secrets;
mod stats;

pub use command_log::{CommandLog, CommandLogs, LogEntry, LogKind};
pub use digest::Digest;
pub use latency::{LatencyEvent, LatencyMonitor, LatencySample, LatencySeries};
pub use latency_histogram::LatencyHistogram;
pub use life_page::LifePage;
pub use stats::{CommandStats, Outcomes, Stats};
