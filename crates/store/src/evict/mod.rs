//! Eviction: choosing which keys to remove when `maxmemory` is reached.

mod access;
pub mod admission_queue;
mod advisor;
mod capacity;
mod coordination;
mod evictor;
mod ghosts;
mod policy;
mod pool;
mod protected;
mod queue_budget;
mod s3fifo;
mod s3fifo_evictor;
mod sampled;
mod shadow;
mod small_share;
pub mod sweep;
mod tinylfu;
mod tinylfu_evictor;
mod unevictable;
mod weight;

pub use access::{AccessClock, LFU_COUNT_INITIAL};
pub use admission_queue::record_new_collection_size;
pub use advisor::{Advisor, CacheConditions, Estimate};
pub use coordination::is_coordination_write;
pub(crate) use coordination::{
    has_marked_token, is_coordination_key, is_coordination_value, is_load_lock, is_lock_marker_key,
    lock_holder_key, lock_marker_key, marked_lock_names,
};
pub use evictor::{Evictor, NoCandidate, time_budget_us};
pub use policy::{AccessMetric, Policy};
pub use protected::ProtectedPatterns;
pub use sampled::SampledEvictor;
pub use unevictable::unevictable_bytes;
