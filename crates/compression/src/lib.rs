//! Compresses small values with a shared LZ4 dictionary.
//!
//! A [`Frame`] names its [`Dictionary`] by an ID that is valid only in this process, so frames must never be
//! written to a file or sent to a peer.

mod block;
mod content;
mod dictionary;
mod encoder;
mod frame;
mod window;

pub use content::select_content;
pub use dictionary::{Dictionary, DictionaryId};
pub use frame::{Compressor, Frame, VALUE_BYTES_MAX, VALUE_BYTES_MIN};
