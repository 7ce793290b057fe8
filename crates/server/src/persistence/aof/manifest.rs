//! The AOF manifest, which lists the files of a multi-part AOF. The format is the same as in Redis, so either
//! server can start from the other's directory.
//!
//! Each line describes one file: `file NAME seq NUMBER type LETTER`. The type is `b` for the base, `h` for
//! history (obsolete files that await deletion), or `i` for incremental files, which are replayed in order
//! after the base.

use std::fmt;

use pycluster_resp::split_args;
use pycluster_store::dialect::AofOwner;

/// Maximum length of a manifest line, including the line terminator.
const LINE_BYTES_MAX: usize = 1024;

/// A manifest entry: the name and sequence number of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AofFile {
    pub name: String,
    /// Starts at 1. Base files and incremental files are numbered separately.
    pub seq: u64,
}

/// Suffix of a history entry whose file never exists. Any other server that starts from the directory removes
/// the entry from the manifest, and the missing entry reveals that another server may have appended to the
/// files.
const CANARY_ENTRY_SUFFIX: &str = ".tripwire";
/// Suffix of a second such entry, which release 0.4.0 removes too. See [`AofOwner`].
const OWNER_ENTRY_SUFFIX: &str = ".owner";

/// The files that make up the AOF.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    pub base: Option<AofFile>,
    pub history: Vec<AofFile>,
    pub(crate) incremental: Vec<AofFile>,
    is_exclusive: bool,
    has_owner_entry: bool,
    /// The highest sequence numbers used so far for base files and for incremental files.
    base_seq: u64,
    incremental_seq: u64,
}

/// An error from parsing a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestError {
    /// The 1-based line number, or 0 if the error is not about a particular line.
    pub line: usize,
    pub reason: &'static str,
}

impl fmt::Display for ManifestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => f.write_str(self.reason),
            line => write!(f, "{} at line {line}", self.reason),
        }
    }
}

impl std::error::Error for ManifestError {}

/// The encoding of a base file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BaseFormat {
    Rdb,
    /// Commands, as in incremental files.
    Aof,
}

impl Manifest {
    /// Parses a manifest.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the same inputs that Redis rejects.
    pub fn parse(text: &[u8]) -> Result<Self, ManifestError> {
        let mut manifest = Self::default();
        if text.is_empty() {
            return Err(ManifestError { line: 0, reason: "Found an empty AOF manifest" });
        }
        for (index, line) in text.split_inclusive(|byte| *byte == b'\n').enumerate() {
            manifest.parse_line(line).map_err(|reason| ManifestError { line: index + 1, reason })?;
        }
        Ok(manifest)
    }

    fn parse_line(&mut self, line: &[u8]) -> Result<(), &'static str> {
        const INVALID_FORMAT_ERROR: &str = "Invalid AOF manifest file format";
        if line.first() == Some(&b'#') {
            return Ok(());
        }
        // A truncated line also lacks the terminator, and cannot be trusted either.
        if line.len() > LINE_BYTES_MAX || line.last() != Some(&b'\n') {
            return Err("The AOF manifest file contains too long line");
        }
        let tokens = split_args(line.trim_ascii()).ok_or(INVALID_FORMAT_ERROR)?;
        if tokens.len() < 6 || tokens.len() % 2 != 0 {
            return Err(INVALID_FORMAT_ERROR);
        }
        let (mut name, mut seq, mut kind) = (None, None, None);
        for [field, value] in tokens.as_chunks().0 {
            let value = String::from_utf8(value.clone()).map_err(|_| INVALID_FORMAT_ERROR)?;
            match field.to_ascii_lowercase().as_slice() {
                b"file" if value.contains('/') => return Err("File can't be a path, just a filename"),
                b"file" => name = Some(value),
                b"seq" => seq = value.parse().ok().filter(|seq| *seq > 0),
                b"type" => kind = value.bytes().next(),
                // Ignore keys that newer servers may add.
                _ => {}
            }
        }
        let (Some(name), Some(seq), Some(kind)) = (name, seq, kind) else { return Err(INVALID_FORMAT_ERROR) };
        let file = AofFile { name, seq };
        match kind {
            b'b' if self.base.is_some() => return Err("Found duplicate base file information"),
            b'b' => {
                self.base_seq = file.seq;
                self.base = Some(file);
            }
            b'h' if file.name.ends_with(CANARY_ENTRY_SUFFIX) => self.is_exclusive = true,
            b'h' if file.name.ends_with(OWNER_ENTRY_SUFFIX) => self.has_owner_entry = true,
            b'h' => self.history.push(file),
            b'i' if file.seq <= self.incremental_seq => return Err("Found a non-monotonic sequence number"),
            b'i' => {
                self.incremental_seq = file.seq;
                self.incremental.push(file);
            }
            _ => return Err("Unknown AOF file type"),
        }
        Ok(())
    }

    /// Returns a manifest whose only entry is the base file `name`, such as an adopted legacy AOF.
    pub(crate) fn with_base(name: &str) -> Self {
        let base = AofFile { name: name.to_owned(), seq: 1 };
        Self { base: Some(base), base_seq: 1, ..Self::default() }
    }

    /// Returns true if only servers that write position markers have appended to the files. Other servers and
    /// earlier releases of this server do not write position markers.
    pub fn has_no_foreign_writes(&self) -> bool {
        self.is_exclusive
    }

    /// Returns the server whose meaning applies to the commands. The files of an earlier release keep that
    /// owner until the next rewrite.
    pub fn owner(&self) -> AofOwner {
        match (self.is_exclusive, self.has_owner_entry) {
            (true, true) => AofOwner::ThisRelease,
            (true, false) => AofOwner::EarlierRelease,
            (false, _) => AofOwner::OtherServer,
        }
    }

    /// Makes this release the owner of the files.
    pub(crate) fn mark_no_foreign_writes(&mut self) {
        (self.is_exclusive, self.has_owner_entry) = (true, true);
    }

    /// Serializes the manifest. `prefix` is the common prefix of the file names.
    pub fn to_text(&self, prefix: &str) -> String {
        let canaries: Vec<AofFile> =
            [(CANARY_ENTRY_SUFFIX, self.is_exclusive), (OWNER_ENTRY_SUFFIX, self.has_owner_entry)]
                .into_iter()
                .filter(|(_, is_present)| *is_present)
                .map(|(suffix, _)| AofFile { name: format!("{prefix}{suffix}"), seq: 1 })
                .collect();
        let base = self.base.iter().map(|file| (file, 'b'));
        let history = self.history.iter().chain(&canaries).map(|file| (file, 'h'));
        let incremental = self.incremental.iter().map(|file| (file, 'i'));
        let line = |(file, kind): (&AofFile, char)| {
            format!("file {} seq {} type {kind}\n", quote_if_needed(&file.name), file.seq)
        };
        base.chain(history).chain(incremental).map(line).collect()
    }

    /// Returns the files to replay, in order.
    pub(crate) fn files_to_replay(&self) -> impl Iterator<Item = &AofFile> {
        self.base.iter().chain(&self.incremental)
    }

    /// Appends an entry for a new incremental file and returns its name, which starts with `prefix`.
    pub(crate) fn add_incremental(&mut self, prefix: &str) -> String {
        self.incremental_seq += 1;
        let name = format!("{prefix}.{}.incr.aof", self.incremental_seq);
        self.incremental.push(AofFile { name: name.clone(), seq: self.incremental_seq });
        name
    }

    /// Returns the file name for the next base.
    pub(crate) fn next_base_name(&self, prefix: &str, format: BaseFormat) -> String {
        let suffix = if format == BaseFormat::Rdb { "rdb" } else { "aof" };
        format!("{prefix}.{}.base.{suffix}", self.base_seq + 1)
    }

    /// Installs a new base. The old base and all incremental files become history.
    pub(crate) fn replace_base(&mut self, name: &str) {
        self.history.extend(self.base.take());
        self.history.append(&mut self.incremental);
        self.base_seq += 1;
        self.base = Some(AofFile { name: name.to_owned(), seq: self.base_seq });
    }
}

/// Quotes a file name, if necessary, so that [`split_args`] parses it as a single token.
fn quote_if_needed(name: &str) -> String {
    if !name.is_empty()
        && name.bytes().all(|byte| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\'))
    {
        return name.to_owned();
    }
    let mut text = String::from("\"");
    for byte in name.bytes() {
        match byte {
            b'"' | b'\\' => text.extend(['\\', char::from(byte)]),
            b' '..=b'~' => text.push(char::from(byte)),
            _ => text.push_str(&format!("\\x{byte:02x}")),
        }
    }
    text + "\""
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse_error(text: &str) -> String {
        Manifest::parse(text.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn manifest_format_matches_redis() {
        let text = "file appendonly.aof.2.base.rdb seq 2 type b\nfile appendonly.aof.1.incr.aof seq 1 type h\n\
                    file appendonly.aof.4.incr.aof seq 4 type i\nfile appendonly.aof.5.incr.aof seq 5 type i\n";
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.to_text("a"), text);
        let names: Vec<_> = manifest.files_to_replay().map(|file| file.name.as_str()).collect();
        assert_eq!(
            names,
            ["appendonly.aof.2.base.rdb", "appendonly.aof.4.incr.aof", "appendonly.aof.5.incr.aof"]
        );
        let odd = "# a comment\nSEQ 7 later 1 FILE \"my file\" type i\r\n";
        assert_eq!(Manifest::parse(odd.as_bytes()).unwrap().to_text("a"), "file \"my file\" seq 7 type i\n");
    }

    #[test]
    fn parse_errors_match_redis_messages() {
        for (text, error) in [
            ("", "Found an empty AOF manifest"),
            ("\n", "Invalid AOF manifest file format at line 1"),
            ("# x\nfile a seq 1\n", "Invalid AOF manifest file format at line 2"),
            ("file a seq 1 type b x\n", "Invalid AOF manifest file format at line 1"),
            ("file a seq 0 type b\n", "Invalid AOF manifest file format at line 1"),
            ("file \"a seq 1 type b\n", "Invalid AOF manifest file format at line 1"),
            ("file a/b seq 1 type b\n", "File can't be a path, just a filename at line 1"),
            ("file a seq 1 type x\n", "Unknown AOF file type at line 1"),
            ("file a seq 1 type b", "The AOF manifest file contains too long line at line 1"),
            ("file a seq 1 type b\nfile b seq 2 type b\n", "Found duplicate base file information at line 2"),
            ("file a seq 2 type i\nfile b seq 2 type i\n", "Found a non-monotonic sequence number at line 2"),
        ] {
            assert_eq!(parse_error(text), error, "{text:?}");
        }
        let long = format!("file {} seq 1 type b\n", "x".repeat(LINE_BYTES_MAX));
        assert!(parse_error(&long).contains("too long line"));
    }

    #[test]
    fn rewrite_moves_replaced_files_to_history() {
        let mut manifest = Manifest::with_base("appendonly.aof");
        assert_eq!(manifest.add_incremental("a"), "a.1.incr.aof");
        let base = manifest.next_base_name("a", BaseFormat::Rdb);
        assert_eq!(base, "a.2.base.rdb");
        manifest.replace_base(&base);
        assert_eq!(manifest.add_incremental("a"), "a.2.incr.aof");
        let expected = "file a.2.base.rdb seq 2 type b\nfile appendonly.aof seq 1 type h\n\
                        file a.1.incr.aof seq 1 type h\nfile a.2.incr.aof seq 2 type i\n";
        assert_eq!(manifest.to_text("a"), expected);
        assert_eq!(manifest.add_incremental("a"), "a.3.incr.aof");
        assert_eq!(manifest.next_base_name("a", BaseFormat::Aof), "a.3.base.aof");
    }

    #[test]
    fn exclusive_flag_round_trips_as_a_manifest_history_entry() {
        let mut manifest = Manifest::with_base("a.1.base.rdb");
        manifest.mark_no_foreign_writes();
        let text = manifest.to_text("a");
        assert_eq!(
            text,
            "file a.1.base.rdb seq 1 type b\nfile a.tripwire seq 1 type h\nfile a.owner seq 1 type h\n"
        );
        let read = Manifest::parse(text.as_bytes()).unwrap();
        assert!(
            read.has_no_foreign_writes()
                && read.history.is_empty()
                && !Manifest::with_base("a").has_no_foreign_writes()
        );
    }

    proptest! {
        #[test]
        fn any_manifest_round_trips(names in prop::collection::vec("[^/\0]{1,40}", 1..6)) {
            let mut manifest = Manifest::with_base(&names[0]);
            for name in &names[1..] {
                manifest.add_incremental(name);
            }
            manifest.replace_base(&names[0]);
            for name in names.iter().take(2) {
                manifest.add_incremental(name);
            }
            prop_assert_eq!(Manifest::parse(manifest.to_text("a").as_bytes()).unwrap(), manifest);
        }

        #[test]
        fn parsing_arbitrary_bytes_never_panics(text in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = Manifest::parse(&text);
        }
    }
}
