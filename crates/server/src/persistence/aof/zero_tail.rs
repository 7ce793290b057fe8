//! Detects a zero-filled tail: space that the file system allocated but did not write before a power failure.
//! It counts as a torn write, not as corruption.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use pycluster_resp::{Parser, Progress, RequestLimits};

use super::annotations::{Annotation, scan_annotation};

/// The size of each read.
const READ_CHUNK_BYTES: usize = 64 << 10;

/// Returns true if everything from `offset` on is an incomplete command, possibly empty, followed by zeros.
///
/// # Errors
/// Fails if the file cannot be read.
pub(super) fn ends_in_zeros(path: &Path, offset: u64, limits: &RequestLimits) -> io::Result<bool> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let end = end_of_content(&file, offset, length)?;
    Ok(end < length && is_incomplete_command(&file, offset, end, limits)?)
}

/// Returns the offset at which the trailing zeros begin, but at least `start`.
fn end_of_content(file: &File, start: u64, length: u64) -> io::Result<u64> {
    let mut end = length;
    let mut buffer = vec![0; READ_CHUNK_BYTES];
    while end > start {
        let from = start.max(end.saturating_sub(READ_CHUNK_BYTES as u64));
        let block = &mut buffer[..(end - from) as usize];
        file.read_exact_at(block, from)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(from + last as u64 + 1);
        }
        end = from;
    }
    Ok(start)
}

/// Returns true if the bytes from `start` to `end` are a valid but incomplete command or annotation.
fn is_incomplete_command(file: &File, start: u64, end: u64, limits: &RequestLimits) -> io::Result<bool> {
    let mut parser = Parser::default();
    let mut bytes = Vec::new();
    let mut at = start;
    while at < end {
        let buffered = bytes.len();
        bytes.resize(buffered + READ_CHUNK_BYTES.min((end - at) as usize), 0);
        file.read_exact_at(&mut bytes[buffered..], at)?;
        at += (bytes.len() - buffered) as u64;
        match bytes.first() {
            Some(b'#') => return Ok(scan_annotation(&bytes) == Annotation::Partial),
            Some(b'*') => {}
            _ => return Ok(false),
        }
        match parser.advance(&bytes, limits) {
            Ok(Progress::Incomplete { keep }) => bytes.truncate(keep),
            Ok(Progress::Complete { .. }) | Err(_) => return Ok(false),
        }
    }
    Ok(true)
}
