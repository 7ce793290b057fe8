//! Distinguishes a damaged length from a torn write. Both make the rest of the file look like one incomplete command.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

use super::reader::CommandReader;

/// The search is abandoned after this many lines that start like a command, but are part of a value.
const CANDIDATES_MAX: usize = 16;

/// Returns true if a line after `offset` starts a run of valid commands that ends exactly at the end of the file.
///
/// # Errors
/// Fails if the file cannot be read.
pub(super) fn has_later_commands(path: &Path, offset: u64) -> io::Result<bool> {
    let (mut lines, mut candidates_count) = (open_at(path, offset)?, 0);
    while candidates_count < CANDIDATES_MAX && lines.skip_until(b'\n')? > 0 {
        if lines.fill_buf()?.first() == Some(&b'*') {
            if is_run_of_commands(path, lines.stream_position()?)? {
                return Ok(true);
            }
            candidates_count += 1;
        }
    }
    Ok(false)
}

fn is_run_of_commands(path: &Path, offset: u64) -> io::Result<bool> {
    let (mut file, mut reader) = (open_at(path, offset)?, CommandReader::new(offset));
    loop {
        let bytes = file.fill_buf()?;
        let count = bytes.len();
        if count == 0 {
            return Ok(!reader.has_partial_command());
        }
        if reader.feed(bytes, &mut |_, _| Ok(())).is_err() {
            return Ok(false);
        }
        file.consume(count);
    }
}

fn open_at(path: &Path, offset: u64) -> io::Result<BufReader<File>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    Ok(BufReader::new(file))
}
