//! Scans the commands of an AOF file without executing them.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

use pycluster_resp::Args;

use super::reader::{CommandReader, ReplayError};

/// The size of each read.
const READ_CHUNK_BYTES: u64 = 256 << 10;

/// The state of a scan over one file.
pub(super) struct Scan {
    reader: CommandReader,
    /// The file offset of the `MULTI` of the open transaction.
    transaction: Option<u64>,
    pub commands: u64,
    /// The highest database number that a command names.
    pub highest_database: usize,
}

impl Scan {
    /// Creates a scan that starts at file offset `offset`.
    pub(super) fn new(offset: u64) -> Self {
        Self { reader: CommandReader::new(offset), transaction: None, commands: 0, highest_database: 0 }
    }

    /// Reads to the end of the file or to the first malformed command, which is reported in the inner result.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    pub(super) fn read(&mut self, file: &mut File) -> io::Result<Result<(), ReplayError>> {
        self.read_until(file, u64::MAX)
    }

    /// Like [`Scan::read`], but stops at file offset `end`.
    pub(super) fn read_until(&mut self, file: &mut File, end: u64) -> io::Result<Result<(), ReplayError>> {
        let start = file.seek(SeekFrom::Start(self.reader.offset()))?;
        let mut file = file.take(end - start);
        let mut buffer = Vec::with_capacity(READ_CHUNK_BYTES as usize);
        loop {
            buffer.clear();
            file.by_ref().take(READ_CHUNK_BYTES).read_to_end(&mut buffer)?;
            if buffer.is_empty() {
                return Ok(Ok(()));
            }
            if let Err(error) = self.feed(&buffer) {
                return Ok(Err(error));
            }
        }
    }

    fn feed(&mut self, bytes: &[u8]) -> Result<(), ReplayError> {
        let Self { reader, transaction, commands, highest_database } = self;
        reader.feed(bytes, &mut |offset, args| {
            let name = args.get(0);
            match (name.eq_ignore_ascii_case(b"MULTI"), name.eq_ignore_ascii_case(b"EXEC"), *transaction) {
                (true, _, Some(_)) => return Err("MULTI within MULTI".to_owned()),
                (true, _, None) => *transaction = Some(offset),
                (_, true, None) => return Err("EXEC without MULTI".to_owned()),
                (_, true, Some(_)) => *transaction = None,
                _ => {}
            }
            *commands += 1;
            *highest_database = highest_named_database(args).max(*highest_database);
            Ok(())
        })
    }

    /// Returns the end of the last complete command, or the start of the unfinished transaction if there is
    /// one.
    pub(super) fn valid_bytes(&self) -> u64 {
        self.transaction.unwrap_or(self.reader.offset())
    }

    /// Returns true if the file ends with a complete command and no open transaction.
    pub(super) fn is_complete(&self) -> bool {
        self.transaction.is_none() && !self.reader.has_partial_command()
    }

    /// Returns the reader, which tracks timestamps and the replication position.
    pub(super) fn reader(&self) -> &CommandReader {
        &self.reader
    }
}

/// Returns the highest database number among a command's arguments, or 0 if it names no database.
fn highest_named_database(args: Args<'_>) -> usize {
    let is = |name: &str| args.get(0).eq_ignore_ascii_case(name.as_bytes());
    let first = if is("SELECT") || is("SWAPDB") {
        1
    } else if is("MOVE") {
        2
    } else if is("COPY") {
        // The only numeric argument after the two keys is the value of the `DB` option.
        3
    } else {
        return 0;
    };
    let number = |index| str::from_utf8(args.get(index)).ok()?.parse().ok();
    (first..args.len()).filter_map(number).max().unwrap_or(0)
}
