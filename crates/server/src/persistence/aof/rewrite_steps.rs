//! The data thread's steps of a rewrite: prepare the files, start them together with the snapshot, optionally
//! convert the snapshot, and install the result. No step waits for the disk.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pycluster_store::rdb::read::LoadOptions;
use pycluster_store::rdb::write::ReplicationInfo;
use pycluster_system::clock::Now;

use super::Aof;
use super::convert::convert_to_commands;
use super::directory::AofPaths;
use super::manifest::BaseFormat;
use super::messages::{Event, RewriteFiles, RewriteId, WriterRequest};
use super::task::Task;
use super::volume::SpaceNeed;
use crate::replication::Log;

/// The state of the running rewrite.
#[derive(Debug, Default)]
pub(super) struct RewriteSteps {
    /// Changes when a rewrite is cancelled.
    id: RewriteId,
    /// The files that wait for the snapshot to start.
    prepared: Option<RewriteFiles>,
    /// The files must be requested again, because another node's rewrite was using the free space.
    is_postponed: bool,
    base_path: PathBuf,
    conversion: Option<Task>,
}

impl Aof {
    /// Requests the files for a rewrite. `paths` apply unless the AOF already appends to a loadable directory.
    ///
    /// # Errors
    /// Fails if the threads cannot be spawned. I/O errors arrive as [`Event::Prepared`].
    pub(crate) fn prepare_rewrite(&mut self, paths: AofPaths, need: SpaceNeed) -> io::Result<()> {
        let paths = (!self.is_loadable()).then_some(paths);
        let request = WriterRequest::PrepareRewrite(self.steps.id, paths, need);
        self.steps.is_postponed = false;
        self.threads()?.send(request);
        Ok(())
    }

    /// Records [`Event::Postponed`].
    pub(crate) fn postpone_rewrite(&mut self) {
        self.steps.is_postponed = true;
    }

    /// Returns true if the running rewrite needs another [`Aof::prepare_rewrite`].
    pub(crate) fn is_postponed(&self) -> bool {
        self.steps.is_postponed
    }

    /// Requests an [`Event::Measured`].
    pub(crate) fn measure_space(&self) {
        self.send(WriterRequest::MeasureSpace);
    }

    /// Keeps the files of [`Event::Prepared`] until the snapshot can start.
    pub(crate) fn set_prepared(&mut self, files: RewriteFiles) {
        self.steps.prepared = Some(files);
    }

    /// Returns true if a rewrite waits for its snapshot to start.
    #[inline]
    pub(crate) fn is_prepared(&self) -> bool {
        self.steps.prepared.is_some()
    }

    /// Starts the prepared incremental file at the current end of `log`. Returns the path for the snapshot,
    /// which must start at the same offset.
    pub(crate) fn begin_files(
        &mut self,
        log: &Log,
        position: ReplicationInfo,
        db: Option<usize>,
    ) -> Option<PathBuf> {
        let RewriteFiles { base_path, incremental } = self.steps.prepared.take()?;
        if let Some(file) = incremental {
            self.flush_to_writer(log);
            self.send(WriterRequest::BeginRewrite(file));
            self.timestamps.begin_file();
            self.write_file_header(position, db);
        }
        self.steps.base_path.clone_from(&base_path);
        Some(base_path)
    }

    /// Starts converting the finished snapshot into a file of commands.
    ///
    /// # Errors
    /// Fails if the thread cannot be spawned.
    pub(crate) fn convert_to_commands(&mut self, options: LoadOptions, databases: usize) -> io::Result<()> {
        let (path, timestamp_line) = (self.steps.base_path.clone(), self.timestamps.format_annotation());
        let shared = Arc::clone(&self.threads()?.shared);
        self.steps.conversion = Some(Task::spawn(shared, move |is_cancelled| {
            convert_to_commands(&path, timestamp_line, options, databases, is_cancelled)
        })?);
        Ok(())
    }

    /// Returns true while the snapshot is being converted.
    pub fn is_converting(&self) -> bool {
        self.steps.conversion.is_some()
    }

    /// Requests that the finished base and its incremental file replace all other files.
    pub(crate) fn install_base(&mut self, format: BaseFormat) {
        self.send(WriterRequest::Install(self.steps.id, format));
    }

    /// Records that the running rewrite failed, and discards its files.
    pub(crate) fn fail_rewrite(&mut self, now: Now) {
        self.discard_rewrite();
        self.rewrites.end(false, now);
    }

    /// Cancels any scheduled or running rewrite.
    pub fn cancel_rewrite(&mut self) {
        if self.rewrites.is_running() {
            self.discard_rewrite();
        }
        self.rewrites.cancel();
    }

    fn discard_rewrite(&mut self) {
        self.steps.id += 1;
        (self.steps.prepared, self.steps.is_postponed) = (None, false);
        let conversion = self.steps.conversion.take();
        self.send(WriterRequest::AbortRewrite(conversion));
    }

    /// Returns the events of the background threads, except those of cancelled rewrites.
    pub fn take_events(&mut self) -> Vec<Event> {
        let mut events = self.threads.as_ref().map(|threads| threads.take_events()).unwrap_or_default();
        events.retain(|event| match event {
            Event::Prepared(id, _) | Event::Postponed(id) | Event::Installed(id, _) => *id == self.steps.id,
            Event::Converted(_) | Event::Measured(_) | Event::RewriteNeeded => true,
        });
        let conversion = self.steps.conversion.take_if(|task| task.is_finished());
        events.extend(conversion.map(|task| Event::Converted(task.join())));
        events
    }
}
