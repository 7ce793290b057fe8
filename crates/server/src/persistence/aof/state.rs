//! The data thread's side of the AOF.
//!
//! When `appendonly` is enabled at runtime, the manifest lists no new file until the first rewrite is
//! complete. Timestamp lines exist only in the AOF, not in the replication stream.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_config::FsyncPolicy;
use pycluster_store::rdb::write::ReplicationInfo;

use super::annotations::{EndMarker, PositionMarker, compression_line};
use super::directory::Directory;
use super::messages::{Chunk, Progress, WriterRequest};
use super::open_files::OpenFiles;
use super::rewrite::RewriteState;
use super::rewrite_steps::RewriteSteps;
use super::stall::WriteStall;
use super::thread::AofThreads;
use super::timestamps::Timestamps;
use crate::replication::{Log, write_command};

/// The stream is batched for at most this long, or up to this size, before the writer thread is woken. There
/// is no batching while a reply waits for the writer thread.
const BATCH_DELAY_US_MAX: u64 = 1_000;
const BATCH_BYTES_MAX: u64 = 256 << 10;
/// A position marker is repeated after this many stream bytes, so that a marker can always be found near the
/// end of the file.
pub(super) const MARKER_INTERVAL_BYTES: u64 = 16 << 20;

/// A wait for the writer thread of this duration is no longer explained by its scheduling.
const WRITER_STALL_US: u64 = 100_000;

/// The data thread's handle to the AOF. Only [`Aof::resume`] and [`Aof::drain`] wait for the disk.
#[derive(Debug, Default)]
pub struct Aof {
    /// Spawned on first use.
    pub(super) threads: Option<AofThreads>,
    /// Present while the AOF is enabled.
    progress: Option<Arc<Progress>>,
    fsync: FsyncPolicy,
    /// Replies to writes wait until the kernel has them, so that they survive the crash of every process.
    pub(crate) replies_await_write: bool,
    /// The stream offset at which a full sync made the files obsolete, until a rewrite has replaced them.
    pub(crate) obsolete_since_offset: Option<u64>,
    /// The stream offset up to which data has been passed to the writer thread.
    submitted_offset: u64,
    /// The stream offset after the latest write of a client.
    last_write_end: u64,
    /// The value of `submitted_offset` at the latest [`Aof::request_fsync`].
    fsync_requested_offset: u64,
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
    stall: WriteStall,
    pub(super) steps: RewriteSteps,
    pub rewrites: RewriteState,
}

/// AOF statistics for `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AofStats {
    /// The total size of all files, and the size of the base after the last rewrite or at startup.
    pub current_bytes: u64,
    pub base_bytes: u64,
    pub(crate) syncing: bool,
    pub(crate) delayed_syncs: u64,
}

impl Aof {
    /// Returns true if the AOF is enabled.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.progress.is_some()
    }

    /// Returns true if the files hold the complete dataset, up to the offset passed to the writer thread.
    pub fn is_loadable(&self) -> bool {
        self.is_enabled() && !self.awaits_first_rewrite
    }

    /// Returns the offset up to which the files are durable, or `None` if they cannot be loaded.
    pub fn loadable_offset(&self) -> Option<u64> {
        self.is_loadable().then(|| self.synced_offset())
    }

    /// Starts appending the stream from `offset` to the files that were loaded.
    ///
    /// # Errors
    /// Fails if the files cannot be opened or the threads cannot be spawned.
    pub fn resume(&mut self, mut directory: Directory, fsync: FsyncPolicy, offset: u64) -> io::Result<()> {
        let base = directory.manifest().base.as_ref().map(|file| directory.path_of(&file.name));
        self.rewrites.base_bytes = base.and_then(|path| path.metadata().ok()).map_or(0, |data| data.len());
        let files = OpenFiles::open(&mut directory, fsync, offset)?;
        self.start(files, Some(directory), fsync, offset)
    }

    /// Enables the AOF at stream offset `offset`. The first rewrite creates its files and replaces the old ones.
    ///
    /// # Errors
    /// Fails if the threads cannot be spawned.
    pub(crate) fn enable(&mut self, fsync: FsyncPolicy, offset: u64) -> io::Result<()> {
        self.rewrites.base_bytes = 0;
        self.start(OpenFiles::new(fsync, offset), None, fsync, offset)
    }

    fn start(
        &mut self,
        files: OpenFiles,
        directory: Option<Directory>,
        fsync: FsyncPolicy,
        offset: u64,
    ) -> io::Result<()> {
        let (progress, has_files) = (Arc::clone(&files.progress), directory.is_some());
        self.threads()?.send(WriterRequest::Start(Box::new(files), directory));
        (self.fsync, self.submitted_offset, self.awaits_first_rewrite, self.fsync_suspended) =
            (fsync, offset, !has_files, false);
        (self.last_write_end, self.obsolete_since_offset) = (offset, None);
        self.timestamps.begin_file();
        self.progress = Some(progress);
        Ok(())
    }

    pub(super) fn threads(&mut self) -> io::Result<&AofThreads> {
        match &mut self.threads {
            Some(threads) => Ok(threads),
            none => Ok(none.insert(AofThreads::spawn()?)),
        }
    }

    /// Disables the AOF. The rest of the stream is written and fsynced in the background. `position` is
    /// recorded as the replication position for the next startup.
    pub fn stop(&mut self, log: &Log, position: ReplicationInfo) {
        self.flush_to_writer(log);
        let is_followed = position.is_resumable;
        let mut bytes = PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode();
        if is_followed {
            bytes.extend(EndMarker { position, tail_bytes: 0 }.encode());
        }
        self.append(bytes);
        self.send(WriterRequest::Stop);
        (self.progress, self.awaits_first_rewrite) = (None, false);
    }

    /// Returns true if the batched stream data should now be passed to the writer thread. Waking that thread
    /// for every batch of requests would cost as much as executing the requests.
    #[inline]
    pub(crate) fn is_flush_due(&mut self, log: &Log, now_us: u64) -> bool {
        let new_bytes = log.end() - self.submitted_offset;
        if self.fsync == FsyncPolicy::Always
            || new_bytes >= BATCH_BYTES_MAX
            || self.has_unsubmitted_reply()
            || self.lacks_space(log.end())
        {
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
        if self.has_unsubmitted_reply() {
            self.request_wakeup(self.last_write_end);
        }
        if self.lacks_space(log.end()) {
            self.flush_until(log, self.last_write_end);
        }
        self.flush_until(log, log.end());
    }

    /// Records a client's write, which ends the stream. Returns true if its reply must wait for the writer thread.
    #[inline]
    pub(crate) fn record_write(&mut self, log: &Log) -> bool {
        let previous_end = std::mem::replace(&mut self.last_write_end, log.end());
        let lacks_space = self.lacks_space(log.end());
        if lacks_space {
            // A chunk is written completely or not at all, so the writes that have space get their own.
            self.flush_until(log, previous_end);
            self.request_wakeup(log.end());
        }
        lacks_space || self.replies_await_write
    }

    /// Returns true if a reply waits for a write that the writer thread has not received yet.
    #[inline]
    fn has_unsubmitted_reply(&self) -> bool {
        self.replies_await_write && self.last_write_end > self.submitted_offset
    }

    /// Makes the writer thread report its progress until it has reached `offset`.
    fn request_wakeup(&self, offset: u64) {
        self.progress().inspect(|progress| progress.awaited.store(offset, Ordering::SeqCst));
    }

    /// Returns true if replies do not wait for the fsync, and the stream up to `offset` has no disk space yet.
    #[inline]
    pub(crate) fn lacks_space(&self, offset: u64) -> bool {
        self.fsync != FsyncPolicy::Always
            && self.progress().is_some_and(|progress| offset > progress.allocated.load(Ordering::SeqCst))
    }

    fn flush_until(&mut self, log: &Log, end: u64) {
        if self.is_enabled() && end > self.submitted_offset {
            if !log.contains_offset(self.submitted_offset) {
                // The log was trimmed too early, which is a bug. A rewrite restores the missing data.
                self.rewrites.request_repair();
            }
            let mut bytes = self.timestamps.take_annotation().map(String::into_bytes).unwrap_or_default();
            let length = bytes.len() + (end - self.submitted_offset) as usize;
            bytes.reserve_exact(length - bytes.len());
            for piece in log.chunks_from(self.submitted_offset) {
                bytes.extend_from_slice(&piece[..piece.len().min(length - bytes.len())]);
            }
            if let Some(position) = self
                .last_marker
                .as_mut()
                .filter(|position| end - position.offset as u64 >= MARKER_INTERVAL_BYTES)
            {
                position.offset = end as i64;
                bytes.extend(PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode());
            }
            self.submitted_offset = end;
            self.append(bytes);
        }
    }

    /// Blocks until the whole stream is written and fsynced, or the writer has failed.
    pub fn drain(&mut self, log: &Log) {
        self.flush_to_writer(log);
        if let Some(threads) = &self.threads {
            threads.drain();
        }
    }

    /// Starts an fsync of the whole stream, whatever `appendfsync` is. Does not wait for it.
    pub fn request_fsync(&mut self, log: &Log) {
        self.flush_to_writer(log);
        let requested = std::mem::replace(&mut self.fsync_requested_offset, self.submitted_offset);
        if self.is_enabled() && requested != self.submitted_offset {
            self.send(WriterRequest::Drain(std::sync::mpsc::channel().0));
        }
    }

    /// Returns true if writes must wait until the disk has taken some of the queued data.
    #[inline]
    pub(crate) fn is_queue_full(&self) -> bool {
        self.is_enabled() && self.threads.as_ref().is_some_and(|threads| threads.shared.is_queue_full())
    }

    /// Returns true if replies have waited for the writer thread for so long that further writes should not run.
    #[inline]
    pub(crate) fn is_writer_stalled(&self, now_us: u64) -> bool {
        self.fsync != FsyncPolicy::Always
            && self.submitted_offset > self.durable_offset()
            && self.stall.reply_wait_us(now_us) >= WRITER_STALL_US
    }

    /// Records whether writes are waiting for the disk. A replica's stream never waits for an fsync or for space.
    #[inline]
    pub(crate) fn update_stall(&mut self, is_queue_full: bool, is_primary: bool, now_us: u64) {
        let awaited = Some(self.durable_offset()).filter(|offset| {
            // A full disk is an error instead of a stall.
            is_primary
                && *offset < self.submitted_offset
                && (self.defers_replies() || self.failure().is_none())
        });
        self.stall.update(is_queue_full, awaited, now_us);
    }

    /// Returns how long writes have been waiting for the disk without interruption.
    pub(crate) fn write_stall_us(&self, now_us: u64) -> u64 {
        self.stall.duration_us(now_us)
    }

    /// Returns the duration of the slowest recent or running write or fsync.
    pub(crate) fn latency_us(&self, now_us: u64) -> u64 {
        let Some(AofThreads { shared, .. }) = &self.threads else { return 0 };
        shared.write_latency.latency_us(now_us).max(shared.sync_latency.latency_us(now_us))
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
        self.is_enabled().then_some(self.submitted_offset)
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
        self.is_enabled() && self.fsync == FsyncPolicy::Always
    }

    /// Returns true if the reply to every write waits for the writer thread or for an fsync.
    #[inline]
    pub(crate) fn defers_write_replies(&self) -> bool {
        self.is_enabled() && (self.replies_await_write || self.fsync == FsyncPolicy::Always)
    }

    /// Returns the offset up to which replies may be sent without waiting for an fsync, a write or disk space.
    #[inline]
    pub(crate) fn durable_offset(&self) -> u64 {
        let Some(progress) = self.progress() else { return u64::MAX };
        // Only a rewrite makes the later writes loadable. After a failed one, `status` reports the missing AOF.
        let is_awaited = |_: &u64| self.replies_await_write && self.rewrites.last_succeeded;
        match self.obsolete_since_offset.filter(is_awaited) {
            Some(offset) => offset,
            None if self.fsync == FsyncPolicy::Always => self.synced_offset(),
            None if self.replies_await_write => progress.written.load(Ordering::SeqCst),
            None => progress.allocated.load(Ordering::SeqCst),
        }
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
        self.threads.as_ref().map(|threads| threads.shared.waker.as_fd())
    }

    /// Returns the AOF statistics for `INFO`.
    pub fn stats(&self) -> AofStats {
        let Some(progress) = self.progress() else { return AofStats::default() };
        AofStats {
            current_bytes: progress.size_bytes.load(Ordering::Relaxed),
            base_bytes: self.rewrites.base_bytes,
            syncing: progress.syncing.load(Ordering::Relaxed),
            delayed_syncs: progress.delayed_syncs.load(Ordering::Relaxed),
        }
    }

    /// Returns the memory of the data that waits for the disk.
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.threads.as_ref().map_or(0, |threads| threads.shared.queued_bytes())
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
        (self.awaits_first_rewrite, self.obsolete_since_offset) = (false, None);
    }

    pub(super) fn send(&self, request: WriterRequest) {
        if let Some(threads) = &self.threads {
            threads.send(request);
        }
    }

    /// Passes bytes that end at the submitted offset to the writer thread.
    fn append(&self, bytes: Vec<u8>) {
        if let Some(threads) = self.threads.as_ref().filter(|_| self.is_enabled()) {
            threads.send(WriterRequest::Append(Chunk::new(bytes, self.submitted_offset, &threads.shared)));
        }
    }

    /// Records `value-compression` for subsequent commands, if it has changed.
    pub fn set_compression(&mut self, log: &Log, is_on: bool) {
        if self.compression.replace(is_on).unwrap_or(false) != is_on {
            self.flush_to_writer(log);
            self.append(compression_line(is_on).to_vec());
        }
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
        self.append(bytes);
    }

    /// Records in the manifest, once the file header is durable, that no other server has appended since.
    pub fn mark_exclusive(&self) {
        self.send(WriterRequest::MarkExclusive);
    }

    /// Writes a marker that sets a new replication position for the following commands.
    pub(crate) fn write_position_marker(&mut self, position: ReplicationInfo) {
        let bytes = PositionMarker { position: position.clone(), skipped_bytes: 0 }.encode();
        self.last_marker = Some(position);
        self.append(bytes);
    }

    #[inline]
    fn progress(&self) -> Option<&Progress> {
        self.progress.as_deref()
    }
}
