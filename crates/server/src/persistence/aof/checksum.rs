//! Checksum annotations (`#SUM:LENGTH:XXH32`), which detect a changed byte in the commands of an AOF.
//!
//! A checksum covers its *segment*: all bytes since the previous checksum. Other servers ignore the line. A segment
//! is not verified if its length differs, as after a manual edit or after another server has appended to it.

use std::hash::Hasher;

use twox_hash::XxHash32;

/// The running checksum of one segment.
#[derive(Debug, Default)]
pub(super) struct Segment {
    hasher: XxHash32,
    length: u64,
}

impl Segment {
    pub(super) fn len(&self) -> u64 {
        self.length
    }

    pub(super) fn add(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
        self.length += bytes.len() as u64;
    }

    /// Returns the checksum of this segment, and starts the next segment.
    pub(super) fn finish(&mut self) -> Checksum {
        let Self { hasher, length } = std::mem::take(self);
        Checksum { length, hash: hasher.finish_32() }
    }
}

/// The contents of a checksum annotation.
#[derive(Clone, Copy, Debug)]
pub(super) struct Checksum {
    pub length: u64,
    hash: u32,
}

impl Checksum {
    pub(super) fn encode(self) -> Vec<u8> {
        format!("#SUM:{}:{:08x}\r\n", self.length, self.hash).into_bytes()
    }

    /// Parses a `#SUM` line. Returns `None` for any other line.
    pub(super) fn parse(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line.strip_prefix(b"#SUM:")?).ok()?.strip_suffix("\r\n")?;
        let (length, hash) = text.split_once(':')?;
        Some(Self { length: length.parse().ok()?, hash: u32::from_str_radix(hash, 16).ok()? })
    }

    /// Returns whether both checksums describe the same part of a file, but with different contents.
    pub(super) fn contradicts(self, other: Self) -> bool {
        self.length == other.length && self.hash != other.hash
    }
}
