//! RDB: the keyspace as bytes, in the format of Redis's dump files and of DUMP's payloads.
//!
//! Writing goes through an [`Encoder`], which collects pieces on the thread that has the data, and a [`Finisher`], which
//! compresses and checks them on another. [`write`] is what is written: values, and what a file has around them. [`read`]
//! is the way back.

pub mod crc64;
mod encoder;
mod finisher;
mod libraries;
mod lz4;
pub mod lzf;
mod modules;
pub mod opcode;
mod payload;
pub mod read;
pub mod split;
mod stream_extras;
mod versions;
pub mod write;

pub use encoder::{Chunk, Encoder, Format, Piece, StringSpan};
pub use finisher::Finisher;
pub use libraries::{dump_libraries, restore_libraries};
pub use payload::payload;
