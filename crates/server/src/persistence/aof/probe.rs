//! Finds the replication position of RDB and AOF files without loading them, so that startup can choose the
//! most recent data.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use memchr::memmem;
use pycluster_config::Config;
use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::opcode;
use pycluster_store::rdb::read::Loader;
use pycluster_store::rdb::write::ReplicationInfo;
use pycluster_system::clock::random_seeds;

use super::scan::Scan;
use super::state::MARKER_INTERVAL_BYTES;
use super::{AofPaths, Directory};
use crate::replication::loaded_position;

/// The length of the RDB prefix that contains all header fields.
const HEADER_BYTES: u64 = 4 << 10;
/// The block size for the backward search for a position marker.
const SEARCH_BLOCK_BYTES: u64 = 1 << 20;
/// The prefixes of position markers. `#REPL:` is written at a clean shutdown and has no version field.
const MARKER_PREFIXES: [&[u8]; 2] = [POSITION_MARKER_PREFIX, b"#REPL:"];
const POSITION_MARKER_PREFIX: &[u8] = b"#PLACE:";
/// The search is abandoned after this many matches that turn out to be inside a value.
const FALSE_MATCHES_MAX: usize = 16;

/// Returns the replication position in an RDB file's header, if it has one.
///
/// # Errors
/// Returns any I/O error.
pub fn rdb_file_position(path: &Path) -> io::Result<Option<ReplicationInfo>> {
    let mut header = Vec::new();
    File::open(path)?.take(HEADER_BYTES).read_to_end(&mut header)?;
    let config = Config::default();
    let (mut loader, mut keyspace) =
        (Loader::new(config.load_options(i64::MIN)), Keyspace::new(random_seeds(), 1));
    // Ignore errors: the keys after the header may be corrupt or belong to databases that this scratch
    // keyspace lacks.
    let _ = loader.feed(&header, &mut keyspace);
    loader.abandon(&mut keyspace);
    Ok(loaded_position(&loader))
}

/// Returns the replication position at the end of an AOF's files, if known. `is_exclusive` means that no
/// other server has appended to them.
///
/// # Errors
/// Returns any I/O error.
pub(crate) fn aof_position(files: &[PathBuf], is_exclusive: bool) -> io::Result<Option<ReplicationInfo>> {
    for path in files.iter().rev() {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        if length > 0 {
            let mut start = [0; 6];
            let count = file.read_at(&mut start, 0)?;
            let is_snapshot = has_rdb_magic(&start[..count]);
            return if is_snapshot {
                rdb_file_position(path)
            } else {
                position_at_end(path, &mut file, length, is_exclusive)
            };
        }
    }
    Ok(None)
}

/// Computes the position from the last marker and the commands after it. [`Aof`](super::Aof) writes a marker
/// every 16 MiB, which bounds the scan.
fn position_at_end(
    path: &Path,
    file: &mut File,
    length: u64,
    is_exclusive: bool,
) -> io::Result<Option<ReplicationInfo>> {
    // If another server may have appended, only a marker at the very end can be trusted.
    let from = if is_exclusive { 0 } else { length.saturating_sub(SEARCH_BLOCK_BYTES) };
    let mut before = length;
    for _ in 0..FALSE_MATCHES_MAX {
        let Some(last) = find_last_marker(file, &MARKER_PREFIXES, from, before)? else { return Ok(None) };
        // An end marker does not record the shard's entry version, so scan from the preceding `#PLACE`
        // marker.
        let near = last.saturating_sub(2 * MARKER_INTERVAL_BYTES).max(from);
        let start = find_last_marker(file, &[POSITION_MARKER_PREFIX], near, before)?.unwrap_or(last);
        let mut scan = Scan::new(start);
        let result = scan.read(file)?;
        // A match inside a value is not followed by valid commands. A torn tail is acceptable, even within
        // the last marker.
        let is_marker = result.is_ok() || scan.reader().is_torn_write(path)?;
        if let Some(position) = scan
            .reader()
            .position_tracker()
            .position_at(scan.valid_bytes(), is_exclusive)
            .filter(|_| is_marker)
        {
            return Ok(Some(position));
        }
        before = start;
    }
    Ok(None)
}

/// Returns the offset of the last occurrence of any prefix in `prefixes` between `from` and `before`.
fn find_last_marker(file: &File, prefixes: &[&[u8]], from: u64, before: u64) -> io::Result<Option<u64>> {
    let longest = prefixes.iter().map(|line| line.len() as u64).max().unwrap_or(0);
    let mut end = before;
    while end > from {
        let start = end.saturating_sub(SEARCH_BLOCK_BYTES).max(from);
        // Overlap the blocks, because a match may straddle the boundary.
        let mut block = vec![0; ((end + longest).min(before) - start) as usize];
        file.read_exact_at(&mut block, start)?;
        let find_position = prefixes.iter().filter_map(|line| memmem::rfind(&block, line)).max();
        if let Some(at) = find_position {
            return Ok(Some(start + at as u64));
        }
        end = start;
    }
    Ok(None)
}

/// An existing AOF on disk.
#[derive(Debug)]
pub struct ExistingAof {
    pub files: Vec<PathBuf>,
    /// The replication position at the end of the AOF, if known.
    pub position: Option<ReplicationInfo>,
}

impl ExistingAof {
    /// Locates the AOF without loading it. Returns `None` if it does not exist or has never held data.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn find(config: &Config) -> io::Result<Option<Self>> {
        let location = aof_paths(config);
        let legacy_aof = location.dir.join(&location.prefix);
        let directory = Directory::open_unchecked(location);
        if !directory.has_manifest() {
            return Ok(legacy_aof.is_file().then(|| Self { files: vec![legacy_aof], position: None }));
        }
        let (manifest, files) = (directory.manifest(), directory.replay_paths());
        let position = aof_position(&files, manifest.has_no_foreign_writes())?;
        let is_empty = manifest.base.is_none()
            && match &position {
                Some(position) => position.offset == 0,
                None => files.iter().all(|path| path.metadata().is_ok_and(|data| data.len() == 0)),
            };
        // A corrupt manifest yields no files. Report that AOF as existing, so that it is not silently
        // ignored.
        Ok((!is_empty || files.is_empty()).then_some(Self { files, position }))
    }
}

/// Returns the configured AOF paths.
pub fn aof_paths(config: &Config) -> AofPaths {
    AofPaths {
        dir: config.directory().to_owned(),
        folder: config.aof.dir_name.clone(),
        prefix: config.aof.prefix.clone(),
        dump: config.get("dbfilename").unwrap_or_default(),
    }
}

/// The magic strings that an RDB snapshot can start with.
const RDB_MAGICS: [&[u8]; 3] = [b"REDIS", b"VALKEY", opcode::COMPRESSED_MAGIC];

/// Returns true if `bytes` starts with an RDB magic string.
pub fn has_rdb_magic(bytes: &[u8]) -> bool {
    RDB_MAGICS.iter().any(|magic| bytes.starts_with(magic))
}

/// Truncates a file to `length` and fsyncs it. Returns the previous length.
pub fn truncate(path: &Path, length: u64) -> io::Result<u64> {
    let file = OpenOptions::new().write(true).open(path)?;
    let before = file.metadata()?.len();
    file.set_len(length)?;
    file.sync_all()?;
    Ok(before)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pycluster_testing::TempDir;

    use super::*;
    use crate::persistence::aof::annotations::{EndMarker, PositionMarker};

    const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";

    fn position_marker(version: u64, offset: i64) -> String {
        let position = ReplicationInfo::from_id_and_offset("a".repeat(40), offset);
        let position = ReplicationInfo { version, ..position };
        String::from_utf8(PositionMarker { position, skipped_bytes: 0 }.encode()).unwrap()
    }

    fn find_position(text: &str, is_exclusive: bool) -> Option<(u64, i64)> {
        let scratch = TempDir::new();
        let (path, empty) = (scratch.path().join("1"), scratch.path().join("2"));
        fs::write(&path, text).unwrap();
        fs::write(&empty, "").unwrap();
        aof_position(&[path, empty], is_exclusive)
            .unwrap()
            .map(|position| (position.version, position.offset))
    }

    #[test]
    fn replication_position_is_computed_from_the_last_marker() {
        let length = SET.len() as i64;
        let text = format!("{}{SET}{}{SET}{SET}", position_marker(1, 0), position_marker(7, 1_000));
        assert_eq!(find_position(&text, true), Some((7, 1_000 + 2 * length)));
        assert_eq!(find_position(&text, false), None);
        assert_eq!(find_position(&text[..text.len() - 5], true), Some((7, 1_000 + length)));
        assert_eq!(find_position(&format!("{text}\0\0\0"), true), Some((7, 1_000 + 2 * length)));
        assert_eq!(find_position(&format!("{text}{}", position_marker(8, 2_000)), false), Some((8, 2_000)));
        let torn = position_marker(8, 2_000);
        assert_eq!(find_position(&format!("{text}{}", &torn[..20]), true), Some((7, 1_000 + 2 * length)));
        assert_eq!(find_position(SET, true), None);
    }

    #[test]
    fn end_marker_inherits_version_from_preceding_position_marker() {
        let last = |offset| {
            let position = ReplicationInfo::from_id_and_offset("a".repeat(40), offset);
            String::from_utf8(EndMarker { position, tail_bytes: 0 }.encode()).unwrap()
        };
        let end = 1_000 + SET.len() as i64;
        let text = format!("{}{SET}{}", position_marker(7, 1_000), last(end));
        assert_eq!(find_position(&text, true), Some((7, end)));
        assert_eq!(find_position(&text, false), Some((7, end)));
        assert_eq!(find_position(&format!("{SET}{}", last(end)), true), Some((0, end)));
    }

    #[test]
    fn marker_text_inside_a_value_is_ignored() {
        let value = format!("{}{SET}", position_marker(9, 9_000));
        let command = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
        let text = format!("{}{command}{SET}", position_marker(7, 1_000));
        let expected = 1_000 + (command.len() + SET.len()) as i64;
        assert_eq!(find_position(&text, true), Some((7, expected)));
    }

    #[test]
    fn marker_straddling_two_search_blocks_is_found() {
        let long = "x".repeat(SEARCH_BLOCK_BYTES as usize);
        let command = format!("*2\r\n$3\r\nGET\r\n${}\r\n{long}\r\n", long.len());
        for shift in 0..12 {
            let text = format!("{}{}", position_marker(7, 10), &command[..command.len() - 28 - shift]);
            assert_eq!(find_position(&text, true), Some((7, 10)), "{shift}");
        }
    }
}
