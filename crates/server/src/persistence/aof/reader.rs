//! An incremental parser for the commands in an AOF file.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::Path;

use pycluster_resp::{Args, Parser, Progress, RequestLimits};

use super::annotations::{Annotation, parse_compression, parse_timestamp, scan_annotation};
use super::checksum::{Checksum, Segment};
use super::later_commands::has_later_commands;
use super::position::PositionTracker;
use super::zero_tail::ends_in_zeros;

/// Bulk strings are not limited here, because the server that wrote the file enforced its own limit.
const LIMITS: RequestLimits = RequestLimits {
    bulk_bytes_max: i64::MAX as u64,
    unauthenticated: false,
    allocates_large_bulks: true,
    request_bytes_max: u64::MAX,
};
/// The partial-command buffer is freed after use if its capacity exceeds this size.
const PENDING_CAPACITY_MAX: usize = 4 << 20;

/// A malformed command, or a command that cannot be executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayError {
    /// The file offset at which the command begins, or the segment whose checksum does not match.
    pub offset: u64,
    pub reason: String,
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at offset {}", self.reason, self.offset)
    }
}

impl std::error::Error for ReplayError {}

/// The callback for each command. It receives the file offset and the arguments, and returns a reason if it
/// rejects the command.
pub(super) type Handler<'a> = dyn FnMut(u64, Args<'_>) -> Result<(), String> + 'a;

/// Parses commands from a file that is fed in arbitrary chunks.
#[derive(Debug, Default)]
pub struct CommandReader {
    parser: Parser,
    /// Buffered bytes of an incomplete command.
    pending: Vec<u8>,
    /// The number of bytes of the current command that the parser has already consumed from `pending`.
    consumed_bytes: u64,
    /// The file offset of the next command.
    offset: u64,
    /// The file offset of the next chunk.
    fed_offset: u64,
    /// The checksum of the current segment up to `summed_offset`.
    segment: Segment,
    summed_offset: u64,
    position: PositionTracker,
    /// The first and last timestamp annotations so far, in Unix seconds.
    time_range: Option<(i64, i64)>,
    /// The value of `value-compression` in the latest annotation that records it.
    compression: Option<bool>,
}

impl CommandReader {
    /// Creates a reader that starts at file offset `offset`.
    pub fn new(offset: u64) -> Self {
        Self { offset, fed_offset: offset, summed_offset: offset, ..Self::default() }
    }

    /// Returns the file offset just after the last complete command or annotation.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the tracker of the replication position.
    pub fn position_tracker(&self) -> &PositionTracker {
        &self.position
    }

    /// Returns the first and last timestamp annotations so far, if there were any.
    pub fn time_range(&self) -> Option<(i64, i64)> {
        self.time_range
    }

    /// Returns the latest value of `value-compression` so far, if an annotation has recorded one.
    pub fn compression(&self) -> Option<bool> {
        self.compression
    }

    /// Returns true if a command has been received only in part.
    pub fn has_partial_command(&self) -> bool {
        self.consumed_bytes > 0 || !self.pending.is_empty()
    }

    /// After a parse error, returns true if the rest of the file looks like a torn write rather than
    /// corruption.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn is_torn_write(&self, path: &Path) -> io::Result<bool> {
        Ok(self.ends_in_zeros(path)? && !has_later_commands(path, self.offset)?)
    }

    pub(super) fn ends_in_zeros(&self, path: &Path) -> io::Result<bool> {
        ends_in_zeros(path, self.offset, &LIMITS)
    }

    /// At the end of the file, checks that an incomplete command is the last one. A damaged length makes an earlier
    /// command look incomplete too.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub fn check_last_command(&self, path: &Path) -> io::Result<Result<(), ReplayError>> {
        let reason = "a length reaches beyond the end of the file, although complete commands follow";
        Ok(if has_later_commands(path, self.offset)? { Err(self.error(reason.to_owned())) } else { Ok(()) })
    }

    /// Consumes the next chunk and calls `handle` for each command that is now complete.
    ///
    /// # Errors
    /// Returns [`ReplayError`] at the first malformed or rejected command, or wrong checksum. All earlier
    /// commands have been handled.
    pub fn feed(&mut self, bytes: &[u8], handle: &mut Handler<'_>) -> Result<(), ReplayError> {
        self.feed_while(bytes, |offset, args| handle(offset, args).map(|()| true)).map(drop)
    }

    /// Like [`feed`](Self::feed), but stops after a command for which `handle` returns false. Returns the number of
    /// bytes consumed.
    ///
    /// # Errors
    /// See [`feed`](Self::feed).
    pub fn feed_while(
        &mut self,
        mut bytes: &[u8],
        mut handle: impl FnMut(u64, Args<'_>) -> Result<bool, String>,
    ) -> Result<usize, ReplayError> {
        let (mut pending, mut continues) = (std::mem::take(&mut self.pending), true);
        let handle = |offset, args: Args<'_>| handle(offset, args).inspect(|result| continues = *result);
        if pending.is_empty() {
            let unconsumed = self.process_complete_commands(bytes, bytes, handle)?;
            pending.extend_from_slice(&bytes[unconsumed]);
        } else {
            pending.extend_from_slice(bytes);
            let unconsumed = self.process_complete_commands(&pending, bytes, handle)?;
            pending.truncate(unconsumed.end);
            pending.drain(..unconsumed.start);
            if pending.is_empty() && pending.capacity() > PENDING_CAPACITY_MAX {
                pending = Vec::new();
            }
        }
        if !continues {
            bytes = &bytes[..(self.offset - self.fed_offset) as usize];
        }
        let end = self.fed_offset + bytes.len() as u64;
        // An incomplete annotation may turn out to be a checksum, which is not part of a segment.
        if pending.first() != Some(&b'#') {
            self.sum_until(end, bytes);
        }
        (self.pending, self.fed_offset) = (pending, end);
        Ok(bytes.len())
    }

    /// Extends the segment to file offset `end` with bytes of the latest `chunk`.
    fn sum_until(&mut self, end: u64, chunk: &[u8]) {
        if end > self.summed_offset {
            let index = |offset: u64| (offset - self.fed_offset) as usize;
            self.segment.add(&chunk[index(self.summed_offset)..index(end)]);
            self.summed_offset = end;
        }
    }

    /// Consumes the complete annotation at the current offset.
    fn handle_annotation(&mut self, line: &[u8]) -> Result<(), ReplayError> {
        match Checksum::parse(line) {
            Some(stored) if stored.contradicts(self.segment.finish()) => {
                let reason = format!("wrong checksum for the {} bytes", stored.length);
                return Err(ReplayError { offset: self.offset - stored.length, reason });
            }
            Some(_) => {}
            None => self.segment.add(line),
        }
        self.position.on_annotation(line, self.offset);
        if let Some(unix_s) = parse_timestamp(line) {
            self.time_range = Some((self.time_range.map_or(unix_s, |(first, _)| first), unix_s));
        }
        self.compression = parse_compression(line).or(self.compression);
        self.offset += line.len() as u64;
        self.summed_offset = self.offset;
        Ok(())
    }

    /// Handles the complete commands in `bytes`, which end with `chunk`, while `handle` returns true. Returns the
    /// range that must be passed again in front of the next chunk.
    fn process_complete_commands(
        &mut self,
        bytes: &[u8],
        chunk: &[u8],
        mut handle: impl FnMut(u64, Args<'_>) -> Result<bool, String>,
    ) -> Result<Range<usize>, ReplayError> {
        let mut at = 0;
        loop {
            let remaining = &bytes[at..];
            match remaining.first() {
                None => return Ok(at..at),
                Some(b'#') => {
                    self.sum_until(self.offset, chunk);
                    match scan_annotation(remaining) {
                        Annotation::Complete(length) => {
                            self.handle_annotation(&remaining[..length])?;
                            at += length;
                            continue;
                        }
                        Annotation::Partial => return Ok(at..bytes.len()),
                        Annotation::TooLong => return Err(self.error("unterminated annotation".to_owned())),
                    }
                }
                Some(b'*') => {}
                Some(other) => {
                    let reason = format!("expected '*' at the start of a command, got byte 0x{other:02x}");
                    return Err(self.error(reason));
                }
            }
            match self.parser.advance(remaining, &LIMITS) {
                Ok(Progress::Complete { consumed }) => {
                    let result = handle(self.offset, self.parser.args(remaining));
                    self.parser.reset();
                    let continues = result.map_err(|reason| self.error(reason))?;
                    at += consumed;
                    self.offset += consumed as u64 + std::mem::take(&mut self.consumed_bytes);
                    if !continues {
                        return Ok(at..at);
                    }
                }
                Ok(Progress::Incomplete { keep }) => {
                    self.consumed_bytes += (remaining.len() - keep) as u64;
                    return Ok(at..at + keep);
                }
                Err(error) => return Err(self.error(String::from_utf8_lossy(&error.0).into_owned())),
            }
        }
    }

    fn error(&self, reason: String) -> ReplayError {
        ReplayError { offset: self.offset, reason }
    }
}
