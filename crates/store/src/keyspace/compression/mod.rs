//! Transparent compression of string values with a dictionary that is trained on the keyspace.
//!
//! A write compresses its value with the current dictionary. In the background, a [`training`] builds a
//! candidate from a sample of all keys. If the candidate is adopted, a [`pass`] re-encodes every value, and
//! the old dictionary is dropped once no entry refers to it. The size of the data therefore depends on the
//! data and not on its history, so another process needs about the same memory for the same keys.

mod backoff;
mod codec;
mod maintenance;
mod pass;
mod sampler;
mod schedule;
#[cfg(test)]
mod tests;
mod training;

pub(super) use codec::Codec;
pub use codec::CompressionTotals;
pub use maintenance::CompressionStatus;
pub(super) use maintenance::Maintenance;
pub use training::CompressionEstimate;
