//! Offline validation and repair of AOF files. No command is executed.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use pycluster_config::Config;
use pycluster_store::rdb::read::{self as rdb, RdbError};
use pycluster_store::rdb::write::ReplicationInfo;

use super::manifest::{Manifest, ManifestError};
use super::probe::rdb_file_position;
use super::reader::ReplayError;
use super::scan::Scan;
use super::{has_rdb_magic, truncate};

/// The result of checking one AOF file.
#[derive(Debug)]
pub struct FileReport {
    pub path: PathBuf,
    pub length: u64,
    /// Length of the valid prefix: up to the end of the last complete command that is not part of an
    /// unfinished transaction.
    pub valid_bytes: u64,
    pub commands: u64,
    /// The highest database number that must exist for the file to load.
    pub highest_database: usize,
    /// The first and last timestamp annotations in the file, in Unix seconds (`aof-timestamp-enabled`).
    pub time_range: Option<(i64, i64)>,
    /// The replication position at `valid_bytes`, if known.
    pub position: Option<ReplicationInfo>,
    pub corruption: Option<Corruption>,
    /// True if an incomplete last command was removed, by truncating the file to `valid_bytes`.
    pub is_fixed: bool,
}

/// The reason why a file cannot be loaded.
#[derive(Debug)]
pub enum Corruption {
    Missing,
    Io(io::Error),
    Rdb(RdbError),
    /// The file contains bytes that are not a valid command, or that do not match their checksum.
    Commands(ReplayError),
    /// The file ends in the middle of a command or transaction.
    Truncated,
}

/// The result of checking a manifest and the files that it lists.
#[derive(Debug)]
pub struct ManifestReport {
    pub files: Vec<FileReport>,
    pub error: Option<ManifestError>,
}

impl fmt::Display for Corruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("the file is listed in the manifest but does not exist"),
            Self::Io(error) => error.fmt(f),
            Self::Rdb(error) => error.fmt(f),
            Self::Commands(error) => error.fmt(f),
            Self::Truncated => f.write_str("the file ends in the middle of a command or transaction"),
        }
    }
}

impl FileReport {
    /// Returns true if the file is intact or has been repaired.
    pub fn is_loadable(&self) -> bool {
        self.corruption.is_none() || self.is_fixed
    }
}

/// Checks every file that the manifest lists. With `fix`, removes the last file's incomplete last command.
///
/// # Errors
/// Fails if the manifest cannot be read.
pub fn check_manifest(path: &Path, fix: bool) -> io::Result<ManifestReport> {
    let manifest = match Manifest::parse(&std::fs::read(path)?) {
        Ok(manifest) => manifest,
        Err(error) => return Ok(ManifestReport { files: Vec::new(), error: Some(error) }),
    };
    let folder = path.parent().unwrap_or(Path::new(""));
    let paths: Vec<PathBuf> = manifest.files_to_replay().map(|file| folder.join(&file.name)).collect();
    let last = paths.len().saturating_sub(1);
    let files = paths
        .iter()
        .enumerate()
        .map(|(index, path)| build_file_report(path, fix && index == last, manifest.has_no_foreign_writes()))
        .collect();
    Ok(ManifestReport { files, error: None })
}

/// Checks a single AOF file, which may have an RDB preamble. With `fix`, removes an incomplete last command.
pub fn check_file(path: &Path, fix: bool) -> FileReport {
    // Without the manifest, we must assume that another server may have appended to the file.
    build_file_report(path, fix, false)
}

fn build_file_report(path: &Path, fix: bool, is_exclusive: bool) -> FileReport {
    let mut report = FileReport {
        path: path.to_owned(),
        length: 0,
        valid_bytes: 0,
        commands: 0,
        highest_database: 0,
        time_range: None,
        position: None,
        corruption: None,
        is_fixed: false,
    };
    if let Err(damage) = validate(path, &mut report, is_exclusive) {
        report.corruption = Some(damage);
    }
    if fix && matches!(report.corruption, Some(Corruption::Truncated)) {
        match truncate(path, report.valid_bytes) {
            Ok(_) => report.is_fixed = true,
            Err(error) => report.corruption = Some(Corruption::Io(error)),
        }
    }
    report
}

fn validate(path: &Path, report: &mut FileReport, is_exclusive: bool) -> Result<(), Corruption> {
    let mut file = File::open(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Corruption::Missing,
        _ => Corruption::Io(error),
    })?;
    report.length = file.metadata().map_err(Corruption::Io)?.len();
    let start = check_rdb_preamble(path, &mut file, report)?;
    if start > 0 && start == report.length {
        report.valid_bytes = start;
        report.position = rdb_file_position(path).map_err(Corruption::Io)?;
        return Ok(());
    }
    let mut scan = Scan::new(start);
    let result = scan.read(&mut file).map_err(Corruption::Io)?;
    let is_torn = result.is_err() && scan.reader().is_torn_write(path).map_err(Corruption::Io)?;
    if let Some(error) = result.as_ref().err().filter(|error| error.offset < scan.reader().offset()) {
        // A wrong checksum invalidates commands that the scan has already counted.
        scan = Scan::new(start);
        scan.read_until(&mut file, error.offset).map_err(Corruption::Io)?.map_err(Corruption::Commands)?;
    }
    (report.valid_bytes, report.commands) = (scan.valid_bytes(), scan.commands);
    report.highest_database = report.highest_database.max(scan.highest_database);
    report.time_range = scan.reader().time_range();
    report.position = scan.reader().position_tracker().position_at(report.valid_bytes, is_exclusive);
    match result {
        Err(_) if is_torn => Err(Corruption::Truncated),
        Err(error) => Err(Corruption::Commands(error)),
        Ok(()) if scan.is_complete() => Ok(()),
        Ok(()) => {
            let result = scan.reader().check_last_command(path).map_err(Corruption::Io)?;
            Err(result.map_or_else(Corruption::Commands, |()| Corruption::Truncated))
        }
    }
}

/// Checks the file's RDB preamble and returns its length, or 0 if it has none.
fn check_rdb_preamble(path: &Path, file: &mut File, report: &mut FileReport) -> Result<u64, Corruption> {
    let mut magic = [0; 6];
    let count = file.read(&mut magic).map_err(Corruption::Io)?;
    if !has_rdb_magic(&magic[..count]) {
        return Ok(0);
    }
    let options = Config::default().load_options(i64::MIN);
    let snapshot = File::open(path).and_then(|file| rdb::check(file, options, 0)).map_err(Corruption::Io)?;
    report.highest_database = snapshot.databases.keys().max().map_or(0, |&number| number as usize);
    match snapshot.error {
        Some(error) if !snapshot.has_trailing_data => Err(Corruption::Rdb(error)),
        _ => Ok(snapshot.valid_bytes),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use pycluster_testing::TempDir;

    use super::super::checksum::Segment;
    use super::super::reader::CommandReader;
    use super::*;
    use crate::replication::write_command;

    const SET: &str = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n";
    const MULTI: &str = "*1\r\n$5\r\nMULTI\r\n";
    const EXEC: &str = "*1\r\n$4\r\nEXEC\r\n";

    fn check_text(text: &str, fix: bool) -> (FileReport, String) {
        let scratch = TempDir::new();
        let path = scratch.path().join("file");
        fs::write(&path, text).unwrap();
        let report = check_file(&path, fix);
        (report, fs::read_to_string(&path).unwrap())
    }

    #[test]
    fn fix_removes_only_an_incomplete_last_command() {
        let good = format!("#TS:1\r\n{SET}{MULTI}{SET}{EXEC}#TS:3\r\n");
        let (report, _) = check_text(&good, true);
        assert_eq!((report.valid_bytes, report.commands), (good.len() as u64, 4));
        assert_eq!(report.time_range, Some((1, 3)));
        assert!(report.is_loadable() && !report.is_fixed);
        for (tail, is_truncated) in [
            ("*3\r\n$3\r\nSET\r\n", true),
            (&*format!("{MULTI}{SET}"), true),
            (&*format!("{MULTI}{SET}*1"), true),
            ("SET k v\r\n", false),
            (EXEC, false),
            (&*format!("*2\r\n$3\r\nDEL\r\n$999\r\nk\r\n{SET}{EXEC}{SET}#TS:4\r\n"), false),
            (&*format!("*2\r\n$3\r\nDEL\r\n$999\r\n{SET}and more of the key"), true),
            (&*format!("*2\r\n$3\r\nDEL\r\n$999\r\nk\r\n{SET}*3\r\n$3"), false),
            (&*format!("*2\r\n$3\r\nDEL\r\n$999\r\nk\r\n{SET}*3\0\0"), false),
            (&*format!("*2\r\n$3\r\nDEL\r\n$999\r\nk\r\n{SET}{SET}garbage"), false),
            (&*format!("*2\r\n$3\r\nDEL\r\n$40\r\nk\r\n{SET}{}", "\0".repeat(99)), false),
            ("*2\r\n$3\r\nDEL\r\n$999\r\nk\r\n#SUM:20:00000000\r\n", false),
            (&*format!("{MULTI}{MULTI}{EXEC}"), false),
        ] {
            let text = format!("{good}{tail}");
            let (report, contents) = check_text(&text, false);
            assert!(!report.is_loadable() && contents == text);
            assert_eq!(matches!(report.corruption, Some(Corruption::Truncated)), is_truncated, "{tail}");
            let (report, contents) = check_text(&text, true);
            assert_eq!(
                (report.is_loadable(), report.valid_bytes),
                (is_truncated, good.len() as u64),
                "{tail}"
            );
            assert_eq!(&contents, if is_truncated { &good } else { &text });
        }
    }

    #[test]
    fn highest_database_covers_every_command_that_names_a_database() {
        for (command, highest) in [
            ("select 7", 7),
            ("MOVE 99 7", 7),
            ("COPY 98 99 REPLACE db 7", 7),
            ("COPY 98 99", 0),
            ("SWAPDB 7 1", 7),
            ("SWAPDB 1 7", 7),
            ("SET 98 *2\r\n$6\r\nSELECT\r\n$1\r\n7\r\n", 0),
        ] {
            let mut bytes = Vec::new();
            write_command(&mut bytes, command.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
            let (report, _) = check_text(&format!("{}{SET}", String::from_utf8(bytes).unwrap()), false);
            assert_eq!((report.commands, report.highest_database), (2, highest), "{command}");
        }
    }

    /// Returns `text` with its checksum.
    fn summed(text: &str) -> String {
        let mut segment = Segment::default();
        segment.add(text.as_bytes());
        format!("{text}{}", String::from_utf8(segment.finish().encode()).unwrap())
    }

    #[test]
    fn changed_byte_invalidates_its_segment_and_the_open_transaction() {
        let first = summed(&format!("{SET}{MULTI}"));
        let text = format!("{first}{}", summed(&format!("#TS:1\r\n{SET}{EXEC}").replace('v', "w")));
        assert!(check_text(&text, false).0.is_loadable());
        let (report, _) = check_text(&text.replace('w', "x"), true);
        let damage = report.corruption.unwrap().to_string();
        assert_eq!(damage, format!("wrong checksum for the 48 bytes at offset {}", first.len()));
        assert_eq!((report.valid_bytes, report.is_fixed), (SET.len() as u64, false));
    }

    #[test]
    fn checksums_are_verified_at_any_chunk_boundary_unless_a_command_was_removed() {
        let text = summed(&format!("{SET}#TS:1\r\n{SET}")) + &summed(SET);
        let changed = text.replacen('v', "w", 1);
        for size in 1..text.len() {
            let loads = |text: &str| {
                let mut reader = CommandReader::new(7);
                text.as_bytes().chunks(size).all(|chunk| reader.feed(chunk, &mut |_, _| Ok(())).is_ok())
            };
            assert!(loads(&text) && loads(&text[SET.len()..]) && !loads(&changed), "{size}");
        }
    }

    #[test]
    fn fix_truncates_only_the_last_file_of_a_manifest() {
        let scratch = TempDir::new();
        let manifest = scratch.path().join("a.manifest");
        fs::write(&manifest, "file a.1 seq 1 type i\nfile a.2 seq 2 type i\nfile a.3 seq 3 type i\n")
            .unwrap();
        for name in ["a.1", "a.2"] {
            fs::write(scratch.path().join(name), format!("{SET}*")).unwrap();
        }
        let report = check_manifest(&manifest, true).unwrap();
        let results: Vec<_> =
            report.files.iter().map(|file| (file.is_loadable(), file.corruption.is_some())).collect();
        assert_eq!(results, [(false, true), (false, true), (false, true)]);
        assert!(matches!(report.files[2].corruption, Some(Corruption::Missing)));
        fs::write(scratch.path().join("a.3"), format!("{SET}*")).unwrap();
        assert!(check_manifest(&manifest, true).unwrap().files[2].is_fixed);
        fs::write(&manifest, "").unwrap();
        assert!(check_manifest(&manifest, false).unwrap().error.is_some());
    }
}
