//! Request parsing and reply encoding for RESP (the Redis serialization protocol) and the memcached
//! protocols.

mod arg_store;
mod args;
mod double;
mod inline;
mod length;
mod memcached;
pub mod memcached_binary;
mod number;
mod parser;
mod protocol_error;
mod push;
mod reply;
mod send_queue;
mod surplus;
mod words;

pub use arg_store::{ArgStore, StoredArgs};
pub use args::{Arg, Args, until_nul};
pub use double::{format_double, parse_double, parse_score, push_double, push_shortest, whole_number};
pub use inline::split_words;
pub use memcached::{KEY_BYTES_MAX, NOT_A_NUMBER, TOO_LARGE, advance as advance_memcached, parse_u64};
pub use number::{parse_i64, push_i64};
pub use parser::{Parser, Progress, RequestLimits};
pub use protocol_error::ProtocolError;
pub use push::Push;
pub use reply::{Deferred, Protocol, Reply, SHARED_BYTES_MIN};
pub use send_queue::{Mark, SendQueue};
pub use words::Words;
