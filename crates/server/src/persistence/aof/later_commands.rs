//! Distinguishes a damaged length from a torn write. Both make the rest of the file look like one incomplete command.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use super::annotations::PositionMarker;
use super::checksum::Checksum;
use super::reader::CommandReader;

/// A tail counts as damaged once this many of its lines start like a command.
const CANDIDATES_MAX: usize = 16;
/// The length of a line's prefix that is examined, which suffices for a position marker.
const LINE_BYTES_MAX: u64 = 256;

/// Returns true if the incomplete command at `offset` seems to contain later writes: an annotation of this server,
/// two consecutive commands, or one command before the end of the file, which may be torn too.
///
/// # Errors
/// Fails if the file cannot be read.
pub(super) fn has_later_commands(path: &Path, offset: u64) -> io::Result<bool> {
    let (mut file, mut line, mut candidates_count) = (open_at(path, offset)?, Vec::new(), 0);
    let mut start = offset + file.skip_until(b'\n')? as u64;
    while file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? > 0 {
        if Checksum::parse(&line).is_some() || PositionMarker::parse(&line).is_some() {
            return Ok(true);
        }
        if is_array_header(&line) {
            candidates_count += 1;
            if candidates_count == CANDIDATES_MAX || is_run_of_commands(path, start)? {
                return Ok(true);
            }
        }
        let skipped_bytes = if line.ends_with(b"\n") { 0 } else { file.skip_until(b'\n')? };
        start += (line.len() + skipped_bytes) as u64;
        line.clear();
    }
    Ok(false)
}

fn is_array_header(line: &[u8]) -> bool {
    let count = line.strip_prefix(b"*").and_then(|rest| rest.strip_suffix(b"\r\n"));
    count.is_some_and(|digits| !digits.is_empty() && digits.iter().all(u8::is_ascii_digit))
}

fn is_run_of_commands(path: &Path, offset: u64) -> io::Result<bool> {
    let (mut file, mut reader, mut commands_count) = (open_at(path, offset)?, CommandReader::new(offset), 0);
    while commands_count < 2 {
        let bytes = file.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(commands_count > 0);
        }
        let result = reader.feed(bytes, &mut |_, _| {
            commands_count += 1;
            Ok(())
        });
        if result.is_err() {
            return Ok(commands_count > 1 || (commands_count > 0 && reader.ends_in_zeros(path)?));
        }
        file.consume(count);
    }
    Ok(true)
}

fn open_at(path: &Path, offset: u64) -> io::Result<BufReader<File>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    Ok(BufReader::new(file))
}
