//! Node-wide observability: INFO, MONITOR and memory reports.

mod finished;
pub mod info;
mod memory;
pub mod memory_report;
mod monitor;

pub use finished::{Finished, command_finished};
pub use memory::MemoryUse;
pub use monitor::{feed_monitors, feed_monitors_before};
