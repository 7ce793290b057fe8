//! Open-loop, cluster-aware load generator for the Redis and memcached protocols.
//!
//! In an open loop, operations are scheduled at a fixed rate regardless of the server's progress, and latency
//! is measured from the scheduled time. A server stall therefore shows in every operation scheduled during it
//! (no coordinated omission). In a closed loop, a client sends its next batch when the previous one is
//! answered, as in redis-benchmark. Use it to measure throughput or server CPU per operation, or to fill a
//! server.
//!
//! The generator uses one thread, one epoll instance and bounded memory. [`run`] does not depend on Python;
//! the `python` feature adds a thin binding.

mod bootstrap;
mod clock;
mod config;
mod connection;
mod driver;
mod error;
mod floor;
mod memcached;
mod pace;
mod poller;
mod pools;
mod report;
mod resp;
mod slots;
mod workload;

#[cfg(feature = "python")]
mod python;

pub use config::{Config, ConfigError, KeyDistribution, Pace, Protocol, RunLength, Topology};
pub use driver::{Load, run};
pub use error::RunError;
pub use floor::serve_fixed_reply;
pub use report::{LatencySummary, Report};
