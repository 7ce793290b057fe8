//! Writes the LZ4 block format: sequences of a token, literals and a match, and then the last literals.

/// The rules of the format: the shortest match, the least number of literals at the end of a value, and the least
/// distance from the start of a match to that end.
const MATCH_BYTES_MIN: usize = 4;
pub(crate) const LAST_LITERAL_BYTES: usize = 5;
pub(crate) const LAST_MATCH_DISTANCE: usize = 12;
/// The size of a token and an offset.
pub(crate) const SEQUENCE_BYTES: usize = 3;
/// The largest length that fits into half of a token.
const TOKEN_LENGTH_MAX: usize = 15;

/// The bytes `start..end` of a value also occur `offset` bytes earlier.
#[derive(Clone, Copy)]
pub(crate) struct Match {
    pub start: usize,
    pub end: usize,
    pub offset: u16,
}

/// A block that is being written. Its methods return `None` if the target is full.
pub(crate) struct BlockWriter<'a> {
    value: &'a [u8],
    covered_bytes: usize,
    target: &'a mut [u8],
    len: usize,
}

impl<'a> BlockWriter<'a> {
    pub(crate) fn new(value: &'a [u8], target: &'a mut [u8]) -> Self {
        Self { value, covered_bytes: 0, target, len: 0 }
    }

    /// Returns the length of the part of the value that has been written.
    pub(crate) fn covered_bytes(&self) -> usize {
        self.covered_bytes
    }

    /// Writes matches that are in order and do not overlap, each with the literals before it.
    pub(crate) fn write_matches(&mut self, matches: &[Match]) -> Option<()> {
        for &Match { start, end, offset } in matches {
            let extra_bytes = end - start - MATCH_BYTES_MIN;
            self.write_token_and_literals(start, extra_bytes)?;
            self.write(&offset.to_le_bytes())?;
            self.write_length_remainder(extra_bytes)?;
            self.covered_bytes = end;
        }
        Some(())
    }

    /// Writes the rest of the value as literals, and returns the length of the block.
    pub(crate) fn finish(mut self) -> Option<usize> {
        self.write_token_and_literals(self.value.len(), 0)?;
        Some(self.len)
    }

    #[inline(always)]
    fn write_token_and_literals(&mut self, end: usize, match_extra_bytes: usize) -> Option<()> {
        let (rest, count) = (&self.value[self.covered_bytes..], end - self.covered_bytes);
        self.write(&[(count.min(TOKEN_LENGTH_MAX) << 4 | match_extra_bytes.min(TOKEN_LENGTH_MAX)) as u8])?;
        // A copy of a fixed size is faster than one of the exact size.
        if count < TOKEN_LENGTH_MAX
            && let Some(target) = self.target[self.len..].first_chunk_mut::<16>()
            && let Some(source) = rest.first_chunk()
        {
            *target = *source;
            self.len += count;
            return Some(());
        }
        self.write_length_remainder(count)?;
        self.write(&rest[..count])
    }

    /// Writes the part of a length that its token cannot hold.
    #[inline(always)]
    fn write_length_remainder(&mut self, length: usize) -> Option<()> {
        let Some(remainder) = length.checked_sub(TOKEN_LENGTH_MAX) else { return Some(()) };
        (0..remainder / 255).try_for_each(|_| self.write(&[u8::MAX]))?;
        self.write(&[(remainder % 255) as u8])
    }

    #[inline(always)]
    fn write(&mut self, bytes: &[u8]) -> Option<()> {
        self.target.get_mut(self.len..self.len + bytes.len())?.copy_from_slice(bytes);
        self.len += bytes.len();
        Some(())
    }
}
