//! RDB, the serialization format of Redis's dump files and `DUMP` payloads.
//!
//! Writing has two stages: an [`Encoder`] collects pieces on the data thread, and a [`OutputFinisher`]
//! compresses and checksums them on another thread. [`write`] serializes values and the file's other records.
//! [`read`] parses them.

pub mod crc64;
mod encoder;
mod finisher;
mod libraries;
mod lz4;
pub(crate) mod lzf;
pub mod modules;
pub mod opcode;
mod payload;
pub mod read;
pub mod split;
mod stream_extras;
mod versions;
pub mod write;

pub use encoder::{Chunk, Encoder, Format, Piece};
pub use finisher::OutputFinisher;
pub use libraries::{dump_libraries, restore_libraries};
pub use payload::dump_payload;

/// The auxiliary field that is present if `value-compression` was on, so that the data may fit only compressed.
pub const COMPRESSION_AUX_FIELD: &str = "pycluster-compression";
/// The auxiliary field that lists the clients of a Redis port that must not be restored.
pub const DISCONNECTED_AUX_FIELD: &str = "pycluster-disconnected";
/// The auxiliary field that lists the subscriptions that proxies will restore after a planned restart.
pub const SUBSCRIPTIONS_AUX_FIELD: &str = "pycluster-subscriptions";
