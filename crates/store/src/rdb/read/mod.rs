//! A push parser that validates RDB snapshots and loads them into a keyspace, from chunks of any size.
//!
//! The layers, from the outside in: [`Loader`] parses records, `ValueReader` reads one value in steps, a
//! loader per type builds the value from its elements regardless of their encoding, and `Cursor` decodes
//! primitives. The input is untrusted: invalid data never causes a panic, and memory use is proportional to
//! the bytes received, not to declared lengths.

mod check;
mod context;
mod cursor;
mod duplicates;
mod error;
mod hash;
mod list;
mod listpack;
mod loader;
mod module;
mod payload;
mod payload_input;
mod records;
mod set;
mod sorted_set;
mod stream;
mod stream_block;
mod string;
mod value;
mod ziplist;

pub use check::{Report, check};
pub use context::{BuiltValue, LoadLimits};
pub use error::{RdbError, RdbErrorKind};
pub(crate) use listpack::Listpack;
pub use loader::Loader;
pub use payload::{PayloadError, PayloadScan, read_chunked_payload, read_payload};
pub(crate) use payload::{check_footer, read_libraries};
pub use payload_input::NextChunk;
pub use records::{LoadCounts, LoadOptions, LoadTarget, LoadedKey};
