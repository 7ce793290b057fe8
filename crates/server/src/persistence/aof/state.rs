//! The data thread's side of the AOF.
//!
//! When `appendonly` is enabled at runtime, commands go to a file that enters the manifest only when the
//! first snapshot is complete. Timestamp lines exist only in the AOF, not in the replication stream.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_config::FsyncPolicy;
use pycluster_store::rdb::write::ReplicationInfo;
use pycluster_system::clock::Now;
use rustix::event::{EventfdFlags, eventfd};

use super::annotations::{EndMarker, PositionMarker, compression_line};
use super::directory::Directory;
use super::messages::{Event, Progress, WriterOptions, WriterRequest};
use super::rewrite::RewriteState;
use super::task::Task;
use super::thread::AofThread;
use super::timestamps::Timestamps;
use crate::replication::{Log, write_command};

/// The stream is batched for at most this long, or up to this size, before the writer thread is woken. There
/// is no batching if replies wait for the fsync.
const BATCH_DELAY_US_MAX: u64 = 1_000;
const BATCH_BYTES_MAX: u64 = 256 << 10;
/// A position marker is repeated after this many stream bytes, so that a marker can always be found near the
/// end of the file.
pub(super) const MARKER_INTERVAL_BYTES: u64 = 16 << 20;
/// Backpressure threshold: the data thread blocks while more bytes than this await the writer.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// The data thread's handle to the AOF. It owns the writer thread while the AOF is enabled.
#[derive(Debug, Default)]
pub struct Aof {
    thread: Option<AofThread>,
    /// An eventfd that becomes readable when a background thread has an event or progress to report.
    /// Successive threads share it.
    wake: Option<Arc<OwnedFd>>,
    fsync: FsyncPolicy,
    /// The stream offset up to which data has been passed to the writer thread.
    submitted_offset: u64,
    /// The start of the current batch, in microseconds on the monotonic clock.
    batch_started_us: u64,
    /// True while fsync is suspended because a snapshot is being written (`no-appendfsync-on-rewrite`).
    fsync_suspended: bool,
    /// True until the first rewrite completes. The files on disk cannot be loaded before then.
    awaits_first_rewrite: bool,
    pub(super) timestamps: Timestamps,
    /// The value of `value-compression` that the files record.
    pub compression: Option<bool>,
    /// The replication position in the latest position marker.
    last_marker: Option<ReplicationInfo>,
    /// The background task that post-processes a finished snapshot.
    pub task: Option<Task>,
    pub rewrites: RewriteState,
}

/// AOF statistics for `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AofStats {
    /// The total size of all files, and the size of the base after the last rewrite or at startup.
    pub current_bytes: u64,
    pub base_bytes: u64,
    /// Bytes that were passed to the writer thread but are not written yet.
    pub queued_bytes: u64,
    pub(crate) syncing: bool,
    pub(crate) delayed_syncs: u64,
}

impl Aof {
    /// Returns true if the AOF is enabled.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.thread.is_some()
    }

    /// Returns true if the files hold the complete dataset, up to the offset passed to the writer thread.
    pub fn is_loadable(&self) -> bool {
        self.is_enabled() && !self.awaits_first_rewrite
    }

    /// Returns the offset up to which the files are durable, or `None` if they cannot be loaded.
    pub fn loadable_offset(&self) -> Option<u64> {
        self.is_loadable().then(|| self.synced_offset())
    }

    /// Starts appending the stream from `offset` to the files that were loaded. With `replace_files`, appends
    /// to new files instead, which replace the old files when the first rewrite completes.
    ///
    /// # Errors
    /// Fails if the files cannot be opened.
    pub fn start(
        &mut self,
        directory: Directory,
        replace_files: bool,
        fsync: FsyncPolicy,
        offset: u64,
    ) -> io::Result<()> {
        self.thread = None;
        // Only one thread at a time may modify the manifest.
        self.cancel_task();
        let wake = self.waker()?;
        let base = directory.manifest().base.as_ref().map(|file| directory.path_of(&file.name));
        let base_bytes = base
            .filter(|_| !replace_files)
            .and_then(|path| path.metadata().ok())
            .map_or(0, |data| data.len());
        let thread = AofThread::start(WriterOptions { directory, replace_files, fsync, offset }, wake)?;
        self.rewrites.base_bytes = base_bytes;
        (self.fsync, self.submitted_offset, self.awaits_first_rewrite, self.fsync_suspended) =
            (fsync, offset, replace_files, false);
        self.timestamps.begin_file();
        self.thread = Some(thread);
        Ok(())
    }

    /// Returns the eventfd through which background threads wake the data thread, creating it on first use.
    pub(super) fn waker(&mut self) -> io::Result<Arc<OwnedFd>> {
        let wake = match self.wake.take() {
            Some(wake) => wake,
            None => Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?),
        };
        Ok(self.wake.insert(wake).clone())
    }

    /// Flushes and fsyncs the stream, then stops the writer thread. `position` is recorded as the replication
    /// position for the next startup.
    pub fn flush_and_stop(&mut self, log: &Log, position: ReplicationInfo) {
        self.flush_to_writer(log);
        let is_followed = position.is_resumable;
        let mut bytes = PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode();
        if is_followed {
            bytes.extend(EndMarker { position, tail_bytes: 0 }.encode());
        }
        self.send(WriterRequest::Append { bytes, end: self.submitted_offset });
        self.thread = None;
        self.awaits_first_rewrite = false;
    }

    /// Returns true if the batched stream data should now be passed to the writer thread. Waking that thread
    /// for every batch of requests would cost as much as executing the requests.
    #[inline]
    pub(crate) fn is_flush_due(&mut self, log: &Log, now_us: u64) -> bool {
        let new_bytes = log.end() - self.submitted_offset;
        if self.fsync == FsyncPolicy::Always || new_bytes >= BATCH_BYTES_MAX {
            return true;
        }
        let due = now_us >= self.batch_started_us + BATCH_DELAY_US_MAX;
        if due || new_bytes == 0 {
            self.batch_started_us = now_us;
        }
        due
    }

    /// Returns the monotonic deadline for passing the batch to the writer thread, or `None` if the batch is
    /// empty.
    #[inline]
    pub fn flush_deadline_us(&self, log: &Log) -> Option<u64> {
        (self.is_enabled() && log.end() > self.submitted_offset)
            .then_some(self.batch_started_us + BATCH_DELAY_US_MAX)
    }

    /// Passes all new stream data to the writer thread.
    #[inline]
    pub(crate) fn flush_to_writer(&mut self, log: &Log) {
        if let Some(thread) = &self.thread
            && log.end() > self.submitted_offset
        {
            let end = log.end();
            if !log.contains_offset(self.submitted_offset) {
                // The log was trimmed too early, which is a bug. A rewrite restores the missing data.
                self.rewrites.request_repair();
            }
            let mut bytes = self.timestamps.take_annotation().map(String::into_bytes).unwrap_or_default();
            bytes.reserve_exact((end - self.submitted_offset) as usize);
            log.chunks_from(self.submitted_offset).for_each(|piece| bytes.extend_from_slice(piece));
            if let Some(position) = self
                .last_marker
                .as_mut()
                .filter(|position| end - position.offset as u64 >= MARKER_INTERVAL_BYTES)
            {
                position.offset = end as i64;
                bytes.extend(PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode());
            }
            thread.send(WriterRequest::Append { bytes, end });
            self.submitted_offset = end;
            // Backpressure: block while more than `QUEUED_BYTES_MAX` await the writer. The wait ends if the
            // writer fails, because client writes are rejected in that state anyway.
            thread.progress.wait_written(end.saturating_sub(QUEUED_BYTES_MAX));
        }
    }

    /// Blocks until the whole stream is written and fsynced, or the writer has failed.
    pub fn drain(&mut self, log: &Log) {
        self.flush_to_writer(log);
        if let Some(thread) = &self.thread {
            thread.send(WriterRequest::SetFsync(self.fsync));
            thread.progress.wait_synced(self.submitted_offset);
        }
    }

    /// Sets the timestamp annotation for subsequent commands, if the second has changed.
    #[inline]
    pub(crate) fn set_timestamp(&mut self, log: &Log, unix_s: i64) {
        if self.is_enabled() && self.timestamps.is_outdated(unix_s) {
            // Earlier commands must precede the new annotation.
            self.flush_to_writer(log);
            self.timestamps.set(unix_s);
        }
    }

    /// Stops writing timestamp annotations.
    pub(crate) fn stop_timestamps(&mut self) {
        self.timestamps.stop();
    }

    /// Returns the oldest log offset that the AOF still needs.
    #[inline]
    pub(crate) fn log_retention_offset(&self) -> Option<u64> {
        self.thread.as_ref().map(|_| self.submitted_offset)
    }

    /// Applies a new `appendfsync` policy.
    pub(crate) fn set_fsync(&mut self, fsync: FsyncPolicy) {
        if self.fsync != fsync {
            self.fsync = fsync;
            self.send(WriterRequest::SetFsync(fsync));
        }
    }

    /// Suspends or resumes fsync (`no-appendfsync-on-rewrite`).
    #[inline]
    pub(crate) fn suspend_fsync(&mut self, suspend: bool) {
        if self.fsync_suspended != suspend {
            self.fsync_suspended = suspend;
            self.send(WriterRequest::SuspendFsync(suspend));
        }
    }

    /// Returns true under `appendfsync always`: replies to writes wait for the fsync.
    #[inline]
    pub(crate) fn defers_replies(&self) -> bool {
        self.thread.is_some() && self.fsync == FsyncPolicy::Always
    }

    /// Returns the offset up to which replies may be sent without waiting for an fsync.
    pub(crate) fn durable_offset(&self) -> u64 {
        if self.defers_replies() { self.synced_offset() } else { u64::MAX }
    }

    /// Returns the offset up to which the stream has been fsynced, or 0 if the AOF is disabled.
    pub(crate) fn synced_offset(&self) -> u64 {
        self.progress().map_or(0, |progress| progress.synced.load(Ordering::Acquire))
    }

    /// Returns the error message if the AOF is currently unwritable.
    #[inline]
    pub fn failure(&self) -> Option<String> {
        self.progress()?.failure()
    }

    /// Returns the eventfd that becomes readable when a background thread has something to report.
    pub fn event_fd(&self) -> Option<BorrowedFd<'_>> {
        self.wake.as_ref().map(|wake| wake.as_fd())
    }

    /// Returns the AOF statistics for `INFO`.
    pub fn stats(&self) -> AofStats {
        let Some(progress) = self.progress() else { return AofStats::default() };
        AofStats {
            current_bytes: progress.size_bytes.load(Ordering::Relaxed),
            base_bytes: self.rewrites.base_bytes,
            queued_bytes: self.submitted_offset.saturating_sub(progress.written.load(Ordering::Relaxed)),
            syncing: progress.syncing.load(Ordering::Relaxed),
            delayed_syncs: progress.delayed_syncs.load(Ordering::Relaxed),
        }
    }

    /// Returns the number of stream bytes that are not yet written, including those not yet passed to the
    /// writer thread.
    pub(crate) fn unwritten_bytes(&self, log: &Log) -> u64 {
        self.progress()
            .map_or(0, |progress| log.end().saturating_sub(progress.written.load(Ordering::Relaxed)))
    }

    /// Returns true until the first rewrite has completed.
    pub fn awaits_first_rewrite(&self) -> bool {
        self.awaits_first_rewrite
    }

    pub(crate) fn finish_first_rewrite(&mut self) {
        self.awaits_first_rewrite = false;
    }

    pub(super) fn send(&self, request: WriterRequest) {
        if let Some(thread) = &self.thread {
            thread.send(request);
        }
    }

    /// Records that the running rewrite failed, and discards its temporary base.
    pub fn abort_rewrite(&mut self, now: Now) {
        self.send(WriterRequest::AbortRewrite);
        self.rewrites.end(false, now);
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        if let Some(wake) = &self.wake {
            let _ = rustix::io::read(wake, &mut [0u8; 8]);
        }
        let mut events = self.thread.as_ref().map(AofThread::take_events).unwrap_or_default();
        events.extend(self.task.take_if(|task| task.is_finished()).map(Task::cancel_and_join));
        events
    }

    pub(crate) fn temporary_base_path(&self) -> Option<PathBuf> {
        self.thread.as_ref().map(|thread| thread.temporary_base.clone())
    }

    /// Records `value-compression` for subsequent commands, if it has changed.
    pub fn set_compression(&mut self, log: &Log, is_on: bool) {
        if self.compression.replace(is_on).unwrap_or(false) != is_on {
            self.flush_to_writer(log);
            self.send(WriterRequest::Append {
                bytes: compression_line(is_on).to_vec(),
                end: self.submitted_offset,
            });
        }
    }

    /// Rotates to a new incremental file and writes its header with [`Self::begin_file`].
    pub(crate) fn rotate(&mut self, log: &Log, position: ReplicationInfo, db: Option<usize>) {
        self.flush_to_writer(log);
        self.send(WriterRequest::Rotate);
        self.timestamps.begin_file();
        self.write_file_header(position, db);
    }

    /// Writes a position marker and a `SELECT` of `db`, the stream's current database, so that the following
    /// commands can be replayed without the earlier ones.
    pub fn write_file_header(&mut self, position: ReplicationInfo, db: Option<usize>) {
        let (mut bytes, mut select_command) = (Vec::new(), Vec::new());
        if self.compression == Some(true) {
            bytes.extend(compression_line(true));
        }
        if let Some(db) = db {
            bytes.extend(self.timestamps.take_annotation().unwrap_or_default().into_bytes());
            write_command(&mut select_command, [b"SELECT", db.to_string().as_bytes()].into_iter());
        }
        bytes.extend(
            PositionMarker { position: position.clone(), skipped_bytes: select_command.len() as u64 }
                .encode(),
        );
        self.last_marker = Some(position);
        bytes.extend(select_command);
        self.send(WriterRequest::Append { bytes, end: self.submitted_offset });
        self.send(WriterRequest::MarkExclusive);
    }

    /// Writes a marker that sets a new replication position for the following commands.
    pub(crate) fn write_position_marker(&mut self, position: ReplicationInfo) {
        let bytes = PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode();
        self.last_marker = Some(position);
        self.send(WriterRequest::Append { bytes, end: self.submitted_offset });
    }

    fn progress(&self) -> Option<&Progress> {
        self.thread.as_ref().map(|thread| &*thread.progress)
    }
}
