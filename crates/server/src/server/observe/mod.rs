//! Node-wide observability: INFO, MONITOR and memory reports.

mod command_accounting;
pub mod info;
mod memory;
pub mod memory_report;
mod monitor;
mod refusals;

pub use command_accounting::{FinishedCommand, on_command_finished};
pub use memory::MemoryUsage;
pub use monitor::{feed_monitors, feed_monitors_before_script};
