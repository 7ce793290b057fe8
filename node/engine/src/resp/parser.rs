//! Requests as they come off the wire, in pieces of any size.

use super::args::{Arg, Args};
use super::inline::split_words;
use super::length::{LINE_BYTES_MAX, SHORT_LENGTH_MAX, no_bulk_header, read_length, short_length};
use super::protocol_error::{
    BULK_COUNT_TOO_LONG, INLINE_TOO_LONG, INVALID_CRLF, MULTIBULK_COUNT_TOO_LONG, ProtocolError,
};
use super::surplus::Surplus;

/// The longest bulk string Redis allows by default (`proto-max-bulk-len`).
const BULK_BYTES_MAX: u64 = 512 << 20;
/// The most arguments of a command: Redis's limit.
const ARGS_MAX: i64 = i32::MAX as i64;
/// Arguments and their length as long as the client has not said the password.
const UNAUTHENTICATED_ARGS_MAX: i64 = 10;
pub(super) const UNAUTHENTICATED_BULK_BYTES_MAX: u64 = 16 << 10;
/// Room for arguments that is reserved on a client's word alone.
const ARGS_RESERVED_MAX: usize = 64;
/// From this size on a bulk string is received into an allocation of its own, which the keyspace can then take over.
const LARGE_BULK_BYTES: u64 = 32 << 10;
/// A longer bulk string's allocation grows by this much at least, and doubles as bytes arrive, so that a length that is
/// only claimed costs nothing.
const LARGE_BULK_FIRST_BYTES: usize = 256 << 10;
/// It grows by no more at once, so that others are evicted bit by bit.
const LARGE_BULK_STEP_BYTES: usize = 1 << 20;

/// What a client may ask to be received.
#[derive(Clone, Copy, Debug)]
pub struct RequestLimits {
    /// Length of a bulk string.
    pub bulk_bytes_max: u64,
    /// The client has not said the password: only what it takes to say it is received.
    pub unauthenticated: bool,
    /// Long bulk strings get allocations of their own and leave the buffer.
    pub received_into_place: bool,
    /// Of a command whose bulk strings are longer together, nothing but its beginning is kept: the rest is passed over.
    pub kept_bytes_max: u64,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            bulk_bytes_max: BULK_BYTES_MAX,
            unauthenticated: false,
            received_into_place: true,
            kept_bytes_max: u64::MAX,
        }
    }
}

/// How far a call of [`Parser::advance`] came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A command is complete; it took this many bytes.
    Complete { consumed: usize },
    /// More bytes are needed; of those given, the first `keep` must be given again, before the new ones.
    Incomplete { keep: usize },
}

/// The most arguments of a command that is read in one go, and what it may take at most.
const SHORT_ARGS_MAX: usize = 16;
const SHORT_BYTES_MAX: u64 = (SHORT_ARGS_MAX * (SHORT_LENGTH_MAX + size_of::<Arg>())) as u64;
const _: () = assert!((SHORT_LENGTH_MAX as u64) < LARGE_BULK_BYTES);

/// Reads one connection's requests. The bytes stay with the caller: offsets are relative to the command's first byte.
#[derive(Debug, Default)]
pub struct Parser {
    args: Vec<Arg>,
    /// Arguments of the array still to come; `None` before its header.
    remaining: Option<u32>,
    /// Length of the bulk string that is being read.
    bulk_bytes: Option<u64>,
    /// Next byte to read.
    cursor: usize,
    /// A bulk string that is received into place.
    large: Option<Vec<u8>>,
    /// Bytes of those that are complete.
    large_bytes: usize,
    /// What all bulk strings up to the present one take.
    announced_bytes: u64,
    /// The command is too long to be kept.
    surplus: Option<Box<Surplus>>,
}

impl Parser {
    /// Go on with the command that starts at `bytes[0]`.
    ///
    /// # Errors
    /// [`ProtocolError`] with Redis's words; the connection is of no use after it.
    #[inline]
    pub fn advance(&mut self, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        if self.remaining.is_none() {
            if let Some(consumed) = self.take_short(bytes, limits) {
                return Ok(Progress::Complete { consumed });
            }
            self.args.clear();
            match bytes.first() {
                None => return Ok(Progress::Incomplete { keep: 0 }),
                Some(b'*') => {}
                Some(_) => return self.inline(bytes),
            }
            let Some((count, next)) = read_length(bytes, 0, MULTIBULK_COUNT_TOO_LONG)? else {
                return Ok(Progress::Incomplete { keep: bytes.len() });
            };
            let count = count
                .filter(|count| *count <= ARGS_MAX)
                .ok_or(ProtocolError::text("Protocol error: invalid multibulk length"))?;
            if limits.unauthenticated && count > UNAUTHENTICATED_ARGS_MAX {
                return Err(ProtocolError::text("Protocol error: unauthenticated multibulk length"));
            }
            self.cursor = next;
            if count <= 0 {
                self.reset();
                return Ok(Progress::Complete { consumed: next });
            }
            self.remaining = Some(count as u32);
            self.args.reserve((count as usize).min(ARGS_RESERVED_MAX));
        }
        self.bulks(bytes, limits)
    }

    /// The command that [`Progress::Complete`] announced; `bytes` as given there. Empty for an empty array or line.
    #[inline]
    pub fn args<'a>(&'a self, bytes: &'a [u8]) -> Args<'a> {
        Args { buffer: bytes, args: &self.args }
    }

    /// Make ready for the next command.
    #[inline(always)]
    pub fn reset(&mut self) {
        self.args.clear();
        self.remaining = None;
        self.bulk_bytes = None;
        self.cursor = 0;
        self.large = None;
        self.large_bytes = 0;
        self.announced_bytes = 0;
        self.surplus = None;
        if self.args.capacity() > ARGS_RESERVED_MAX {
            self.args = Vec::new();
        }
    }

    /// A bulk string that is being received into place, and the number of bytes it still lacks.
    pub fn large_in_progress(&mut self) -> Option<(&mut Vec<u8>, usize)> {
        let total = self.bulk_bytes? as usize;
        let large = self.large.as_mut()?;
        if large.capacity() == large.len() {
            let step = large.len().clamp(LARGE_BULK_FIRST_BYTES, LARGE_BULK_STEP_BYTES);
            large.reserve_exact(step.min(total - large.len()));
        }
        let missing = total - large.len();
        Some((large, missing))
    }

    /// Whether a bulk string is being received into place.
    #[inline]
    pub fn is_receiving(&self) -> bool {
        self.large.is_some()
    }

    /// Whether the command that was announced is longer than it may be: only its first small arguments are there then, and
    /// empty ones in the place of some others.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.surplus.is_some()
    }

    /// Bytes received of the current command that are no longer in the caller's buffer.
    pub fn received_bytes(&self) -> usize {
        self.large_bytes + self.large.as_ref().map_or(0, Vec::len)
    }

    /// Bytes allocated for the arguments that are received into place.
    #[inline]
    pub fn large_capacity_bytes(&self) -> usize {
        self.large_bytes + self.large.as_ref().map_or(0, Vec::capacity)
    }

    /// Bytes allocated for the positions of the arguments.
    #[inline]
    pub fn index_bytes(&self) -> usize {
        self.args.capacity() * size_of::<Arg>()
    }

    /// An upper bound of [`Parser::index_bytes`] for a request with `args_len` arguments.
    pub fn index_bytes_max(args_len: usize) -> usize {
        2 * args_len * size_of::<Arg>()
    }

    /// Bytes held by the parser itself.
    pub fn memory_bytes(&self) -> usize {
        self.index_bytes()
            + self.large.as_ref().map_or(0, Vec::capacity)
            + self
                .args
                .iter()
                .filter_map(|arg| arg.owned.as_ref())
                .map(|owned| owned.capacity())
                .sum::<usize>()
    }

    /// Take a command that is there as a whole, with a few short arguments, as nearly all are: nothing has to be noted on
    /// the way. Returns its length; `None`: it has to be read step by step, from its beginning.
    #[inline(always)]
    fn take_short(&mut self, bytes: &[u8], limits: &RequestLimits) -> Option<usize> {
        let (count, mut at) = short_length(bytes, 0, b'*')?;
        let limit_bytes = limits.bulk_bytes_max.min(limits.kept_bytes_max);
        if count == 0 || count > SHORT_ARGS_MAX || limits.unauthenticated || limit_bytes < SHORT_BYTES_MAX {
            return None;
        }
        for _ in 0..count {
            let (length, start) = short_length(bytes, at, b'$')?;
            at = start + length + 2;
            if bytes.get(at - 2..at)? != b"\r\n" {
                return None;
            }
            self.args.push(Arg { start: start as u32, length: length as u32, owned: None });
        }
        self.remaining = Some(0);
        Some(at)
    }

    fn bulks(&mut self, bytes: &[u8], limits: &RequestLimits) -> Result<Progress, ProtocolError> {
        if self.surplus.is_some() {
            return self.pass_over(bytes, self.cursor, limits);
        }
        while self.remaining.is_some_and(|remaining| remaining > 0) {
            let length = match self.bulk_bytes {
                Some(length) => length,
                None => match bulk_header(bytes, self.cursor, limits)? {
                    Some((length, next)) => {
                        self.cursor = next;
                        self.announced_bytes += length + size_of::<Arg>() as u64;
                        if self.announced_bytes > limits.kept_bytes_max {
                            return self.cut(bytes, length, limits);
                        }
                        self.bulk_bytes = Some(length);
                        length
                    }
                    None => return Ok(Progress::Incomplete { keep: bytes.len() }),
                },
            };
            let available = bytes.len() - self.cursor;
            if length >= LARGE_BULK_BYTES && limits.received_into_place {
                if !self.take_large(bytes, length as usize) {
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
                // The query buffer's limit of 1 GiB keeps offsets below 2^32.
                self.args.push(Arg { start: self.cursor as u32, length: length as u32, owned: None });
                self.cursor += length as usize;
            }
            if bytes[self.cursor..self.cursor + 2] != *b"\r\n" {
                return Err(INVALID_CRLF);
            }
            self.cursor += 2;
            self.bulk_bytes = None;
            self.remaining = self.remaining.map(|remaining| remaining - 1);
        }
        Ok(Progress::Complete { consumed: self.cursor })
    }

    /// Keep no more of the command, whose next bulk string, of `length` bytes, begins at the cursor.
    #[cold]
    fn cut(&mut self, bytes: &[u8], length: u64, limits: &RequestLimits) -> Result<Progress, ProtocolError> {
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
        self.surplus = Some(Box::new(Surplus::new(length, remaining)));
        self.pass_over(bytes, from, limits)
    }

    /// Pass over what comes from `from` on; what lies before the cursor is kept.
    #[cold]
    fn pass_over(
        &mut self,
        bytes: &[u8],
        from: usize,
        limits: &RequestLimits,
    ) -> Result<Progress, ProtocolError> {
        let Some(surplus) = &mut self.surplus else { return Ok(Progress::Complete { consumed: from }) };
        let end = surplus.pass(&bytes[from..], |line| bulk_header(line, 0, limits))?;
        Ok(match end {
            Some(end) => Progress::Complete { consumed: from + end },
            None => Progress::Incomplete { keep: self.cursor },
        })
    }

    /// Move what has arrived of a large bulk string out of the buffer; true when it is whole.
    fn take_large(&mut self, bytes: &[u8], length: usize) -> bool {
        // What follows gets its room when it comes.
        let available = bytes.len() - self.cursor;
        let first_bytes = if length > LARGE_BULK_FIRST_BYTES { length.min(available) } else { length };
        let large = self.large.get_or_insert_with(|| Vec::with_capacity(first_bytes));
        let taken = (length - large.len()).min(available);
        large.extend_from_slice(&bytes[self.cursor..][..taken]);
        if large.len() < length {
            return false;
        }
        // Bytes that were in the buffer are passed over there; those received into place never were in it.
        self.cursor += taken;
        true
    }

    fn inline(&mut self, bytes: &[u8]) -> Result<Progress, ProtocolError> {
        // As for Redis, the text ends at a NUL: a line with one in it is never whole.
        let Some(end) = memchr::memchr2(b'\n', 0, bytes).filter(|end| bytes[*end] == b'\n') else {
            if bytes.len() > LINE_BYTES_MAX {
                return Err(INLINE_TOO_LONG);
            }
            return Ok(Progress::Incomplete { keep: bytes.len() });
        };
        // Too long is too long, also when the whole line came in one piece.
        if end > LINE_BYTES_MAX {
            return Err(INLINE_TOO_LONG);
        }
        let line = bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]);
        let words =
            split_words(line).ok_or(ProtocolError::text("Protocol error: unbalanced quotes in request"))?;
        self.args.extend(words.into_iter().map(Arg::from));
        Ok(Progress::Complete { consumed: end + 1 })
    }
}

mod frames;
mod lines;

/// Read `$<length>\r\n` at a place: the length, and the place behind it.
#[inline]
fn bulk_header(
    bytes: &[u8],
    at: usize,
    limits: &RequestLimits,
) -> Result<Option<(u64, usize)>, ProtocolError> {
    match bytes.get(at) {
        None => return Ok(None),
        Some(b'$') => {}
        Some(_) => return no_bulk_header(&bytes[at..]),
    }
    let Some((length, next)) = read_length(bytes, at, BULK_COUNT_TOO_LONG)? else {
        return Ok(None);
    };
    let length = length
        .and_then(|length| u64::try_from(length).ok())
        .filter(|length| *length <= limits.bulk_bytes_max)
        .ok_or(ProtocolError::text("Protocol error: invalid bulk length"))?;
    if limits.unauthenticated && length > UNAUTHENTICATED_BULK_BYTES_MAX {
        return Err(ProtocolError::text("Protocol error: unauthenticated bulk length"));
    }
    Ok(Some((length, next)))
}

#[cfg(test)]
mod tests;
