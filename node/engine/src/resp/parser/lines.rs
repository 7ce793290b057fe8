//! Requests that are lines, some of them with a block of data behind: memcached's.

use super::{Arg, LARGE_BULK_BYTES, Parser, Progress, RequestLimits, Surplus};

impl Parser {
    /// The line that a request begins with, if its data is not being read already; `None` while it is not whole.
    #[inline]
    pub(in crate::resp) fn take_line<'b>(&mut self, bytes: &'b [u8]) -> Option<&'b [u8]> {
        let Some(length) = memchr::memchr(b'\n', &bytes[self.cursor..]) else {
            // What was looked at is not looked at again.
            self.cursor = bytes.len();
            return None;
        };
        let line = &bytes[..self.cursor + length];
        self.cursor = line.len() + 1;
        Some(line.strip_suffix(b"\r").unwrap_or(line))
    }

    /// Add a word of the line.
    #[inline]
    pub(in crate::resp) fn push_word(&mut self, start: usize, length: usize) {
        self.args.push(Arg { start: start as u32, length: length as u32, owned: None });
    }

    /// The words of the line, to be looked at in the bytes that it came in.
    #[inline]
    pub(in crate::resp) fn word<'b>(&self, bytes: &'b [u8], index: usize) -> &'b [u8] {
        self.args.get(index).map_or(&[], |arg| &bytes[arg.start as usize..][..arg.length as usize])
    }

    /// Number of arguments so far.
    #[inline]
    pub(in crate::resp) fn words_len(&self) -> usize {
        self.args.len()
    }

    /// Where the line ends.
    #[inline]
    pub(in crate::resp) fn line_bytes(&self) -> usize {
        self.cursor
    }

    /// Whether the block behind a line is being read.
    #[inline]
    pub(in crate::resp) fn is_in_block(&self) -> bool {
        self.bulk_bytes.is_some()
    }

    /// Have a block of this length follow; one that is longer than it may be is read and not kept.
    pub(in crate::resp) fn expect_block(&mut self, length: u64, limits: &RequestLimits) {
        self.bulk_bytes = Some(length);
        if length >= LARGE_BULK_BYTES && length > limits.bulk_bytes_max.min(limits.kept_bytes_max) {
            self.surplus = Some(Box::new(Surplus::new(length, 1)));
        }
    }

    /// Go on with the block, which becomes the third argument, or the last one if there are fewer. Without a line end behind it,
    /// the arguments are `unended` alone, and the last word of the line.
    pub(in crate::resp) fn advance_block(&mut self, bytes: &[u8], unended: &[u8]) -> Progress {
        let length = self.bulk_bytes.unwrap_or_default();
        let block = if let Some(surplus) = &mut self.surplus {
            let Some((behind, is_ended)) = surplus.pass_block(&bytes[self.cursor..]) else {
                return Progress::Incomplete { keep: self.cursor };
            };
            return self.end_block(bytes, self.cursor + behind, is_ended, Arg::default(), unended);
        } else if length >= LARGE_BULK_BYTES {
            if !self.take_large(bytes, length as usize) {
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
        let is_ended = bytes[self.cursor..self.cursor + 2] == *b"\r\n";
        self.end_block(bytes, self.cursor + 2, is_ended, block, unended)
    }

    /// Complete the request, whose block and line end have come.
    #[inline]
    fn end_block(
        &mut self,
        bytes: &[u8],
        end: usize,
        is_ended: bool,
        block: Arg,
        unended: &[u8],
    ) -> Progress {
        self.cursor = end;
        self.bulk_bytes = None;
        if is_ended {
            self.args.insert(self.args.len().min(2), block);
        } else {
            self.refuse(bytes, unended);
        }
        Progress::Complete { consumed: self.cursor }
    }

    /// Leave nothing of a request but its last word, behind one that says what is wrong. The last word may be `noreply`,
    /// which is not an option of `ms`.
    #[cold]
    pub(in crate::resp) fn refuse(&mut self, bytes: &[u8], reason: &[u8]) {
        let is_meta = self.word(bytes, 0) == b"ms";
        let last = self.args.pop().filter(|_| !is_meta).unwrap_or_default();
        self.args.clear();
        self.args.extend([Arg::from(reason.to_vec()), last]);
    }
}
