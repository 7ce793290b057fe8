//! Idempotency tokens (`ONCE`): the stored replies that let a client retry a command without executing it
//! twice.
//!
//! A token consists of a session ID and a sequence number. The table answers one question: was this token
//! executed? It can always answer "yes" or "no", or else knows that it has dropped the answer. Two bounds make
//! this possible in limited memory:
//!
//! - A session's *floor* is above every sequence number whose record was acknowledged or dropped.
//! - The table's *horizon* is at or after the creation time of every session that was dropped. A session ID is
//!   a version 7 UUID, so it contains that time.

mod digest;
pub mod message;
#[cfg(test)]
mod model_tests;
mod session;
mod slot_horizons;
mod table;
mod token;

pub use digest::{Digest, ReplyOrder};
pub use session::{Record, StoredReply};
pub use slot_horizons::{SlotHorizons, SlotImport};
pub(crate) use table::OnceTable;
pub use table::{OnceLimits, TokenState};
pub use token::{SessionKey, TOKEN_ARGS, Token, session_id};
