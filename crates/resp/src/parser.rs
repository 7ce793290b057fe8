//! An incremental request parser that accepts input in chunks of any size.

use super::args::{Arg, Args};
use super::discard::Discarder;
use super::inline::split_args;
use super::length::{LINE_BYTES_MAX, SHORT_LENGTH_MAX, parse_short_length, read_length, reject_bulk_header};
use super::protocol_error::{
    BULK_COUNT_TOO_LONG_ERROR, BULK_LENGTH_ERROR, INLINE_TOO_LONG_ERROR, INVALID_CRLF_ERROR,
    MULTIBULK_COUNT_TOO_LONG_ERROR, ProtocolError,
};

/// Redis's default maximum bulk string length (`proto-max-bulk-len`).
const BULK_BYTES_MAX: u64 = 512 << 20;
/// The maximum number of arguments per command, as in Redis.
const ARGS_MAX: i64 = i32::MAX as i64;
/// The limits on argument count and length for an unauthenticated client.
const UNAUTHENTICATED_ARGS_MAX: i64 = 10;
pub(super) const UNAUTHENTICATED_BULK_BYTES_MAX: u64 = 16 << 10;
/// The maximum number of arguments to preallocate based on a client's declared count.
const ARGS_RESERVED_MAX: usize = 64;
/// Bulk strings of at least this size are received into their own allocation, which the keyspace can take
/// over without copying.
const LARGE_BULK_BYTES: u64 = 32 << 10;
/// The minimum growth step for a large bulk string. The allocation doubles as data arrives, so a declared
/// length alone costs no memory.
const LARGE_BULK_FIRST_BYTES: usize = 256 << 10;
/// The maximum growth step for a large bulk string, so that keys are evicted gradually.
const LARGE_BULK_STEP_BYTES: usize = 1 << 20;

/// The limits that apply to a client's requests.
#[derive(Clone, Copy, Debug)]
pub struct RequestLimits {
    /// The maximum length of a bulk string.
    pub bulk_bytes_max: u64,
    /// The client has not authenticated, so only requests small enough for a login are accepted.
    pub unauthenticated: bool,
    /// Large bulk strings are moved out of the input buffer into their own allocations. Otherwise they are copied.
    pub allocates_large_bulks: bool,
    /// If a command's bulk strings total more than this, only its start is retained and the rest is
    /// discarded.
    pub request_bytes_max: u64,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: BULK_BYTES_MAX,
            unauthenticated: false,
            allocates_large_bulks: true,
            request_bytes_max: u64::MAX,
        }
    }
}

/// The result of a call to [`Parser::advance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A command is complete and occupies `consumed` bytes.
    Complete { consumed: usize },
    /// More input is needed. The next call must pass the first `keep` bytes again, followed by the new input.
    Incomplete { keep: usize },
}

/// The maximum argument count and size of a command on the fast path.
const FAST_PATH_ARGS_MAX: usize = 16;
const FAST_PATH_BYTES_MAX: u64 = (FAST_PATH_ARGS_MAX * (SHORT_LENGTH_MAX + size_of::<Arg>())) as u64;
const _: () = assert!((SHORT_LENGTH_MAX as u64) < LARGE_BULK_BYTES);

/// Parses the requests of one connection. The caller owns the buffer; offsets are relative to the command's
/// first byte.
#[derive(Debug, Default)]
pub struct Parser {
    args: Vec<Arg>,
    /// The number of array elements still to parse, or `None` before the array header.
    remaining: Option<u32>,
    /// The length of the bulk string that is being read.
    bulk_bytes: Option<u64>,
    /// The offset of the next byte to read.
    cursor: usize,
    /// The large bulk string that is being received into its own allocation.
    large: Option<Vec<u8>>,
    /// The total size of the completed large bulk strings.
    large_bytes: usize,
    /// The declared size of all bulk strings so far, including the current one.
    declared_bytes: u64,
    /// Set while the rest of an oversized command is being discarded.
    discarder: Option<Box<Discarder>>,
    has_refused_bulk: bool,
}

impl Parser {
    /// Continues parsing the command that starts at `bytes[0]`.
    ///
    /// # Errors
    /// Returns a [`ProtocolError`] with Redis's message. The connection must then be closed.
    #[inline(always)]
    pub fn advance(&mut self, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        if self.remaining.is_none()
            && let Some(consumed) = self.parse_fast_path(bytes, limits)
        {
            return Ok(Progress::Complete { consumed });
        }
        self.advance_incrementally(bytes, limits).inspect_err(|error| {
            self.has_refused_bulk = !limits.unauthenticated && *error == BULK_LENGTH_ERROR
        })
    }

    /// Returns whether the length of an authenticated client's argument was refused. Such a client sends the whole
    /// argument before it reads the error, so closing the connection would show it only a reset.
    pub fn has_refused_bulk(&self) -> bool {
        self.has_refused_bulk
    }

    #[inline(never)]
    fn advance_incrementally(
        &mut self,
        bytes: &[u8],
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        if self.remaining.is_none() {
            self.args.clear();
            match bytes.first() {
                None => return Ok(Progress::Incomplete { keep: 0 }),
                Some(b'*') => {}
                Some(_) => return self.parse_inline(bytes),
            }
            let Some((count, next)) = read_length(bytes, 0, MULTIBULK_COUNT_TOO_LONG_ERROR)? else {
                return Ok(Progress::Incomplete { keep: bytes.len() });
            };
            let count = count
                .filter(|count| *count <= ARGS_MAX)
                .ok_or(ProtocolError::from_static("Protocol error: invalid multibulk length"))?;
            if limits.unauthenticated && count > UNAUTHENTICATED_ARGS_MAX {
                return Err(ProtocolError::from_static("Protocol error: unauthenticated multibulk length"));
            }
            self.cursor = next;
            if count <= 0 {
                self.reset();
                return Ok(Progress::Complete { consumed: next });
            }
            self.remaining = Some(count as u32);
            self.args.reserve((count as usize).min(ARGS_RESERVED_MAX));
        }
        self.parse_bulks(bytes, limits)
    }

    /// Returns the arguments after [`Progress::Complete`]; `bytes` must be the same input. They are empty for
    /// an empty array or line.
    #[inline]
    pub fn args<'a>(&'a self, bytes: &'a [u8]) -> Args<'a> {
        Args { buffer: bytes, args: &self.args }
    }

    /// Returns whether the parser holds no part of a request.
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.remaining.is_none() && self.bulk_bytes.is_none() && self.cursor == 0 && self.args.is_empty()
    }

    /// Resets the parser for the next command.
    #[inline(always)]
    pub fn reset(&mut self) {
        self.args.clear();
        self.remaining = None;
        self.bulk_bytes = None;
        self.cursor = 0;
        self.large = None;
        self.large_bytes = 0;
        self.declared_bytes = 0;
        self.discarder = None;
        if self.args.capacity() > ARGS_RESERVED_MAX {
            self.args = Vec::new();
        }
    }

    /// Returns the large bulk string that is being received and the number of bytes still missing. Grows its
    /// allocation if it is full.
    pub fn pending_large_bulk(&mut self) -> Option<(&mut Vec<u8>, usize)> {
        let total = self.bulk_bytes? as usize;
        let large = self.large.as_mut()?;
        if large.capacity() == large.len() {
            let step = large.len().clamp(LARGE_BULK_FIRST_BYTES, LARGE_BULK_STEP_BYTES);
            large.reserve_exact(step.min(total - large.len()));
        }
        let missing = total - large.len();
        Some((large, missing))
    }

    /// Returns the size that the caller's buffer will have at the end of the current bulk string, if that string is
    /// received in the buffer.
    pub fn buffered_bulk_end(&self) -> Option<u64> {
        Some(self.bulk_bytes.filter(|_| self.large.is_none())?.saturating_add(self.cursor as u64))
    }

    /// Returns whether a large bulk string is being received.
    #[inline]
    pub fn is_receiving_large_bulk(&self) -> bool {
        self.large.is_some()
    }

    /// Returns whether the command exceeded its size limit. Only its first small arguments are then
    /// available, and some others are replaced by empty strings.
    #[inline]
    pub fn is_truncated(&self) -> bool {
        self.discarder.is_some()
    }

    /// Returns the received bytes of the current command that are no longer in the caller's buffer.
    pub fn received_bytes(&self) -> usize {
        self.large_bytes + self.large.as_ref().map_or(0, Vec::len)
    }

    /// Returns the bytes allocated for large arguments.
    #[inline]
    pub fn large_capacity_bytes(&self) -> usize {
        self.large_bytes + self.large.as_ref().map_or(0, Vec::capacity)
    }

    /// Returns the bytes allocated for the argument offsets.
    #[inline]
    pub fn arg_index_bytes(&self) -> usize {
        self.args.capacity() * size_of::<Arg>()
    }

    /// Returns an upper bound on [`Parser::arg_index_bytes`] for a request with `args_len` arguments.
    pub fn arg_index_bytes_max(args_len: usize) -> usize {
        2 * args_len * size_of::<Arg>()
    }

    /// Returns the bytes allocated by the parser itself.
    pub fn memory_bytes(&self) -> usize {
        self.arg_index_bytes()
            + self.large.as_ref().map_or(0, Vec::capacity)
            + self
                .args
                .iter()
                .filter_map(|arg| arg.owned.as_ref())
                .map(|owned| owned.capacity())
                .sum::<usize>()
    }

    /// Fast path for the common case: parses a complete command with a few short arguments, without saving
    /// intermediate state. Returns its length, or `None` if it must be parsed incrementally from the start.
    #[inline(always)]
    fn parse_fast_path(&mut self, bytes: &[u8], limits: &RequestLimits) -> Option<usize> {
        let (count, mut at) = parse_short_length(bytes, 0, b'*')?;
        let limit_bytes = limits.bulk_bytes_max.min(limits.request_bytes_max);
        if count == 0
            || count > FAST_PATH_ARGS_MAX
            || limits.unauthenticated
            || limit_bytes < FAST_PATH_BYTES_MAX
        {
            return None;
        }
        for _ in 0..count {
            let (length, start) = parse_short_length(bytes, at, b'$')?;
            at = start + length + 2;
            if bytes.get(at - 2..at)? != b"\r\n" {
                return None;
            }
            self.args.push(Arg { start: start as u32, length: length as u32, owned: None });
        }
        self.remaining = Some(0);
        Some(at)
    }

    fn parse_bulks(&mut self, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        if self.discarder.is_some() {
            return self.discard(bytes, self.cursor, limits);
        }
        while self.remaining.is_some_and(|remaining| remaining > 0) {
            let length = match self.bulk_bytes {
                Some(length) => length,
                None => match parse_bulk_header(bytes, self.cursor, limits)? {
                    Some((length, next)) => {
                        self.cursor = next;
                        self.declared_bytes += length + size_of::<Arg>() as u64;
                        if self.declared_bytes > limits.request_bytes_max {
                            return self.truncate(bytes, length, limits);
                        }
                        self.bulk_bytes = Some(length);
                        length
                    }
                    None => return Ok(Progress::Incomplete { keep: bytes.len() }),
                },
            };
            let available = bytes.len() - self.cursor;
            if length >= LARGE_BULK_BYTES && limits.allocates_large_bulks {
                if !self.take_large_bulk(bytes, length as usize) {
                    return Ok(Progress::Incomplete { keep: self.cursor });
                }
                if bytes.len() < self.cursor + 2 {
                    return Ok(Progress::Incomplete { keep: bytes.len() });
                }
                let large = self.large.take().unwrap_or_default();
                self.large_bytes += large.len();
                self.args.push(Arg::from(large));
            } else {
                if (available as u64) < length + 2 {
                    return Ok(Progress::Incomplete { keep: bytes.len() });
                }
                self.args.push(if length >= LARGE_BULK_BYTES {
                    // A transaction's queue and the keyspace share this copy instead of making their own.
                    Arg::from(bytes[self.cursor..][..length as usize].to_vec())
                } else {
                    // The query buffer's limit of 1 GiB keeps offsets below 2^32.
                    Arg { start: self.cursor as u32, length: length as u32, owned: None }
                });
                self.cursor += length as usize;
            }
            if bytes[self.cursor..self.cursor + 2] != *b"\r\n" {
                return Err(INVALID_CRLF_ERROR);
            }
            self.cursor += 2;
            self.bulk_bytes = None;
            self.remaining = self.remaining.map(|remaining| remaining - 1);
        }
        Ok(Progress::Complete { consumed: self.cursor })
    }

    /// Truncates an oversized command and starts discarding the rest. Its next bulk string has `length` bytes
    /// and starts at the cursor.
    #[cold]
    fn truncate(
        &mut self,
        bytes: &[u8],
        length: u64,
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        let remaining = self.remaining.unwrap_or(0);
        let count = self.args.len().saturating_add(remaining as usize).min(ARGS_RESERVED_MAX);
        self.args.truncate(count);
        let from = self.cursor;
        self.cursor = 0;
        for arg in &mut self.args {
            if arg.owned.take().is_none() {
                self.cursor = (arg.start + arg.length) as usize;
            }
        }
        self.args.resize(count, Arg::default());
        self.args.shrink_to(ARGS_RESERVED_MAX);
        self.large_bytes = 0;
        self.discarder = Some(Box::new(Discarder::new(length, remaining)));
        self.discard(bytes, from, limits)
    }

    /// Discards the command's input from offset `from`. The bytes before the cursor are retained.
    #[cold]
    fn discard(
        &mut self,
        bytes: &[u8],
        from: usize,
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        let Some(discarder) = &mut self.discarder else { return Ok(Progress::Complete { consumed: from }) };
        let end = discarder.skip_command(&bytes[from..], |line| parse_bulk_header(line, 0, limits))?;
        Ok(match end {
            Some(end) => Progress::Complete { consumed: from + end },
            None => Progress::Incomplete { keep: self.cursor },
        })
    }

    /// Moves the received part of a large bulk string out of the buffer. Returns true once the string is
    /// complete.
    fn take_large_bulk(&mut self, bytes: &[u8], length: usize) -> bool {
        // For a very large string, allocate only for the data that has arrived.
        let available = bytes.len() - self.cursor;
        let first_bytes = if length > LARGE_BULK_FIRST_BYTES { length.min(available) } else { length };
        let large = self.large.get_or_insert_with(|| Vec::with_capacity(first_bytes));
        let taken = (length - large.len()).min(available);
        large.extend_from_slice(&bytes[self.cursor..][..taken]);
        if large.len() < length {
            return false;
        }
        // Skip only the bytes taken from the buffer. Bytes received directly into the allocation were never
        // in the buffer.
        self.cursor += taken;
        true
    }

    fn parse_inline(&mut self, bytes: &[u8]) -> Result<Progress, ProtocolError> {
        // As in Redis, the search stops at a NUL, so a line that contains a NUL is never complete.
        let Some(end) = memchr::memchr2(b'\n', 0, bytes).filter(|end| bytes[*end] == b'\n') else {
            if bytes.len() > LINE_BYTES_MAX {
                return Err(INLINE_TOO_LONG_ERROR);
            }
            return Ok(Progress::Incomplete { keep: bytes.len() });
        };
        // Apply the limit even if the entire line arrived in one read.
        if end > LINE_BYTES_MAX {
            return Err(INLINE_TOO_LONG_ERROR);
        }
        let line = bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]);
        let args = split_args(line)
            .ok_or(ProtocolError::from_static("Protocol error: unbalanced quotes in request"))?;
        self.args.extend(args.into_iter().map(Arg::from));
        Ok(Progress::Complete { consumed: end + 1 })
    }
}

mod frames;
mod lines;
mod reassembly;

/// Parses `$<length>\r\n` at offset `at`. Returns the length and the offset after the header.
#[inline]
fn parse_bulk_header(
    bytes: &[u8],
    at: usize,
    limits: &RequestLimits,
) -> Result<Option<(u64, usize)>, ProtocolError> {
    match bytes.get(at) {
        None => return Ok(None),
        Some(b'$') => {}
        Some(_) => return reject_bulk_header(&bytes[at..]),
    }
    let Some((length, next)) = read_length(bytes, at, BULK_COUNT_TOO_LONG_ERROR)? else {
        return Ok(None);
    };
    let length = length
        .and_then(|length| u64::try_from(length).ok())
        .filter(|length| *length <= limits.bulk_bytes_max)
        .ok_or(BULK_LENGTH_ERROR)?;
    if limits.unauthenticated && length > UNAUTHENTICATED_BULK_BYTES_MAX {
        return Err(ProtocolError::from_static("Protocol error: unauthenticated bulk length"));
    }
    Ok(Some((length, next)))
}

#[cfg(test)]
mod tests;
