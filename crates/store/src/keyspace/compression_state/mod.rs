//! The state of the background work of value compression: its schedule, a training and a pass.

mod pass;
mod sampler;
mod schedule;
mod training;

pub(super) use pass::Pass;
use schedule::Schedule;
pub use training::CompressionEstimate;
pub(super) use training::{Candidate, Training};

/// The state of the background work.
#[derive(Default)]
pub(super) struct Maintenance {
    pub schedule: Schedule,
    pub training: Option<Box<Training>>,
    /// Whether `training` is a rotation.
    pub is_rotating: bool,
    pub pass: Option<Pass>,
    /// Whether uncompressed values may exist that have not been tried with the current dictionary.
    pub needs_pass: bool,
    pub is_catching_up: bool,
    /// Whether data was loaded since the last call of `update_compression`.
    pub has_loaded: bool,
    pub rotations: u64,
    pub is_estimate_requested: bool,
    /// The last requested estimate, and the time of that request.
    pub estimate: Option<CompressionEstimate>,
    pub estimate_requested_us: u64,
}
