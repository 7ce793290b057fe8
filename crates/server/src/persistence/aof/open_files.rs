//! The incremental files of an enabled AOF, and the decision when to fsync them.
//!
//! During a rewrite, each chunk goes to two files: the one that the manifest lists, and the one that will follow
//! the new base. One manifest update then replaces all old files with the new pair. The listed files are thus
//! complete at every moment, however long the disk takes for any step of the rewrite.

use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_config::FsyncPolicy;
use pycluster_system::log_lines;

use super::appender::{Appender, SharedFile, SyncPoint};
use super::checksum::Segment;
use super::directory::Directory;
use super::manifest::BaseFormat;
use super::messages::{Chunk, Event, Progress, RewriteId, Shared};
use super::syncer::{Job, SyncError, log_last_writes_error};

/// The interval between fsyncs under `everysec`, and between retries after a failure.
pub(super) const FSYNC_INTERVAL_US: u64 = 1_000_000;
/// The free space is measured again after the stream has grown by this fraction of it, within these bounds.
const MEASUREMENTS_PER_FREE_SPACE: u64 = 64;
const MEASUREMENT_INTERVAL_BYTES_MIN: u64 = 256 << 10;
const MEASUREMENT_INTERVAL_BYTES_MAX: u64 = 16 << 20;
/// Unless replies wait for the fsync, space is allocated ahead, and a write is acknowledged only once its bytes have
/// space. This headroom covers several of the largest batches, within a share of the free space.
pub(super) const HEADROOM_BYTES_MIN: u64 = 256 << 10;
const HEADROOM_BYTES_MAX: u64 = 8 << 20;
const HEADROOM_BATCHES: u64 = 8;
const FREE_BYTES_PER_HEADROOM_BYTE: u64 = 64;
/// This part of the headroom is left for annotations, which stream offsets do not count.
const ANNOTATIONS_BYTES: u64 = 16 << 10;
/// A checksum precedes each fsync, and also follows the chunk with which a segment reaches this size. A repair
/// discards a damaged segment from its start.
const SEGMENT_BYTES_MAX: u64 = 4 << 10;
/// The checksums of full segments take less than this fraction of the file.
const BYTES_PER_CHECKSUM_BYTE: u64 = SEGMENT_BYTES_MAX / 32;

/// The writer thread's state from one start of the AOF until the next stop.
pub(super) struct OpenFiles {
    /// The last file in the manifest. Absent until the first rewrite completes.
    listed: Option<Appender>,
    /// The file of the running rewrite.
    rewritten: Option<Appender>,
    /// Total size of the files that precede the listed file.
    earlier_files_bytes: u64,
    /// The stream offset at the end of the latest chunk.
    end: u64,
    /// The bytes since the latest checksum, which are the same in both files, and the stream offset before them.
    segment: Segment,
    summed_end: u64,
    /// The listed file has earlier bytes, from which an empty checksum must separate the first segment.
    follows_earlier_bytes: bool,
    fsync: FsyncPolicy,
    is_fsync_suspended: bool,
    /// An fsync must start as soon as the sync thread is idle.
    is_sync_due: bool,
    /// When the last fsync started or became due.
    sync_timer_us: u64,
    needs_exclusive_mark: bool,
    /// The stream offset at which the free space is measured next.
    measure_at: u64,
    /// The headroom of the listed file, and the limit of its growth.
    headroom_bytes: u64,
    headroom_bytes_max: u64,
    install: Option<(RewriteId, BaseFormat)>,
    running: Option<RunningJob>,
    write_failure: Option<Failure>,
    sync_failure: Option<Failure>,
    /// New writes are refused, but the queued ones are still written.
    headroom_failure: Option<Failure>,
    is_failure_reported: bool,
    pub progress: Arc<Progress>,
}

/// The job that the sync thread runs for these files, with the part of the file that the job makes durable.
#[derive(Clone, Copy)]
enum RunningJob {
    Sync {
        point: SyncPoint,
        is_listed: bool,
        marks_exclusive: bool,
    },
    Install(SyncPoint),
    /// The file of the job has been discarded.
    Obsolete,
}

struct Failure {
    error: io::Error,
    /// `None` once the next attempt is due.
    retry_at_us: Option<u64>,
}

impl Failure {
    fn new(error: io::Error, now_us: u64) -> Self {
        Self { error, retry_at_us: Some(now_us + FSYNC_INTERVAL_US) }
    }
}

impl OpenFiles {
    /// Creates the state of an AOF that has no file until its first rewrite. The stream is at `offset`.
    pub(super) fn new(fsync: FsyncPolicy, offset: u64) -> Self {
        let progress = Arc::<Progress>::default();
        progress.written.store(offset, Ordering::Relaxed);
        progress.synced.store(offset, Ordering::Relaxed);
        progress.allocated.store(u64::MAX, Ordering::Relaxed);
        Self {
            listed: None,
            rewritten: None,
            earlier_files_bytes: 0,
            end: offset,
            segment: Segment::default(),
            summed_end: offset,
            follows_earlier_bytes: false,
            fsync,
            is_fsync_suspended: false,
            is_sync_due: false,
            sync_timer_us: 0,
            needs_exclusive_mark: false,
            measure_at: offset + MEASUREMENT_INTERVAL_BYTES_MIN,
            headroom_bytes: HEADROOM_BYTES_MIN,
            headroom_bytes_max: HEADROOM_BYTES_MIN,
            install: None,
            running: None,
            write_failure: None,
            sync_failure: None,
            headroom_failure: None,
            is_failure_reported: false,
            progress,
        }
    }

    /// Opens the last incremental file of `directory`, or creates one.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn open(directory: &mut Directory, fsync: FsyncPolicy, offset: u64) -> io::Result<Self> {
        directory.create_directory()?;
        directory.delete_history_files();
        directory.delete_temporary_files();
        let file = match directory.open_incremental()? {
            Some(file) => file,
            None => directory.create_incremental()?,
        };
        let length = file.metadata()?.len();
        let sizes =
            directory.replay_paths().into_iter().map(|path| fs::metadata(path).map(|data| data.len()));
        let total_bytes = sizes.sum::<io::Result<u64>>()?;
        let mut files = Self::new(fsync, offset);
        files.list(Appender::new(Arc::new(file), length, offset), total_bytes - length);
        files.follows_earlier_bytes = length > 0;
        files.keep_headroom(0, 0);
        files.progress.allocated.store(files.allocated_offset(), Ordering::Relaxed);
        Ok(files)
    }

    /// Makes `file` the listed file, and returns its predecessor.
    pub(super) fn list(&mut self, file: Appender, earlier_files_bytes: u64) -> Option<SharedFile> {
        self.earlier_files_bytes = earlier_files_bytes;
        self.progress.size_bytes.store(earlier_files_bytes + file.len(), Ordering::Relaxed);
        self.listed.replace(file).map(|previous| previous.file())
    }

    /// Makes a final attempt to write all chunks, and returns the files, which still need an fsync.
    pub(super) fn close(mut self, shared: &Arc<Shared>) -> impl Iterator<Item = SharedFile> {
        self.sum_new_commands(shared);
        self.listed.into_iter().chain(self.rewritten).map(|mut file| {
            if let Err(error) =
                file.flush(false, &shared.write_latency).and_then(|()| file.release_headroom())
            {
                log_last_writes_error(&error);
            }
            file.file()
        })
    }

    /// Queues a chunk. Before the first rewrite there is no file, and the base will contain the chunk's changes.
    pub(super) fn push(&mut self, chunk: Chunk, shared: &Arc<Shared>) {
        if std::mem::take(&mut self.follows_earlier_bytes) {
            self.end_segment(shared);
        }
        // The markers of a clean stop must be the last lines, so checksums precede annotations.
        if chunk.end == self.end || self.segment.len() >= SEGMENT_BYTES_MAX {
            self.sum_new_commands(shared);
        }
        self.end = chunk.end;
        self.segment.add(&chunk.bytes);
        self.enqueue(chunk);
    }

    fn sum_new_commands(&mut self, shared: &Arc<Shared>) {
        if self.summed_end < self.end {
            self.end_segment(shared);
        }
    }

    fn end_segment(&mut self, shared: &Arc<Shared>) {
        self.summed_end = self.end;
        let line = self.segment.finish().encode();
        self.enqueue(Chunk::new(line, self.end, shared));
    }

    fn enqueue(&mut self, chunk: Chunk) {
        let chunk = Arc::new(chunk);
        self.listed.iter_mut().chain(&mut self.rewritten).for_each(|file| file.push(Arc::clone(&chunk)));
    }

    pub(super) fn set_fsync(&mut self, fsync: FsyncPolicy) {
        self.fsync = fsync;
        self.force_sync();
    }

    pub(super) fn suspend_fsync(&mut self, suspend: bool) {
        self.is_fsync_suspended = suspend;
    }

    /// Requests an fsync of all queued chunks, whatever the policy.
    pub(super) fn force_sync(&mut self) {
        self.is_sync_due = true;
    }

    pub(super) fn mark_exclusive(&mut self) {
        self.needs_exclusive_mark = true;
    }

    pub(super) fn request_measurement(&mut self) {
        self.measure_at = self.end;
    }

    pub(super) fn finish_measurement(&mut self, free_bytes: u64) {
        let interval_bytes = (free_bytes / MEASUREMENTS_PER_FREE_SPACE)
            .clamp(MEASUREMENT_INTERVAL_BYTES_MIN, MEASUREMENT_INTERVAL_BYTES_MAX);
        self.measure_at = self.end + interval_bytes;
        self.headroom_bytes_max = (free_bytes / FREE_BYTES_PER_HEADROOM_BYTE).min(HEADROOM_BYTES_MAX);
    }

    pub(super) fn begin_rewrite(&mut self, file: SharedFile, shared: &Arc<Shared>) {
        if self.segment.len() > 0 {
            self.end_segment(shared);
        }
        self.rewritten = Some(Appender::new(file, 0, self.end));
    }

    pub(super) fn request_install(&mut self, id: RewriteId, format: BaseFormat) {
        self.install = Some((id, format));
    }

    /// Stops appending to the rewrite's file and returns it, unless the manifest may already list it.
    pub(super) fn abort_rewrite(&mut self) -> Option<SharedFile> {
        self.install = None;
        match self.running {
            Some(RunningJob::Install(_)) => return None,
            Some(RunningJob::Sync { is_listed: false, .. }) => self.running = Some(RunningJob::Obsolete),
            _ => {}
        }
        self.rewritten.take().map(|file| file.file())
    }

    /// Returns whether a failed fsync may have left a hole in the listed file.
    pub(super) fn is_damaged(&self) -> bool {
        self.listed.as_ref().is_some_and(Appender::is_damaged)
    }

    pub(super) fn awaits_job(&self) -> bool {
        self.running.is_some()
    }

    /// Returns the file whose fsync makes the stream durable.
    fn current(&self) -> Option<&Appender> {
        self.listed.as_ref().or(self.rewritten.as_ref())
    }

    /// Writes the queued chunks, unless a failed write is not yet due for its retry.
    pub(super) fn write(&mut self, now_us: u64, shared: &Arc<Shared>) {
        let is_period_over = now_us >= self.sync_timer_us + FSYNC_INTERVAL_US;
        if is_period_over || self.is_sync_due || self.fsync == FsyncPolicy::Always {
            self.sum_new_commands(shared);
        }
        for failure in
            self.write_failure.iter_mut().chain(&mut self.sync_failure).chain(&mut self.headroom_failure)
        {
            failure.retry_at_us.take_if(|retry_at_us| *retry_at_us <= now_us);
        }
        if self.write_failure.as_ref().is_none_or(|failure| failure.retry_at_us.is_none()) {
            self.write_failure = self.flush(shared).err().map(|error| Failure::new(error, now_us));
        } else if let Some(file) = self.rewritten.as_mut().filter(|_| self.install.is_some()) {
            // The rewrite can end the failure. After another error, `next_job` fails the installation.
            let _ = file.flush(false, &shared.write_latency);
        }
        let written = self.listable_files().map(|file| file.written().offset).min();
        let written =
            written.unwrap_or_else(|| self.current().map_or(self.end, |file| file.written().offset));
        let written_before = self.progress.written.swap(written, Ordering::SeqCst);
        self.keep_headroom(written.saturating_sub(written_before), now_us);
        self.publish_allocation(written_before, shared);
        let size_bytes = self.earlier_files_bytes + self.current().map_or(0, Appender::len);
        self.progress.size_bytes.store(size_bytes, Ordering::Relaxed);
        // With `no-appendfsync-on-rewrite`, replies do not wait for the disk during a snapshot, even under
        // `always`.
        let skips_fsync = self.fsync == FsyncPolicy::Always && self.is_fsync_suspended;
        if self.current().is_none() {
            self.sync_failure = None;
            self.progress.advance_synced(written, shared);
        } else if skips_fsync && self.sync_failure.is_none() && !self.is_damaged() {
            self.progress.advance_synced(written, shared);
        }
        self.report_failure(shared);
    }

    fn flush(&mut self, shared: &Shared) -> io::Result<()> {
        // No reply has been sent for an unsynced chunk under `always`, so it is kept for a second attempt.
        let retains = self.fsync == FsyncPolicy::Always && !self.is_fsync_suspended;
        let is_next = self.listed.is_none() || matches!(self.running, Some(RunningJob::Install(_)));
        let latency = &shared.write_latency;
        let listed = self.listed.as_mut().map_or(Ok(()), |file| file.flush(retains, latency));
        let rewritten =
            self.rewritten.as_mut().map_or(Ok(()), |file| file.flush(retains && is_next, latency));
        listed.and(rewritten)
    }

    fn keep_headroom(&mut self, batch_bytes: u64, now_us: u64) {
        if self.headroom_failure.as_ref().is_some_and(|failure| failure.retry_at_us.is_some()) {
            return;
        }
        // A busy node thus has enough headroom for a short stall of the disk.
        let log_bytes = self.listed.as_ref().map_or(0, Appender::len);
        let wanted_bytes = (HEADROOM_BATCHES * batch_bytes).max(log_bytes / 2).min(self.headroom_bytes_max);
        self.headroom_bytes = self.headroom_bytes.max(wanted_bytes);
        if self.fsync == FsyncPolicy::Always {
            self.headroom_failure = None;
            return;
        }
        let error = self.listed.as_mut().and_then(|file| file.keep_headroom(self.headroom_bytes).err());
        self.headroom_failure = error.map(|error| Failure::new(error, now_us));
        let is_installing = self.is_installing();
        if let Some(file) = self.rewritten.as_mut().filter(|_| is_installing) {
            // After an error, replies wait until the installation has freed the old files.
            let _ = file.keep_headroom(self.headroom_bytes);
        }
    }

    fn is_installing(&self) -> bool {
        self.install.is_some() || matches!(self.running, Some(RunningJob::Install(_)))
    }

    /// Returns the files that the manifest may list after a crash.
    fn listable_files(&self) -> impl Iterator<Item = &Appender> {
        self.listed.iter().chain(self.rewritten.iter().filter(|_| self.is_installing()))
    }

    /// Returns the stream offset up to which every file that the manifest may list has disk space.
    fn allocated_offset(&self) -> u64 {
        let ends = self.listable_files().map(|file| {
            let annotations_bytes = ANNOTATIONS_BYTES + file.headroom_bytes() / BYTES_PER_CHECKSUM_BYTE;
            file.written().offset + file.headroom_bytes().saturating_sub(annotations_bytes)
        });
        ends.min().unwrap_or(u64::MAX)
    }

    /// Wakes the data thread if a reply has been waiting for this write or this allocation.
    fn publish_allocation(&self, written_before: u64, shared: &Shared) {
        let (progress, allocated) = (&self.progress, self.allocated_offset());
        let allocated_before = progress.allocated.swap(allocated, Ordering::SeqCst);
        let has_advanced =
            allocated > allocated_before || progress.written.load(Ordering::Relaxed) > written_before;
        if has_advanced && written_before.min(allocated_before) < progress.awaited.load(Ordering::SeqCst) {
            shared.waker.wake();
        }
    }

    fn report_failure(&mut self, shared: &Shared) {
        let failure =
            self.write_failure.as_ref().or(self.sync_failure.as_ref()).or(self.headroom_failure.as_ref());
        let error = failure.map(|failure| &failure.error);
        if error.is_some() || self.is_failure_reported {
            self.progress.set_failure(error);
        }
        if std::mem::replace(&mut self.is_failure_reported, error.is_some()) != error.is_some() {
            log_lines::add(&match error {
                Some(error) => format!("cannot write the append-only file, so writes are refused: {error}"),
                None => "the append-only file is writable again".to_owned(),
            });
            shared.waker.wake();
        }
    }

    /// Applies the fsync policy. `busy_since_us` is when the sync thread started its running job.
    pub(super) fn schedule_sync(&mut self, now_us: u64, busy_since_us: Option<u64>) {
        let Some(timer_us) = self.sync_deadline_us() else { return };
        let is_period_over = now_us >= timer_us;
        if is_period_over {
            self.sync_timer_us = now_us;
            let is_disk_slow = busy_since_us.is_some_and(|since_us| now_us >= since_us + FSYNC_INTERVAL_US);
            if is_disk_slow || self.is_fsync_suspended {
                self.progress.delayed_syncs.fetch_add(1, Ordering::Relaxed);
            }
        }
        self.is_sync_due |= !self.is_fsync_suspended && (is_period_over || self.fsync == FsyncPolicy::Always);
    }

    fn sync_deadline_us(&self) -> Option<u64> {
        let is_pending = self.fsync != FsyncPolicy::No && self.current().is_some_and(Appender::is_dirty);
        is_pending.then_some(self.sync_timer_us + FSYNC_INTERVAL_US)
    }

    /// Returns when [`OpenFiles::write`] must run again without a request.
    pub(super) fn next_timer_us(&self) -> Option<u64> {
        let failures = self.write_failure.iter().chain(&self.sync_failure).chain(&self.headroom_failure);
        failures.filter_map(|failure| failure.retry_at_us).chain(self.sync_deadline_us()).min()
    }

    /// Returns the installation, measurement or fsync that is due. The sync thread must be idle.
    pub(super) fn next_job(&mut self, now_us: u64, events: &mut Vec<Event>) -> Option<Job> {
        if let Some((id, format)) = self.install.take() {
            if let Some(file) = self.rewritten.as_ref().filter(|file| file.is_flushed() && !file.is_damaged())
            {
                self.running = Some(RunningJob::Install(file.written()));
                return Some(Job::Install { id, format, incremental: Some(file.file()) });
            }
            let error = io::Error::other("the new incremental file could not be written");
            events.push(Event::Installed(id, Err(error)));
        }
        let file = self.current()?;
        if self.end >= self.measure_at {
            return Some(Job::MeasureSpace { log_bytes: file.len() });
        }
        let marks_exclusive = self.needs_exclusive_mark && file.is_flushed();
        let is_behind = file.is_dirty()
            || (!file.is_damaged() && self.progress.synced.load(Ordering::Relaxed) < file.written().offset);
        let is_due = match &self.sync_failure {
            Some(failure) => failure.retry_at_us.is_none(),
            None => marks_exclusive || (self.is_sync_due && is_behind),
        };
        let (point, is_damaged, file) = (file.written(), file.is_damaged(), file.file());
        self.is_sync_due = false;
        if !is_due {
            return None;
        }
        self.running = Some(RunningJob::Sync { point, is_listed: self.listed.is_some(), marks_exclusive });
        self.sync_timer_us = now_us;
        self.progress.syncing.store(true, Ordering::Relaxed);
        let offset = (!is_damaged).then_some(point.offset);
        Some(Job::Sync { file, offset, marks_exclusive, progress: Arc::clone(&self.progress) })
    }

    pub(super) fn finish_sync(
        &mut self,
        result: Result<(), SyncError>,
        now_us: u64,
        events: &mut Vec<Event>,
    ) {
        self.progress.syncing.store(false, Ordering::Relaxed);
        let Some(RunningJob::Sync { point, marks_exclusive, .. }) = self.running.take() else { return };
        let Some(file) = self.listed.as_mut().or(self.rewritten.as_mut()) else { return };
        self.sync_failure = match result {
            Ok(()) => {
                file.record_sync(point);
                self.needs_exclusive_mark &= !marks_exclusive;
                None
            }
            Err(SyncError::Manifest(error)) => Some(Failure::new(error, now_us)),
            Err(SyncError::File(error)) => {
                file.record_failed_sync();
                events.extend(file.is_damaged().then_some(Event::RewriteNeeded));
                Some(Failure::new(error, now_us))
            }
        };
    }

    /// Continues with the rewrite's file if the manifest lists it after a base of `base_bytes`, and with the
    /// old file otherwise. Returns the file that is no longer needed.
    pub(super) fn finish_install(&mut self, base_bytes: Option<u64>) -> Option<SharedFile> {
        let Some(RunningJob::Install(point)) = self.running.take() else { return None };
        let mut file = self.rewritten.take()?;
        let Some(base_bytes) = base_bytes else { return Some(file.file()) };
        file.record_sync(point);
        // The next fsync publishes the durable offset, after it has checked that the manifest is durable too.
        self.is_sync_due = true;
        // A write error of the old file no longer matters.
        (self.write_failure, self.headroom_failure, self.headroom_bytes) = (None, None, HEADROOM_BYTES_MIN);
        self.list(file, base_bytes)
    }
}
