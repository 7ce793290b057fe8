//! Parses values that have a known length and no terminator, as in memcached's binary protocol.

use super::{Arg, LARGE_BULK_BYTES, Parser, Progress, RequestLimits};

impl Parser {
    /// Prepares to read a value of `length` bytes at offset `start`. A value that exceeds the limits is
    /// skipped.
    #[inline]
    pub(crate) fn expect_value(&mut self, start: usize, length: u64, limits: &RequestLimits) {
        self.cursor = start;
        self.expect_block(length, limits);
    }

    /// Continues reading the value, which becomes the last argument. A skipped value is empty.
    #[inline]
    pub(crate) fn advance_value(&mut self, bytes: &[u8]) -> Progress {
        let length = self.bulk_bytes.unwrap_or_default();
        let value = if let Some(surplus) = &mut self.discarder {
            let Some(skipped) = surplus.skip_value(&bytes[self.cursor..]) else {
                return Progress::Incomplete { keep: self.cursor };
            };
            self.cursor += skipped;
            Arg::default()
        } else if length >= LARGE_BULK_BYTES {
            if !self.take_large_bulk(bytes, length as usize) {
                return Progress::Incomplete { keep: self.cursor };
            }
            let large = self.large.take().unwrap_or_default();
            self.large_bytes += large.len();
            Arg::from(large)
        } else {
            if ((bytes.len() - self.cursor) as u64) < length {
                return Progress::Incomplete { keep: bytes.len() };
            }
            let start = self.cursor as u32;
            self.cursor += length as usize;
            Arg { start, length: length as u32, owned: None }
        };
        self.bulk_bytes = None;
        self.args.push(value);
        Progress::Complete { consumed: self.cursor }
    }
}
