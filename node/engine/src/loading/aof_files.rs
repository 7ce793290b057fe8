//! Loads the AOF's files incrementally at startup.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::replay::Replay;
use crate::aof::{LoadError, begins_with_image, cut};
use crate::rdb::read::{LoadOptions, Loader};
use crate::rdb::write::ReplicationInfo;
use crate::replication::place_of;
use crate::scripts::Libraries;
use crate::server::Core;

/// The size of each read.
pub const READ_BYTES: usize = 256 << 10;

/// Describes an incomplete tail that was truncated during loading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutTail {
    pub path: PathBuf,
    pub valid_bytes: u64,
    pub lost_bytes: u64,
}

impl fmt::Display for CutTail {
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
pub struct AofLoad {
    files: Vec<PathBuf>,
    /// The index of the next file to open.
    next: usize,
    open: Option<Open>,
    /// Whether an incomplete command at the end of the last file may be truncated (`aof-load-truncated`).
    cut_tail: bool,
    /// True if no other server has appended to the files.
    is_ours: bool,
    pub loaded_bytes: u64,
    pub total_bytes: u64,
    pub keys_loaded: u64,
    /// The tail that was truncated, if any. Set when loading ends.
    pub cut: Option<CutTail>,
    /// The replication position of the loaded data, if known.
    place: Option<LoadedPlace>,
    buffer: Vec<u8>,
}

/// The replication position of loaded data, and the stream tail that precedes it.
pub(super) struct LoadedPlace {
    pub place: ReplicationInfo,
    pub tail: Option<StreamTail>,
}

/// The tail of the replication stream in a file, as byte ranges separated by annotations.
pub(super) struct StreamTail {
    path: PathBuf,
    pieces: Vec<Range<u64>>,
}

impl StreamTail {
    /// Reads at most the last `bytes_max` bytes of the tail. Returns no bytes if the file is unreadable.
    pub fn read(&self, bytes_max: u64) -> Vec<u8> {
        self.try_read(bytes_max).unwrap_or_default()
    }

    fn try_read(&self, bytes_max: u64) -> io::Result<Vec<u8>> {
        let total: u64 = self.pieces.iter().map(|piece| piece.end - piece.start).sum();
        let mut passed_over = total.saturating_sub(bytes_max);
        let mut bytes = vec![0; (total - passed_over) as usize];
        let (file, mut at) = (File::open(&self.path)?, 0);
        for piece in &self.pieces {
            let start = piece.end.min(piece.start + passed_over);
            passed_over -= start - piece.start;
            let length = (piece.end - start) as usize;
            file.read_exact_at(&mut bytes[at..at + length], start)?;
            at += length;
        }
        Ok(bytes)
    }
}

struct Open {
    file: File,
    /// The number of bytes read so far.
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
    /// Prepares to load `files` in order. `is_ours` means that no other server has appended to them.
    ///
    /// # Errors
    /// Fails if a file does not exist.
    pub fn new(files: Vec<PathBuf>, cut_tail: bool, is_ours: bool) -> Result<Self, LoadError> {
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
            cut_tail,
            is_ours,
            loaded_bytes: 0,
            total_bytes,
            keys_loaded: 0,
            cut: None,
            place: None,
            buffer,
        })
    }

    /// Takes the replication position after loading has finished.
    pub(super) fn take_place(&mut self) -> Option<LoadedPlace> {
        self.place.take()
    }

    /// Loads up to 256 KiB more. Returns false when all files are loaded.
    ///
    /// # Errors
    /// See [`LoadError`].
    pub fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        let Some(mut open) = self.open.take() else {
            self.keys_loaded = core.keyspace.total_len();
            let Some(path) = self.files.get(self.next) else {
                core.keyspace.expiry_mode = core.server.expiry_mode();
                return Ok(false);
            };
            let file = File::open(path).map_err(|error| LoadError::Io { path: path.clone(), error })?;
            self.open = Some(Open { file, offset: 0, stage: Stage::Unknown });
            self.next += 1;
            return Ok(true);
        };
        let path = self.files[self.next - 1].clone();
        let count = read(&mut open.file, &mut self.buffer)
            .map_err(|error| LoadError::Io { path: path.clone(), error })?;
        let bytes = &self.buffer[..count];
        if count == 0 {
            self.end_file(&path, &open)?;
            return Ok(true);
        }
        self.loaded_bytes += count as u64;
        let start = open.offset;
        open.offset += count as u64;
        if matches!(open.stage, Stage::Unknown) {
            open.stage = if begins_with_image(bytes) {
                Stage::Rdb(Box::new(Loader::new(options(core))))
            } else {
                Stage::Commands(Box::new(Replay::new(core, 0)))
            };
        }
        let mut at = 0;
        if let Stage::Rdb(loader) = &mut open.stage {
            at = loader
                .feed(bytes, &mut core.keyspace)
                .map_err(|error| LoadError::Rdb { path: path.clone(), error })?;
            // Commands may follow an RDB preamble, and may start exactly at the next chunk.
            if at > 0 && loader.is_finished() {
                loader.log_skipped(path.display());
                core.server.libraries = Libraries::of(loader.take_libraries()).0;
            }
            if at < count {
                open.stage = Stage::Commands(Box::new(Replay::new(core, start + at as u64)));
            }
        }
        if let Stage::Commands(replay) = &mut open.stage
            && let Err(error) = replay.feed(core, &bytes[at..])
        {
            if let Some((offset, command)) = replay.take_not_run() {
                return Err(LoadError::NotRun { path, offset, command: Box::new(command) });
            }
            if !replay.is_cut_off(&path).map_err(|error| LoadError::Io { path: path.clone(), error })? {
                return Err(LoadError::Commands { path, error });
            }
            self.cut_off(&path, replay)?;
            return Ok(true);
        }
        self.open = Some(open);
        Ok(true)
    }

    fn end_file(&mut self, path: &Path, open: &Open) -> Result<(), LoadError> {
        match &open.stage {
            Stage::Unknown => Ok(()),
            Stage::Rdb(loader) => {
                self.place = place_of(loader).map(|place| LoadedPlace { place, tail: None });
                loader.finish().map_err(|error| LoadError::Rdb { path: path.to_owned(), error })
            }
            Stage::Commands(replay) if replay.is_halfway() => self.cut_off(path, replay),
            Stage::Commands(replay) => {
                self.note_place(path, replay);
                Ok(())
            }
        }
    }

    fn note_place(&mut self, path: &Path, replay: &Replay) {
        let end = replay.valid_bytes();
        self.place = replay.position().place_at(end, self.is_ours).map(|place| LoadedPlace {
            place: ReplicationInfo { db: Some(replay.db()), ..place },
            tail: Some(StreamTail { path: path.to_owned(), pieces: replay.position().tail_at(end) }),
        });
    }

    /// Truncates the incomplete tail of the current file, if that is allowed.
    fn cut_off(&mut self, path: &Path, replay: &Replay) -> Result<(), LoadError> {
        let valid_bytes = replay.valid_bytes();
        let is_last = self.next == self.files.len();
        if !is_last || !self.cut_tail {
            return Err(LoadError::Truncated { path: path.to_owned(), valid_bytes, is_last });
        }
        self.note_place(path, replay);
        let length =
            cut(path, valid_bytes).map_err(|error| LoadError::Io { path: path.to_owned(), error })?;
        self.cut = Some(CutTail { path: path.to_owned(), valid_bytes, lost_bytes: length - valid_bytes });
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
fn options(core: &Core) -> LoadOptions {
    LoadOptions::of(&core.server.config, i64::MIN)
}
