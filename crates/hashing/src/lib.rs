//! The hash functions and the pseudorandom generator whose exact output matters: stored data, replicas or
//! clients depend on it. Hash tables use a keyed hash of their own instead.

mod murmur;
mod sha1;
mod split_mix;

pub use self::sha1::sha1_hex;
pub use murmur::{MULTIPLIER_64, murmur2, murmur64a};
pub use split_mix::Rng;
