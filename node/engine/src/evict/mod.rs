//! Eviction: choosing which keys to remove when `maxmemory` is reached.

mod access;
mod advisor;
mod arrivals;
mod capacity;
mod evictor;
mod ghosts;
mod influx;
mod lasting;
mod least_used;
#[cfg(test)]
mod mixed_size_tests;
mod policy;
mod pool;
mod protected;
mod queues;
mod s3fifo;
mod sampled;
mod shadow;
mod sweep;
mod tinylfu;
mod weight;

pub use access::{AccessClock, LFU_COUNT_INITIAL};
pub use advisor::{Advisor, Conditions, Estimate};
pub use arrivals::weigh_newcomer;
pub use evictor::{Evictor, NoCandidate, time_budget_us};
pub use lasting::lasting_bytes;
pub use policy::{Policy, Tracked};
pub use protected::Protected;
pub use sampled::SampledEvictor;
