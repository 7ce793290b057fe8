//! The input of the payload parser: one slice, or chunks that are fetched when the parser needs them.

use std::borrow::Cow;

use super::cursor::{Cursor, Step, StopReason};
use crate::keyspace::Keyspace;

/// Appends the next chunk of a payload to the buffer. Returns false if there is none.
pub type NextChunk<'a> = dyn FnMut(&mut Keyspace, &mut Vec<u8>) -> bool + 'a;

/// The bytes of a payload before its footer. It buffers one chunk, or the longest string of the value.
pub(super) struct PayloadInput<'a> {
    buffered: Cow<'a, [u8]>,
    /// The number of bytes of `buffered` that have been parsed.
    parsed_bytes: usize,
    /// The number of bytes that `next_chunk` has yet to provide.
    missing_bytes: usize,
    next_chunk: Option<&'a mut NextChunk<'a>>,
    string_bytes_max: u64,
}

impl<'a> PayloadInput<'a> {
    pub(super) fn complete(bytes: &'a [u8], string_bytes_max: u64) -> Self {
        Self { buffered: bytes.into(), parsed_bytes: 0, missing_bytes: 0, next_chunk: None, string_bytes_max }
    }

    /// Creates an input of the first `total_bytes` that `next_chunk` provides.
    pub(super) fn chunked(
        total_bytes: usize,
        next_chunk: &'a mut NextChunk<'a>,
        string_bytes_max: u64,
    ) -> Self {
        Self {
            missing_bytes: total_bytes,
            next_chunk: Some(next_chunk),
            ..Self::complete(&[], string_bytes_max)
        }
    }

    /// Runs a parsing step, and repeats it with more input for as long as it is incomplete.
    #[inline]
    pub(super) fn parse<T>(
        &mut self,
        keyspace: &mut Keyspace,
        mut step: impl FnMut(&mut Cursor<'_>, &mut Keyspace) -> Step<T>,
    ) -> Step<T> {
        loop {
            let mut cursor = Cursor::new(&self.buffered[self.parsed_bytes..], self.string_bytes_max);
            match step(&mut cursor, keyspace) {
                Err(StopReason::Incomplete(needed_bytes)) => self.fetch(keyspace, needed_bytes)?,
                result => {
                    self.parsed_bytes += cursor.position();
                    return result;
                }
            }
        }
    }

    /// Returns a cursor over all the remaining input.
    pub(super) fn rest(&mut self, keyspace: &mut Keyspace) -> Step<Cursor<'_>> {
        if self.missing_bytes > 0 {
            self.fetch(keyspace, self.unparsed_bytes() + self.missing_bytes)?;
        }
        Ok(Cursor::new(&self.buffered[self.parsed_bytes..], self.string_bytes_max))
    }

    fn unparsed_bytes(&self) -> usize {
        self.buffered.len() - self.parsed_bytes
    }

    /// Fetches chunks until `needed_bytes` are buffered, which must be more than now.
    fn fetch(&mut self, keyspace: &mut Keyspace, needed_bytes: usize) -> Step<()> {
        let remaining_bytes = self.unparsed_bytes() + self.missing_bytes;
        let truncated = StopReason::Incomplete(needed_bytes);
        let Some(next_chunk) = self.next_chunk.as_mut().filter(|_| needed_bytes <= remaining_bytes) else {
            return Err(truncated);
        };
        let buffered = self.buffered.to_mut();
        buffered.drain(..std::mem::take(&mut self.parsed_bytes));
        while buffered.len() < needed_bytes {
            if !next_chunk(keyspace, buffered) {
                return Err(truncated);
            }
        }
        buffered.truncate(remaining_bytes);
        self.missing_bytes = remaining_bytes - buffered.len();
        Ok(())
    }
}
