//! Loads the AOF's files incrementally at startup.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use pycluster_server::Core;
use pycluster_server::persistence::aof::{LoadError, has_rdb_magic, truncate};
use pycluster_server::replication::loaded_position;
use pycluster_server::scripts::Libraries;
use pycluster_store::dialect::AofOwner;
use pycluster_store::rdb::COMPRESSION_AUX_FIELD;
use pycluster_store::rdb::read::{LoadOptions, Loader};
use pycluster_store::rdb::write::ReplicationInfo;

use super::replay::Replay;

/// The size of each read.
pub(crate) const READ_BYTES: usize = 256 << 10;
/// The stream's tail is read in chunks of this size, because the replication log only frees whole blocks.
const TAIL_CHUNK_BYTES: usize = 64 << 10;

/// Describes an incomplete tail that was truncated during loading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TruncatedTail {
    pub path: PathBuf,
    pub valid_bytes: u64,
    pub(crate) lost_bytes: u64,
}

impl fmt::Display for TruncatedTail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the append only file {} ended in the middle of a command: truncated {} bytes at offset \
                 {}",
            self.path.display(),
            self.lost_bytes,
            self.valid_bytes
        )
    }
}

/// The state of loading a sequence of AOF files.
pub(crate) struct AofLoad {
    files: Vec<PathBuf>,
    /// The index of the next file to open.
    next: usize,
    open: Option<OpenFile>,
    /// Whether an incomplete command at the end of the last file may be truncated (`aof-load-truncated`).
    allow_truncation: bool,
    owner: AofOwner,
    pub loaded_bytes: u64,
    pub total_bytes: u64,
    pub keys_loaded: u64,
    /// The latest value of `value-compression` that the files record.
    pub was_compressed: bool,
    /// The tail that was truncated, if any. Set when loading ends.
    pub truncated: Option<TruncatedTail>,
    /// The replication position of the loaded data, if known.
    position: Option<LoadedPosition>,
    buffer: Vec<u8>,
    /// The part of `buffer` that has been read but not loaded yet.
    unloaded: Range<usize>,
}

/// The replication position of loaded data, and the stream tail that precedes it.
pub(super) struct LoadedPosition {
    pub position: ReplicationInfo,
    pub tail: Option<StreamTail>,
}

/// The tail of the replication stream in a file, as byte ranges separated by annotations.
pub(super) struct StreamTail {
    path: PathBuf,
    ranges: Vec<Range<u64>>,
}

impl StreamTail {
    /// Reads at most the last `bytes_max` bytes of the tail, in chunks. Returns none if the file is unreadable.
    pub(super) fn read(&self, bytes_max: u64) -> Vec<Vec<u8>> {
        self.try_read(bytes_max).unwrap_or_default()
    }

    fn try_read(&self, bytes_max: u64) -> io::Result<Vec<Vec<u8>>> {
        let total: u64 = self.ranges.iter().map(|range| range.end - range.start).sum();
        let mut skip_bytes = total.saturating_sub(bytes_max);
        let (file, mut chunks) = (File::open(&self.path)?, Vec::new());
        for range in &self.ranges {
            let start = range.end.min(range.start + skip_bytes);
            skip_bytes -= start - range.start;
            for offset in (start..range.end).step_by(TAIL_CHUNK_BYTES) {
                let mut chunk = vec![0; TAIL_CHUNK_BYTES.min((range.end - offset) as usize)];
                file.read_exact_at(&mut chunk, offset)?;
                chunks.push(chunk);
            }
        }
        Ok(chunks)
    }
}

struct OpenFile {
    file: File,
    /// The number of bytes loaded so far.
    offset: u64,
    stage: Stage,
}

enum Stage {
    /// The format is not known until the first bytes have been read.
    Unknown,
    Rdb(Box<Loader>),
    Commands(Box<Replay>),
}

impl AofLoad {
    /// Prepares to load `files` in order.
    ///
    /// # Errors
    /// Fails if a file does not exist.
    pub(crate) fn new(
        files: Vec<PathBuf>,
        allow_truncation: bool,
        owner: AofOwner,
    ) -> Result<Self, LoadError> {
        let mut total_bytes = 0;
        for path in &files {
            let data = path.metadata().map_err(|error| LoadError::Io { path: path.clone(), error })?;
            total_bytes += data.len();
        }
        let buffer = vec![0; READ_BYTES];
        Ok(Self {
            files,
            next: 0,
            open: None,
            allow_truncation,
            owner,
            loaded_bytes: 0,
            total_bytes,
            keys_loaded: 0,
            was_compressed: false,
            truncated: None,
            position: None,
            buffer,
            unloaded: 0..0,
        })
    }

    /// Takes the replication position after loading has finished.
    pub(super) fn take_position(&mut self) -> Option<LoadedPosition> {
        self.position.take()
    }

    /// Loads for about a millisecond. Returns false when all files are loaded.
    ///
    /// # Errors
    /// See [`LoadError`].
    pub(crate) fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        // Deletions in the log fragment the memory as they did on the running node.
        let is_replaying = self.open.as_ref().is_some_and(|open| matches!(open.stage, Stage::Commands(_)));
        if is_replaying && core.defragment_during_replay() {
            return Ok(true);
        }
        let Some(mut open) = self.open.take() else {
            core.keyspace.aof_owner = self.owner;
            self.keys_loaded = core.keyspace.total_len();
            let Some(path) = self.files.get(self.next) else {
                core.keyspace.expiry_mode = core.server.expiry_mode();
                return Ok(false);
            };
            let file = File::open(path).map_err(|error| LoadError::Io { path: path.clone(), error })?;
            self.open = Some(OpenFile { file, offset: 0, stage: Stage::Unknown });
            self.next += 1;
            return Ok(true);
        };
        let path = self.files[self.next - 1].clone();
        if self.unloaded.is_empty() {
            self.unloaded = 0..read(&mut open.file, &mut self.buffer)
                .map_err(|error| LoadError::Io { path: path.clone(), error })?;
        }
        let unloaded = std::mem::take(&mut self.unloaded);
        let bytes = &self.buffer[unloaded.clone()];
        if bytes.is_empty() && !matches!(&open.stage, Stage::Commands(replay) if replay.has_queued_commands())
        {
            self.end_file(&path, &open)?;
            return Ok(true);
        }
        if matches!(open.stage, Stage::Unknown) {
            open.stage = if has_rdb_magic(bytes) {
                Stage::Rdb(Box::new(Loader::new(rdb_load_options(core))))
            } else {
                Stage::Commands(Box::new(Replay::new(core, 0)))
            };
        }
        let mut at = 0;
        if let Stage::Rdb(loader) = &mut open.stage {
            at = loader
                .feed(bytes, &mut core.keyspace)
                .map_err(|error| LoadError::Rdb { path: path.clone(), error })?;
            self.was_compressed = loader.aux_value(COMPRESSION_AUX_FIELD.as_bytes()).is_some();
            // Commands may follow an RDB preamble, and may start exactly at the next chunk.
            if at > 0 && loader.is_finished() {
                loader.log_skipped_module_data(path.display());
                core.server.scripting.libraries = Libraries::from_sources(loader.take_libraries()).0;
                core.server.load_disconnects(loader);
            }
            if at < bytes.len() {
                open.stage = Stage::Commands(Box::new(Replay::new(core, open.offset + at as u64)));
            }
        }
        if let Stage::Commands(replay) = &mut open.stage
            && let Err(error) = replay.feed(core, &bytes[at..]).map(|count| at += count)
        {
            if let Some((offset, command)) = replay.take_rejected() {
                return Err(LoadError::Rejected { path, offset, command: Box::new(command) });
            }
            if !replay.is_torn_write(&path).map_err(|error| LoadError::Io { path: path.clone(), error })? {
                return Err(LoadError::Commands { path, error });
            }
            self.was_compressed = replay.compression().unwrap_or(self.was_compressed);
            self.truncate_tail(&path, replay)?;
            return Ok(true);
        }
        if let Stage::Commands(replay) = &open.stage {
            self.was_compressed = replay.compression().unwrap_or(self.was_compressed);
        }
        self.unloaded = unloaded.start + at..unloaded.end;
        self.loaded_bytes += at as u64;
        open.offset += at as u64;
        self.open = Some(open);
        Ok(true)
    }

    fn end_file(&mut self, path: &Path, open: &OpenFile) -> Result<(), LoadError> {
        match &open.stage {
            Stage::Unknown => Ok(()),
            Stage::Rdb(loader) => {
                self.position =
                    loaded_position(loader).map(|position| LoadedPosition { position, tail: None });
                loader.finish().map_err(|error| LoadError::Rdb { path: path.to_owned(), error })
            }
            Stage::Commands(replay) if replay.has_partial_command() => {
                let result = replay.check_last_command(path);
                result
                    .map_err(|error| LoadError::Io { path: path.to_owned(), error })?
                    .map_err(|error| LoadError::Commands { path: path.to_owned(), error })?;
                self.truncate_tail(path, replay)
            }
            Stage::Commands(replay) => {
                self.record_position(path, replay);
                Ok(())
            }
        }
    }

    fn record_position(&mut self, path: &Path, replay: &Replay) {
        let end = replay.valid_bytes();
        self.position =
            replay.position().position_at(end, self.owner != AofOwner::OtherServer).map(|position| {
                LoadedPosition {
                    position: ReplicationInfo { db: Some(replay.db()), ..position },
                    tail: Some(StreamTail {
                        path: path.to_owned(),
                        ranges: replay.position().tail_ranges_at(end),
                    }),
                }
            });
    }

    /// Truncates the incomplete tail of the current file, if that is allowed.
    fn truncate_tail(&mut self, path: &Path, replay: &Replay) -> Result<(), LoadError> {
        let valid_bytes = replay.valid_bytes();
        let is_last = self.next == self.files.len();
        if !is_last || !self.allow_truncation {
            return Err(LoadError::Truncated { path: path.to_owned(), valid_bytes, is_last });
        }
        self.record_position(path, replay);
        let length =
            truncate(path, valid_bytes).map_err(|error| LoadError::Io { path: path.to_owned(), error })?;
        self.truncated =
            Some(TruncatedTail { path: path.to_owned(), valid_bytes, lost_bytes: length - valid_bytes });
        Ok(())
    }
}

fn read(file: &mut File, buffer: &mut [u8]) -> io::Result<usize> {
    loop {
        match file.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Returns the options for loading an RDB base. Expired keys are kept until a later command deletes them.
fn rdb_load_options(core: &Core) -> LoadOptions {
    core.server.config.load_options(i64::MIN)
}
