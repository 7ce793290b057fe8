//! Finds the replication position of RDB and AOF files without loading them, so that startup can choose the
//! most recent data.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use memchr::memmem;

use super::scan::Scan;
use super::state::MARK_EVERY_BYTES;
use super::{Directory, Place};
use crate::clock::random_seeds;
use crate::config::Config;
use crate::keyspace::Keyspace;
use crate::rdb::opcode;
use crate::rdb::read::{LoadOptions, Loader};
use crate::rdb::write::ReplicationInfo;
use crate::replication::place_of;

/// The length of the RDB prefix that contains all header fields.
const HEADER_BYTES: u64 = 4 << 10;
/// The block size for the backward search for a position marker.
const SEARCHED_BYTES: u64 = 1 << 20;
/// The prefixes of position markers. `#REPL:` is written at a clean shutdown and has no version field.
const LINES: [&[u8]; 2] = [PLACE_LINE, b"#REPL:"];
const PLACE_LINE: &[u8] = b"#PLACE:";
/// The search is abandoned after this many matches that turn out to be inside a value.
const FALSE_LINES_MAX: usize = 16;

/// Returns the replication position in an RDB file's header, if it has one.
///
/// # Errors
/// Returns any I/O error.
pub fn place_of_image(path: &Path) -> io::Result<Option<ReplicationInfo>> {
    let mut header = Vec::new();
    File::open(path)?.take(HEADER_BYTES).read_to_end(&mut header)?;
    let config = Config::default();
    let (mut loader, mut keyspace) =
        (Loader::new(LoadOptions::of(&config, i64::MIN)), Keyspace::new(random_seeds(), 1));
    // Ignore errors: the keys after the header may be corrupt or belong to databases that this scratch
    // keyspace lacks.
    let _ = loader.feed(&header, &mut keyspace);
    loader.abandon(&mut keyspace);
    Ok(place_of(&loader))
}

/// Returns the replication position at the end of an AOF's files, if known. `is_ours` means that no other
/// server has appended to them.
///
/// # Errors
/// Returns any I/O error.
pub fn place_of_files(files: &[PathBuf], is_ours: bool) -> io::Result<Option<ReplicationInfo>> {
    for path in files.iter().rev() {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        if length > 0 {
            let mut start = [0; 6];
            let count = file.read_at(&mut start, 0)?;
            let is_image = begins_with_image(&start[..count]);
            return if is_image {
                place_of_image(path)
            } else {
                place_at_end(path, &mut file, length, is_ours)
            };
        }
    }
    Ok(None)
}

/// Computes the position from the last marker and the commands after it. [`Aof`](super::Aof) writes a marker
/// every 16 MiB, which bounds the scan.
fn place_at_end(
    path: &Path,
    file: &mut File,
    length: u64,
    is_ours: bool,
) -> io::Result<Option<ReplicationInfo>> {
    // If another server may have appended, only a marker at the very end can be trusted.
    let from = if is_ours { 0 } else { length.saturating_sub(SEARCHED_BYTES) };
    let mut before = length;
    for _ in 0..FALSE_LINES_MAX {
        let Some(last) = last_line(file, &LINES, from, before)? else { return Ok(None) };
        // An end marker has no version of the shard's cluster map entry, so scan from the preceding `#PLACE`
        // marker.
        let near = last.saturating_sub(2 * MARK_EVERY_BYTES).max(from);
        let start = last_line(file, &[PLACE_LINE], near, before)?.unwrap_or(last);
        let mut scan = Scan::new(start);
        let result = scan.read(file)?;
        // A match inside a value is not followed by valid commands. A torn tail is acceptable, even within
        // the last marker.
        let is_line = result.is_ok() || scan.reader().is_cut_off(path)?;
        if let Some(place) =
            scan.reader().position().place_at(scan.valid_bytes(), is_ours).filter(|_| is_line)
        {
            return Ok(Some(place));
        }
        before = start;
    }
    Ok(None)
}

/// Returns the offset of the last occurrence of any prefix in `words` between `from` and `before`.
fn last_line(file: &File, words: &[&[u8]], from: u64, before: u64) -> io::Result<Option<u64>> {
    let longest = words.iter().map(|line| line.len() as u64).max().unwrap_or(0);
    let mut end = before;
    while end > from {
        let start = end.saturating_sub(SEARCHED_BYTES).max(from);
        // Overlap the blocks, because a match may straddle the boundary.
        let mut block = vec![0; ((end + longest).min(before) - start) as usize];
        file.read_exact_at(&mut block, start)?;
        let found = words.iter().filter_map(|line| memmem::rfind(&block, line)).max();
        if let Some(at) = found {
            return Ok(Some(start + at as u64));
        }
        end = start;
    }
    Ok(None)
}

/// An existing AOF on disk.
#[derive(Debug)]
pub struct Stored {
    pub files: Vec<PathBuf>,
    /// The replication position at the end of the AOF, if known.
    pub place: Option<ReplicationInfo>,
}

impl Stored {
    /// Locates the AOF without loading it. Returns `None` if it does not exist or has never held data.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn find(config: &Config) -> io::Result<Option<Self>> {
        let location = place(config);
        let old = location.dir.join(&location.prefix);
        let directory = Directory::fresh(location);
        if !directory.has_manifest() {
            return Ok(old.is_file().then(|| Self { files: vec![old], place: None }));
        }
        let (manifest, files) = (directory.manifest(), directory.replayed());
        let place = place_of_files(&files, manifest.is_ours())?;
        let is_empty = manifest.base.is_none()
            && match &place {
                Some(place) => place.offset == 0,
                None => files.iter().all(|path| path.metadata().is_ok_and(|data| data.len() == 0)),
            };
        // A corrupt manifest yields no files. Report that AOF as existing, so that it is not silently
        // ignored.
        Ok((!is_empty || files.is_empty()).then_some(Self { files, place }))
    }
}

/// Returns the configured AOF paths.
pub fn place(config: &Config) -> Place {
    Place {
        dir: config.directory().to_owned(),
        folder: config.aof.folder.clone(),
        prefix: config.aof.prefix.clone(),
        dump: config.get("dbfilename").unwrap_or_default(),
    }
}

/// The magic strings that an RDB snapshot can start with.
const MAGIC: [&[u8]; 3] = [b"REDIS", b"VALKEY", opcode::PACKED_MAGIC];

/// Returns true if `bytes` starts with an RDB magic string.
pub fn begins_with_image(bytes: &[u8]) -> bool {
    MAGIC.iter().any(|magic| bytes.starts_with(magic))
}

/// Truncates a file to `length` and fsyncs it. Returns the previous length.
pub fn cut(path: &Path, length: u64) -> io::Result<u64> {
    let file = OpenOptions::new().write(true).open(path)?;
    let before = file.metadata()?.len();
    file.set_len(length)?;
    file.sync_all()?;
    Ok(before)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::aof::lines::{EndLine, Mark};
    use crate::testing::Scratch;

    const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    fn mark(version: u64, offset: i64) -> String {
        let place = ReplicationInfo::of_history("a".repeat(40), offset);
        let place = ReplicationInfo { version, ..place };
        String::from_utf8(Mark { place, skipped_bytes: 0 }.write()).unwrap()
    }

    fn found(text: &str, is_ours: bool) -> Option<(u64, i64)> {
        let scratch = Scratch::new();
        let (path, empty) = (scratch.path().join("1"), scratch.path().join("2"));
        fs::write(&path, text).unwrap();
        fs::write(&empty, "").unwrap();
        place_of_files(&[path, empty], is_ours).unwrap().map(|place| (place.version, place.offset))
    }

    #[test]
    fn position_is_last_marker_plus_following_commands() {
        let length = SET.len() as i64;
        let text = format!("{}{SET}{}{SET}{SET}", mark(1, 0), mark(7, 1_000));
        assert_eq!(found(&text, true), Some((7, 1_000 + 2 * length)));
        assert_eq!(found(&text, false), None);
        assert_eq!(found(&text[..text.len() - 5], true), Some((7, 1_000 + length)));
        assert_eq!(found(&format!("{text}\0\0\0"), true), Some((7, 1_000 + 2 * length)));
        assert_eq!(found(&format!("{text}{}", mark(8, 2_000)), false), Some((8, 2_000)));
        let torn = mark(8, 2_000);
        assert_eq!(found(&format!("{text}{}", &torn[..20]), true), Some((7, 1_000 + 2 * length)));
        assert_eq!(found(SET, true), None);
    }

    #[test]
    fn end_marker_inherits_version_from_preceding_position_marker() {
        let last = |offset| {
            let place = ReplicationInfo::of_history("a".repeat(40), offset);
            String::from_utf8(EndLine { place, tail_bytes: 0 }.write()).unwrap()
        };
        let end = 1_000 + SET.len() as i64;
        let text = format!("{}{SET}{}", mark(7, 1_000), last(end));
        assert_eq!(found(&text, true), Some((7, end)));
        assert_eq!(found(&text, false), Some((7, end)));
        assert_eq!(found(&format!("{SET}{}", last(end)), true), Some((0, end)));
    }

    #[test]
    fn marker_text_inside_a_value_is_ignored() {
        let value = format!("{}{SET}", mark(9, 9_000));
        let command = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
        let text = format!("{}{command}{SET}", mark(7, 1_000));
        let expected = 1_000 + (command.len() + SET.len()) as i64;
        assert_eq!(found(&text, true), Some((7, expected)));
    }

    #[test]
    fn marker_straddling_two_search_blocks_is_found() {
        let long = "x".repeat(SEARCHED_BYTES as usize);
        let command = format!("*2\r\n$3\r\nGET\r\n${}\r\n{long}\r\n", long.len());
        for cut in 0..12 {
            let text = format!("{}{}", mark(7, 10), &command[..command.len() - 28 - cut]);
            assert_eq!(found(&text, true), Some((7, 10)), "{cut}");
        }
    }
}
