//! The wire formats: request parsing and reply encoding for RESP (the Redis serialization protocol) and the
//! memcached protocols, and Redis's rules for numbers, glob patterns and hash slots. The crate does no I/O.

mod arg_store;
mod args;
mod args_builder;
mod discard;
mod double;
pub mod frames;
pub mod glob;
mod inline;
mod length;
pub mod long_double;
mod memcached;
pub mod memcached_binary;
mod number;
mod parser;
mod protocol_error;
mod push;
mod reply;
mod send_queue;
pub mod slot;

pub use arg_store::{ArgStore, StoredArgs};
pub use args::{Arg, Args, truncate_at_nul};
pub use args_builder::ArgsBuilder;
pub use double::{as_integer, format_double, parse_double, parse_score, push_double, push_shortest};
pub use inline::split_args;
pub use memcached::{
    KEY_BYTES_MAX, NOT_A_NUMBER_ERROR, TOO_LARGE_ERROR, advance_parser as advance_memcached, parse_u64,
};
pub use number::{parse_i64, parse_saturating, push_i64};
pub use parser::{Parser, Progress, RequestLimits};
pub use protocol_error::ProtocolError;
pub use push::Push;
pub use reply::{DeferredLength, Protocol, Reply, SHARED_BYTES_MIN};
pub use send_queue::{Mark, SendQueue};

/// The type byte of a rejection that closes a proxy's link. It is not part of RESP.
pub const HALT_BYTE: u8 = b'?';
