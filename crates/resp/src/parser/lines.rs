//! Parser support for memcached's text protocol: a command line and an optional data block.

use super::{Arg, Discarder, LARGE_BULK_BYTES, Parser, Progress, RequestLimits};

impl Parser {
    /// Returns the request's command line, or `None` if it is incomplete. Call this only before reading of
    /// the data block starts.
    #[inline]
    pub(crate) fn take_line<'b>(&mut self, bytes: &'b [u8]) -> Option<&'b [u8]> {
        let Some(length) = memchr::memchr(b'\n', &bytes[self.cursor..]) else {
            // Do not scan these bytes again.
            self.cursor = bytes.len();
            return None;
        };
        let line = &bytes[..self.cursor + length];
        self.cursor = line.len() + 1;
        Some(line.strip_suffix(b"\r").unwrap_or(line))
    }

    /// Adds the given range of the input as an argument.
    #[inline]
    pub fn push_token(&mut self, start: usize, length: usize) {
        self.args.push(Arg { start: start as u32, length: length as u32, owned: None });
    }

    /// Returns argument `index` as a slice of `bytes`, the input that it was parsed from.
    #[inline]
    pub fn token<'b>(&self, bytes: &'b [u8], index: usize) -> &'b [u8] {
        self.args.get(index).map_or(&[], |arg| &bytes[arg.start as usize..][..arg.length as usize])
    }

    /// Returns the number of arguments so far.
    #[inline]
    pub(crate) fn token_count(&self) -> usize {
        self.args.len()
    }

    /// Returns the length of the command line, including its terminator.
    #[inline]
    pub fn line_bytes(&self) -> usize {
        self.cursor
    }

    /// Returns whether the data block is being read.
    #[inline]
    pub(crate) fn is_in_block(&self) -> bool {
        self.bulk_bytes.is_some()
    }

    /// Prepares to read a data block of `length` bytes. A block that exceeds the limits is discarded.
    pub(crate) fn expect_block(&mut self, length: u64, limits: &RequestLimits) {
        self.bulk_bytes = Some(length);
        if length >= LARGE_BULK_BYTES && length > limits.bulk_bytes_max.min(limits.request_bytes_max) {
            self.discarder = Some(Box::new(Discarder::new(length, 1)));
        }
    }

    /// Continues reading the data block, which becomes the third argument (or the last, if there are fewer).
    /// If no CRLF follows the block, the arguments are replaced by the error `terminator_error` and the
    /// line's last token.
    pub(crate) fn advance_block(&mut self, bytes: &[u8], terminator_error: &[u8]) -> Progress {
        let length = self.bulk_bytes.unwrap_or_default();
        let block = if let Some(surplus) = &mut self.discarder {
            let Some((end, is_terminated)) = surplus.skip_block(&bytes[self.cursor..]) else {
                return Progress::Incomplete { keep: self.cursor };
            };
            return self.end_block(bytes, self.cursor + end, is_terminated, Arg::default(), terminator_error);
        } else if length >= LARGE_BULK_BYTES {
            if !self.take_large_bulk(bytes, length as usize) {
                return Progress::Incomplete { keep: self.cursor };
            }
            if bytes.len() < self.cursor + 2 {
                return Progress::Incomplete { keep: bytes.len() };
            }
            let large = self.large.take().unwrap_or_default();
            self.large_bytes += large.len();
            Arg::from(large)
        } else {
            if ((bytes.len() - self.cursor) as u64) < length + 2 {
                return Progress::Incomplete { keep: bytes.len() };
            }
            let start = self.cursor as u32;
            self.cursor += length as usize;
            Arg { start, length: length as u32, owned: None }
        };
        let is_terminated = bytes[self.cursor..self.cursor + 2] == *b"\r\n";
        self.end_block(bytes, self.cursor + 2, is_terminated, block, terminator_error)
    }

    /// Completes the request once its data block and terminator have arrived.
    #[inline]
    fn end_block(
        &mut self,
        bytes: &[u8],
        end: usize,
        is_terminated: bool,
        block: Arg,
        terminator_error: &[u8],
    ) -> Progress {
        self.cursor = end;
        self.bulk_bytes = None;
        if is_terminated {
            self.args.insert(self.args.len().min(2), block);
        } else {
            self.replace_with_error(bytes, terminator_error);
        }
        Progress::Complete { consumed: self.cursor }
    }

    /// Replaces the arguments with the error `reason` and the last token, which may be `noreply`. The token
    /// is dropped for `ms`, which has no such option.
    #[cold]
    pub(crate) fn replace_with_error(&mut self, bytes: &[u8], reason: &[u8]) {
        let is_meta = self.token(bytes, 0) == b"ms";
        let last = self.args.pop().filter(|_| !is_meta).unwrap_or_default();
        self.args.clear();
        self.args.extend([Arg::from(reason.to_vec()), last]);
    }
}
