//! The work of the sync thread: every slow step of the AOF other than an append. It fsyncs, creates, renames,
//! closes and deletes files, and owns the manifest.

use std::io;
use std::sync::Arc;

use pycluster_system::log_lines;

use super::appender::SharedFile;
use super::directory::{AofPaths, Directory, create_file};
use super::manifest::BaseFormat;
use super::messages::{Progress, RewriteFiles, RewriteId, Shared};
use super::task::Task;
use super::volume::{SpaceNeed, Volume};

/// A step for the sync thread. Jobs run one at a time.
pub(super) enum Job {
    /// Take over the directory that was opened at startup.
    Adopt(Directory),
    /// Fsync `file`. If that succeeds, the stream is durable up to `offset`.
    Sync {
        file: SharedFile,
        offset: Option<u64>,
        marks_exclusive: bool,
        progress: Arc<Progress>,
    },
    Prepare {
        id: RewriteId,
        paths: Option<AofPaths>,
        need: SpaceNeed,
        has_incremental: bool,
    },
    MeasureSpace {
        log_bytes: u64,
    },
    Install {
        id: RewriteId,
        format: BaseFormat,
        incremental: Option<SharedFile>,
    },
    /// Wait for a cancelled task, then delete the temporary files.
    Discard(Option<Task>),
    /// Close a file that is no longer needed. The last close of a deleted file frees its blocks.
    Close(SharedFile),
    SyncAndClose(SharedFile),
}

/// The result of a [`Job`].
pub(super) enum JobResult {
    Done,
    Synced(Result<(), SyncError>),
    Prepared(RewriteId, io::Result<RewriteFiles>),
    Postponed(RewriteId),
    Measured(u64),
    /// `base_bytes` is present if the manifest now lists the new files, which an error does not rule out.
    Installed {
        id: RewriteId,
        base_bytes: Option<u64>,
        result: io::Result<u64>,
    },
}

pub(super) enum SyncError {
    /// The unsynced bytes of the file may be lost.
    File(io::Error),
    /// The file is durable, but the manifest may not be.
    Manifest(io::Error),
}

/// The state of the sync thread.
pub(super) struct Syncer {
    directory: Option<Directory>,
    volume: Volume,
    shared: Arc<Shared>,
}

impl Syncer {
    pub(super) fn new(shared: Arc<Shared>) -> Self {
        Self { directory: None, volume: Volume::default(), shared }
    }

    pub(super) fn run(&mut self, job: Job) -> JobResult {
        match job {
            Job::Adopt(directory) => self.directory = Some(directory),
            Job::Sync { file, offset, marks_exclusive, progress } => {
                let result = self.sync(&file, marks_exclusive);
                // Held replies need not wait until the writer thread has seen the result.
                if let Some(offset) = offset.filter(|_| result.is_ok()) {
                    progress.advance_synced(offset, &self.shared);
                }
                return JobResult::Synced(result);
            }
            Job::Prepare { id, paths, need, has_incremental } => {
                if let Some(paths) = paths {
                    self.directory = Some(Directory::open_unchecked(paths));
                }
                let directory = self.directory.as_ref().map(Directory::data_directory);
                if directory.is_some_and(|directory| !self.volume.begin_rewrite(directory, need)) {
                    return JobResult::Postponed(id);
                }
                return JobResult::Prepared(id, self.prepare(has_incremental));
            }
            Job::MeasureSpace { log_bytes } => {
                let directory = self.directory.as_ref().ok_or_else(no_directory);
                let result = directory.and_then(|it| self.volume.measure(it.data_directory(), log_bytes));
                // An unknown amount imposes no limit. A write reports any error that affects the files.
                return JobResult::Measured(result.unwrap_or(u64::MAX));
            }
            Job::Install { id, format, incremental } => return self.install(id, format, incremental),
            Job::Discard(task) => {
                task.map(Task::join);
                self.directory.iter().for_each(Directory::delete_temporary_files);
                self.volume.end_rewrite();
            }
            Job::Close(file) => drop(file),
            Job::SyncAndClose(file) => {
                if let Err(error) = self.shared.sync_latency.measure(|| file.sync()) {
                    log_last_writes_error(&error);
                }
            }
        }
        JobResult::Done
    }

    fn sync(&mut self, file: &SharedFile, marks_exclusive: bool) -> Result<(), SyncError> {
        self.shared.sync_latency.measure(|| {
            // Fsync the marker first. If only the manifest flag survived a crash, commands that another server
            // appended would be mistaken for the stream.
            file.sync().map_err(SyncError::File)?;
            let Some(directory) = &mut self.directory else { return Ok(()) };
            if marks_exclusive {
                directory.mark_no_foreign_writes().map_err(SyncError::Manifest)?;
            }
            directory.sync_manifest().map_err(SyncError::Manifest)
        })
    }

    fn prepare(&self, has_incremental: bool) -> io::Result<RewriteFiles> {
        let directory = self.directory.as_ref().ok_or_else(no_directory)?;
        // The directory may have been deleted while the AOF was enabled.
        self.shared.sync_latency.measure(|| directory.create_directory())?;
        let incremental = has_incremental.then(|| create_file(&directory.temporary_incremental_path()));
        Ok(RewriteFiles { base_path: directory.temporary_base_path(), incremental: incremental.transpose()? })
    }

    fn install(&mut self, id: RewriteId, format: BaseFormat, incremental: Option<SharedFile>) -> JobResult {
        let mut base_bytes = None;
        let result = self.shared.sync_latency.measure(|| {
            let directory = self.directory.as_mut().ok_or_else(no_directory)?;
            // The new file must hold everything that was reported as durable in the old file.
            incremental.iter().try_for_each(|file| file.sync())?;
            let size_bytes = directory.install_base(format, incremental.is_some())?;
            base_bytes = Some(size_bytes);
            directory.sync_manifest().map(|()| size_bytes)
        });
        if result.is_ok() {
            self.directory.iter_mut().for_each(Directory::delete_history_files);
            self.volume.end_rewrite();
        }
        JobResult::Installed { id, base_bytes, result }
    }
}

/// Logs an error of an AOF that has stopped, which no retry can fix.
pub(super) fn log_last_writes_error(error: &io::Error) {
    log_lines::add(&format!("cannot flush the last writes to the append-only file: {error}"));
}

fn no_directory() -> io::Error {
    io::Error::other("the AOF directory is not open")
}
