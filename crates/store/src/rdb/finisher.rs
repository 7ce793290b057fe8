//! Turns an encoder's pieces into the final RDB bytes. Compression and checksumming dominate the cost of
//! writing a file, so they are done here, off the data thread.

use std::io::{self, Write};

use super::crc64::Crc64;
use super::encoder::{Chunk, Piece};
use super::lzf::Compressor;
use super::opcode::{EncodedLength, STRING_LZF};

/// A string is stored compressed only if that saves at least this many bytes.
const COMPRESSION_GAIN_BYTES_MIN: usize = 4;

/// Larger buffers are freed after the long string that needed them.
const RETAINED_BYTES_MAX: usize = 320 << 10;

/// Compresses and checksums the pieces of one file or payload.
pub struct OutputFinisher {
    /// `None` if compression is disabled.
    compressor: Option<Compressor>,
    /// `None` if the checksum is disabled.
    checksum: Option<Crc64>,
    buffer: Vec<u8>,
    compressed: Vec<u8>,
}

impl OutputFinisher {
    /// The most memory that a finisher holds between two pieces: its buffers and the LZF hash table.
    pub const MEMORY_BYTES_MAX: usize = RETAINED_BYTES_MAX + (64 << 10);

    /// Creates a finisher. The flags correspond to `rdbcompression` and `rdbchecksum`.
    pub fn new(compress: bool, checksum: bool) -> Self {
        Self {
            compressor: compress.then(Compressor::new),
            checksum: checksum.then(Crc64::new),
            buffer: Vec::new(),
            compressed: Vec::new(),
        }
    }

    /// Writes a piece to `out`, compressing its strings if enabled.
    ///
    /// # Errors
    /// Returns any error from `out`.
    pub fn write_piece(&mut self, piece: &Piece, out: &mut impl Write) -> io::Result<()> {
        if self.compressor.is_none() {
            return match piece {
                Piece::Bytes(chunk) => self.write(&chunk.bytes, out),
                Piece::Shared(string) => {
                    self.write(Piece::length_prefix(string).as_bytes(), out)?;
                    self.write(string, out)
                }
            };
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        match piece {
            Piece::Bytes(chunk) => self.compress_strings(chunk, &mut buffer),
            Piece::Shared(string) => self.compress_string(string, &mut buffer),
        }
        let written = self.write(&buffer, out);
        self.buffer = buffer;
        if self.buffer.capacity() + self.compressed.capacity() > RETAINED_BYTES_MAX {
            (self.buffer, self.compressed) = (Vec::new(), Vec::new());
        }
        written
    }

    /// Writes raw bytes to `out` and adds them to the checksum.
    ///
    /// # Errors
    /// Returns any error from `out`.
    pub fn write(&mut self, bytes: &[u8], out: &mut impl Write) -> io::Result<()> {
        if let Some(checksum) = &mut self.checksum {
            checksum.update(bytes);
        }
        out.write_all(bytes)
    }

    /// Returns the file's trailer: the checksum of all bytes written, or zero if disabled.
    pub fn checksum_bytes(&self) -> [u8; 8] {
        self.checksum.as_ref().map_or(0, Crc64::value).to_le_bytes()
    }

    fn compress_strings(&mut self, chunk: &Chunk, out: &mut Vec<u8>) {
        let mut at = 0;
        for span in &chunk.strings {
            let start = span.start as usize;
            let length = EncodedLength::new(u64::from(span.length));
            let string = start + length.as_bytes().len();
            let end = string + span.length as usize;
            out.extend_from_slice(&chunk.bytes[at..start]);
            self.compress_string(&chunk.bytes[string..end], out);
            at = end;
        }
        out.extend_from_slice(&chunk.bytes[at..]);
    }

    /// Appends a length-prefixed string, compressed if that makes it shorter.
    fn compress_string(&mut self, string: &[u8], out: &mut Vec<u8>) {
        self.compressed.clear();
        let bytes_max = string.len().saturating_sub(COMPRESSION_GAIN_BYTES_MIN);
        let compressor = self.compressor.as_mut();
        if compressor.is_some_and(|lzf| lzf.compress(string, bytes_max, &mut self.compressed)) {
            out.push(STRING_LZF);
            out.extend_from_slice(EncodedLength::new(self.compressed.len() as u64).as_bytes());
            out.extend_from_slice(EncodedLength::new(string.len() as u64).as_bytes());
            out.extend_from_slice(&self.compressed);
        } else {
            out.extend_from_slice(EncodedLength::new(string.len() as u64).as_bytes());
            out.extend_from_slice(string);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::rdb::{Encoder, Format, lzf};

    fn finish_to_bytes(encoder: &mut Encoder, compress: bool) -> Vec<u8> {
        let mut finisher = OutputFinisher::new(compress, true);
        let mut out = Vec::new();
        for piece in encoder.take_pieces() {
            finisher.write_piece(&piece, &mut out).unwrap();
        }
        assert_eq!(finisher.checksum_bytes(), Crc64::of(&out).to_le_bytes());
        out
    }

    #[test]
    fn strings_use_integer_encoding_or_compression_when_shorter() {
        let mut encoder = Encoder::new(Format::Redis10);
        for (text, plain) in [
            (&b""[..], &b"\x00"[..]),
            (b"7", b"\xc0\x07"),
            (b"-128", b"\xc0\x80"),
            (b"128", b"\xc1\x80\x00"),
            (b"32768", b"\xc2\x00\x80\x00\x00"),
            (b"-2147483648", b"\xc2\x00\x00\x00\x80"),
            (b"2147483648", b"\x0a2147483648"),
            (b"007", b"\x03007"),
            (b"aaaaaaaaaaaaaaaaaaaa", b"\x14aaaaaaaaaaaaaaaaaaaa"),
            (b"abcdefghijklmnopqrstuvwxyz", b"\x1aabcdefghijklmnopqrstuvwxyz"),
        ] {
            encoder.write_string(text);
            assert_eq!(finish_to_bytes(&mut encoder, true), plain);
            if let Some(value) = parse(text) {
                encoder.write_integer(value);
                assert_eq!(finish_to_bytes(&mut encoder, true), plain);
            }
        }
        encoder.write_raw(b"(");
        encoder.write_string(&[b'a'; 50]);
        encoder.write_raw(b")");
        let plain = [b"(\x32", &[b'a'; 50][..], b")"].concat();
        assert_eq!(finish_to_bytes(&mut encoder, false), plain);
        encoder.write_raw(b"(");
        encoder.write_string(&[b'a'; 50]);
        encoder.write_raw(b")");
        let compressed = finish_to_bytes(&mut encoder, true);
        assert!(compressed.len() < 20 && compressed.starts_with(b"(\xc3"));
        let (length, text) = (compressed[2] as usize, &compressed[4..compressed.len() - 1]);
        assert_eq!((length, compressed[3]), (text.len(), 50));
        assert_eq!(lzf::decompress(text, 50), Ok(vec![b'a'; 50]));
    }

    fn parse(text: &[u8]) -> Option<i64> {
        pycluster_resp::parse_i64(text)
    }

    #[test]
    fn long_strings_are_not_copied() {
        let mut encoder = Encoder::new(Format::Redis10);
        let string = Arc::new(vec![b'x'; 20_000]);
        encoder.write_byte(1);
        encoder.write_shared_string(&string);
        encoder.write_byte(2);
        assert_eq!(encoder.bytes_pending(), 20_002);
        let pieces = encoder.take_pieces();
        assert_eq!(encoder.bytes_pending(), 0);
        assert!(
            matches!(&pieces[..], [Piece::Bytes(_), Piece::Shared(shared), Piece::Bytes(_)] if Arc::ptr_eq(shared, &string))
        );
        let mut out = Vec::new();
        let mut finisher = OutputFinisher::new(false, false);
        pieces.iter().for_each(|piece| finisher.write_piece(piece, &mut out).unwrap());
        assert_eq!(out, [&[1, 0x80, 0, 0, 0x4e, 0x20][..], &string, &[2]].concat());
        assert_eq!(finisher.checksum_bytes(), [0; 8]);
    }

    #[test]
    fn chunk_size_is_bounded() {
        let mut encoder = Encoder::new(Format::Redis10);
        let string = [b'y'; 1_000];
        (0..1_000).for_each(|_| encoder.write_string(&string));
        let pieces = encoder.take_pieces();
        assert!(pieces.len() >= 7 && pieces.iter().all(|piece| piece.len() < 132 << 10));
        assert_eq!(pieces.iter().map(Piece::len).sum::<usize>(), 1_002_000);
    }
}
