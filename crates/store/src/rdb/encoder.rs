//! The RDB encoder. It only collects output, so that the data thread does no more work than copying.
//!
//! The output is a list of [`Piece`]s. A chunk of bytes records the positions of its compressible strings,
//! and long strings are shared instead of copied. A [`OutputFinisher`](super::OutputFinisher) on another
//! thread turns the pieces into the final bytes.

use std::sync::Arc;

use pycluster_resp::parse_i64;

use super::opcode::{
    EncodedLength, REDIS_FIELD_EXPIRY_VERSION, STRING_INT8, STRING_INT16, STRING_INT32, VALKEY_VERSION,
    VERSION,
};
use crate::collections::listpack::{Appender, Listpack};
use crate::keyspace::EMBEDDED_VALUE_BYTES_MAX;

/// A chunk is closed once it reaches this size.
const CHUNK_BYTES: usize = 128 << 10;

/// Only strings longer than this are candidates for compression.
const COMPRESSION_THRESHOLD_BYTES: usize = 20;

/// A longer string cannot be the decimal form of a 32-bit integer.
const INTEGER_TEXT_BYTES_MAX: usize = 11;

/// Longer strings are shared instead of copied. Shorter ones are embedded in their entry and cannot be
/// shared.
const COPIED_BYTES_MAX: usize = EMBEDDED_VALUE_BYTES_MAX;

/// The RDB version to write, which determines the servers that can read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Readable by Redis 7.0 and later, and by every Valkey. Hash field expiries are dropped.
    Redis10,
    /// Readable by Redis 7.4 and later, and by pycluster.
    Redis12,
    /// Readable by Valkey 9 and later, and by pycluster.
    Valkey80,
}

impl Format {
    /// Returns the RDB version number for the footer of a `DUMP` payload.
    pub fn version(self) -> u16 {
        match self {
            Self::Redis10 => VERSION,
            Self::Redis12 => REDIS_FIELD_EXPIRY_VERSION,
            Self::Valkey80 => VALKEY_VERSION,
        }
    }

    /// Returns true if readers support the types of RDB version 11 (Redis 7.2).
    pub(super) fn supports_version_11(self) -> bool {
        self != Self::Redis10
    }
}

/// A piece of encoder output.
#[derive(Clone, Debug)]
pub enum Piece {
    Bytes(Chunk),
    /// A shared string. It must be preceded by its length, as encoded by [`Piece::length_prefix`].
    Shared(Arc<Vec<u8>>),
}

/// Encoded bytes, with the positions of their compressible strings in ascending order.
#[derive(Clone, Debug, Default)]
pub struct Chunk {
    pub bytes: Vec<u8>,
    pub strings: Vec<StringSpan>,
}

impl Chunk {
    fn allocated_bytes(&self) -> usize {
        self.bytes.capacity() + self.strings.capacity() * size_of::<StringSpan>()
    }
}

/// The position of a string in its chunk. `start` is the offset of the length prefix. The string's bytes
/// follow the prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StringSpan {
    pub start: u32,
    pub length: u32,
}

impl Piece {
    /// Returns the length prefix for an uncompressed shared string.
    pub fn length_prefix(string: &[u8]) -> EncodedLength {
        EncodedLength::new(string.len() as u64)
    }

    /// Returns the uncompressed size in bytes, excluding the length prefix of a shared string.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(chunk) => chunk.bytes.len(),
            Self::Shared(string) => string.len(),
        }
    }

    /// Returns the memory used by the piece, including spare capacity. A shared string is counted even if a
    /// key also holds it.
    pub fn allocated_bytes(&self) -> usize {
        match self {
            Self::Bytes(chunk) => chunk.allocated_bytes(),
            Self::Shared(string) => string.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Encodes RDB primitives into a list of pieces.
pub struct Encoder {
    format: Format,
    pieces: Vec<Piece>,
    /// The total size of `pieces`.
    pieces_bytes: usize,
    /// The memory of `pieces` beyond `pieces_bytes`.
    pieces_spare_bytes: usize,
    chunk: Chunk,
    /// A scratch buffer for building listpacks.
    buffer: Vec<u8>,
}

impl Encoder {
    /// Creates an empty encoder.
    pub fn new(format: Format) -> Self {
        Self {
            format,
            pieces: Vec::new(),
            pieces_bytes: 0,
            pieces_spare_bytes: 0,
            chunk: Chunk::default(),
            buffer: Vec::new(),
        }
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// Returns the number of bytes written since the last [`Self::take_pieces`].
    #[inline]
    pub fn bytes_pending(&self) -> usize {
        self.pieces_bytes + self.chunk.bytes.len()
    }

    /// Returns the memory that the encoder holds, including spare capacity.
    pub fn allocated_bytes(&self) -> usize {
        self.pieces_bytes + self.pieces_spare_bytes + self.chunk.allocated_bytes() + self.buffer.capacity()
    }

    /// Takes all output written since the previous call.
    pub fn take_pieces(&mut self) -> Vec<Piece> {
        self.close_chunk();
        (self.pieces_bytes, self.pieces_spare_bytes) = (0, 0);
        std::mem::take(&mut self.pieces)
    }

    /// Writes raw bytes.
    #[inline]
    pub fn write_raw(&mut self, bytes: &[u8]) {
        self.chunk.bytes.extend_from_slice(bytes);
        self.close_full_chunk();
    }

    /// Writes one byte.
    #[inline]
    pub fn write_byte(&mut self, byte: u8) {
        self.chunk.bytes.push(byte);
    }

    /// Writes a number in the RDB length encoding.
    #[inline]
    pub(crate) fn write_length(&mut self, length: u64) {
        self.chunk.bytes.extend_from_slice(EncodedLength::new(length).as_bytes());
    }

    /// Writes a little-endian 64-bit integer, such as a Unix time in milliseconds.
    #[inline]
    pub(crate) fn write_i64(&mut self, value: i64) {
        self.chunk.bytes.extend_from_slice(&value.to_le_bytes());
    }

    /// Writes a string, using the integer encoding if possible.
    #[inline]
    pub fn write_string(&mut self, string: &[u8]) {
        if string.len() <= INTEGER_TEXT_BYTES_MAX
            && let Some(value) = parse_i64(string)
            && self.try_int_encoding(value)
        {
            return;
        }
        if string.len() > COMPRESSION_THRESHOLD_BYTES {
            let start = self.chunk.bytes.len() as u32;
            self.chunk.strings.push(StringSpan { start, length: string.len() as u32 });
        }
        self.write_length(string.len() as u64);
        self.write_raw(string);
    }

    /// Writes an integer as an RDB string.
    pub(crate) fn write_integer(&mut self, value: i64) {
        if !self.try_int_encoding(value) {
            let mut digits = itoa::Buffer::new();
            let digits = digits.format(value).as_bytes();
            self.write_length(digits.len() as u64);
            self.write_raw(digits);
        }
    }

    /// Writes an integer in the 1-, 2- or 4-byte string encoding. Returns false if it does not fit.
    fn try_int_encoding(&mut self, value: i64) -> bool {
        let bytes = &mut self.chunk.bytes;
        if let Ok(value) = i8::try_from(value) {
            bytes.extend_from_slice(&[STRING_INT8, value as u8]);
        } else if let Ok(value) = i16::try_from(value) {
            bytes.push(STRING_INT16);
            bytes.extend_from_slice(&value.to_le_bytes());
        } else if let Ok(value) = i32::try_from(value) {
            bytes.push(STRING_INT32);
            bytes.extend_from_slice(&value.to_le_bytes());
        } else {
            return false;
        }
        true
    }

    /// Writes a string, sharing it instead of copying it if it is long.
    pub(crate) fn write_shared_string(&mut self, string: &Arc<Vec<u8>>) {
        if string.len() <= COPIED_BYTES_MAX {
            return self.write_string(string);
        }
        self.close_chunk();
        self.pieces_bytes += string.len();
        self.pieces.push(Piece::Shared(Arc::clone(string)));
    }

    /// Builds a listpack with `append` and writes it as a string.
    pub(crate) fn write_listpack(&mut self, append: impl FnOnce(&mut Appender<'_>)) {
        let mut pack = Listpack::reusing_buffer(std::mem::take(&mut self.buffer));
        pack.append(append);
        self.write_string(pack.bytes());
        self.buffer = pack.into_bytes();
        if self.buffer.capacity() > CHUNK_BYTES {
            self.buffer = Vec::new();
        }
    }

    #[inline]
    fn close_full_chunk(&mut self) {
        if self.chunk.bytes.len() >= CHUNK_BYTES {
            self.close_chunk();
        }
    }

    fn close_chunk(&mut self) {
        if self.chunk.bytes.is_empty() {
            return;
        }
        // The next chunk is likely to be as large. Leave space for the string that overflows the chunk, to
        // avoid a reallocation that doubles the capacity.
        let Chunk { bytes, strings } = &self.chunk;
        let capacity = if bytes.len() < CHUNK_BYTES { bytes.len() } else { CHUNK_BYTES + COPIED_BYTES_MAX };
        let next = Chunk { bytes: Vec::with_capacity(capacity), strings: Vec::with_capacity(strings.len()) };
        let chunk = std::mem::replace(&mut self.chunk, next);
        self.pieces_bytes += chunk.bytes.len();
        self.pieces_spare_bytes += chunk.allocated_bytes() - chunk.bytes.len();
        self.pieces.push(Piece::Bytes(chunk));
    }
}
