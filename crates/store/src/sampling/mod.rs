//! Samples of requests and evictions, from which HOTKEYS estimates rates.

mod evictions;
mod key_log;
mod sampler;

pub use evictions::EvictionSamples;
pub use key_log::{KeyEvent, KeyLog, LOGGED_NAME_BYTES_MAX};
pub use sampler::Sampler;
