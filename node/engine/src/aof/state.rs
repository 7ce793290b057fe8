//! The data thread's side of the AOF.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use rustix::event::{EventfdFlags, eventfd};

use super::directory::Directory;
use super::lines::{EndLine, Mark};
use super::order::{Beginning, Event, Order, Progress};
use super::rewrite::Rewrites;
use super::seconds::Seconds;
use super::task::Task;
use super::thread::AofThread;
use crate::clock::Now;
use crate::config::Fsync;
use crate::rdb::write::ReplicationInfo;
use crate::replication::{Log, write_command};

/// The stream is batched for at most this long, or up to this size, before the writer thread is woken. There
/// is no batching if replies wait for the fsync.
const GATHERED_US: u64 = 1_000;
const GATHERED_BYTES: u64 = 256 << 10;
/// A position marker is repeated after this many stream bytes, so that one can always be found near the end
/// of the file.
pub(super) const MARK_EVERY_BYTES: u64 = 16 << 20;
/// Backpressure threshold: the data thread blocks while more bytes than this await the writer.
const WAITING_BYTES_MAX: u64 = 64 << 20;

/// The data thread's handle to the AOF. It owns the writer thread while the AOF is enabled.
#[derive(Debug, Default)]
pub struct Aof {
    thread: Option<AofThread>,
    /// An eventfd that becomes readable when a background thread has an event or progress to report.
    /// Successive threads share it.
    wake: Option<Arc<OwnedFd>>,
    fsync: Fsync,
    /// The stream offset up to which data has been passed to the writer thread.
    handed: u64,
    /// The start of the current batch, in microseconds on the monotonic clock.
    gathered_since_us: u64,
    /// True while fsync is suspended because a snapshot is being written (`no-appendfsync-on-rewrite`).
    spares_disk: bool,
    /// True until the first rewrite completes. The files on disk cannot be loaded before then.
    beginning: bool,
    pub(super) seconds: Seconds,
    /// The replication position in the latest position marker.
    said: Option<ReplicationInfo>,
    /// The background task that post-processes a finished snapshot.
    pub(super) task: Option<Task>,
    pub rewrites: Rewrites,
}

/// AOF statistics for `INFO`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// The total size of all files, and the size of the base after the last rewrite or at startup.
    pub current_bytes: u64,
    pub base_bytes: u64,
    /// Bytes that were passed to the writer thread but are not written yet.
    pub waiting_bytes: u64,
    pub syncing: bool,
    pub delayed_syncs: u64,
}

impl Aof {
    /// Returns true if the AOF is enabled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.thread.is_some()
    }

    /// Returns true if the files hold the complete dataset, up to the offset passed to the writer thread.
    pub fn can_be_loaded(&self) -> bool {
        self.is_on() && !self.beginning
    }

    /// Returns the offset up to which the files are durable, or `None` if they cannot be loaded.
    pub fn loadable_offset(&self) -> Option<u64> {
        self.can_be_loaded().then(|| self.synced_offset())
    }

    /// Starts appending the stream from `offset` to the files that were loaded. With `anew`, appends to new
    /// files instead, which replace the old ones when the first rewrite completes.
    ///
    /// # Errors
    /// Fails if the files cannot be opened.
    pub fn begin(&mut self, directory: Directory, anew: bool, fsync: Fsync, offset: u64) -> io::Result<()> {
        self.thread = None;
        // Only one thread at a time may modify the manifest.
        self.stop_task();
        let wake = self.waker()?;
        let base = directory.manifest().base.as_ref().map(|file| directory.path_of(&file.name));
        let base_bytes =
            base.filter(|_| !anew).and_then(|path| path.metadata().ok()).map_or(0, |data| data.len());
        let thread = AofThread::start(Beginning { directory, anew, fsync, offset }, wake)?;
        self.rewrites.base_bytes = base_bytes;
        (self.fsync, self.handed, self.beginning, self.spares_disk) = (fsync, offset, anew, false);
        self.seconds.begin_file();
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

    /// Flushes and fsyncs the stream, then stops the writer thread. `place` is recorded as the replication
    /// position for the next startup.
    pub fn end(&mut self, log: &Log, place: ReplicationInfo) {
        self.hand_over(log);
        let is_followed = place.is_followed;
        let mut bytes = Mark { place: place.clone(), skipped_bytes: 0 }.write();
        if is_followed {
            bytes.extend(EndLine { place, tail_bytes: 0 }.write());
        }
        self.send(Order::Append { bytes, end: self.handed });
        self.thread = None;
        self.beginning = false;
    }

    /// Returns true if the batched stream data should now be passed to the writer thread. Waking that thread
    /// for every batch of requests would cost as much as executing them.
    #[inline]
    pub fn is_hand_over_due(&mut self, log: &Log, now_us: u64) -> bool {
        let gained = log.end() - self.handed;
        if self.fsync == Fsync::Always || gained >= GATHERED_BYTES {
            return true;
        }
        let due = now_us >= self.gathered_since_us + GATHERED_US;
        if due || gained == 0 {
            self.gathered_since_us = now_us;
        }
        due
    }

    /// Returns the monotonic deadline for passing the batch to the writer thread, or `None` if the batch is
    /// empty.
    #[inline]
    pub fn hand_over_due_us(&self, log: &Log) -> Option<u64> {
        (self.is_on() && log.end() > self.handed).then_some(self.gathered_since_us + GATHERED_US)
    }

    /// Passes all new stream data to the writer thread.
    #[inline]
    pub fn hand_over(&mut self, log: &Log) {
        if let Some(thread) = &self.thread
            && log.end() > self.handed
        {
            let end = log.end();
            if !log.reaches(self.handed) {
                // The log was trimmed too early, which is a bug. A rewrite restores the missing data.
                self.rewrites.doubt();
            }
            let mut bytes = self.seconds.take_line().map(String::into_bytes).unwrap_or_default();
            bytes.reserve_exact((end - self.handed) as usize);
            log.pieces_from(self.handed).for_each(|piece| bytes.extend_from_slice(piece));
            if let Some(place) =
                self.said.as_mut().filter(|place| end - place.offset as u64 >= MARK_EVERY_BYTES)
            {
                place.offset = end as i64;
                bytes.extend(Mark { place: place.clone(), skipped_bytes: 0 }.write());
            }
            thread.send(Order::Append { bytes, end });
            self.handed = end;
            // Backpressure: block while more than `WAITING_BYTES_MAX` await the writer. The wait ends if the
            // writer fails, because client writes are rejected in that state anyway.
            thread.progress.wait_written(end.saturating_sub(WAITING_BYTES_MAX));
        }
    }

    /// Blocks until the whole stream is written and fsynced, or the writer has failed.
    pub fn drain(&mut self, log: &Log) {
        self.hand_over(log);
        if let Some(thread) = &self.thread {
            thread.send(Order::Follow(self.fsync));
            thread.progress.wait_synced(self.handed);
        }
    }

    /// Sets the timestamp annotation for subsequent commands, if the second has changed.
    #[inline]
    pub fn set_timestamp(&mut self, log: &Log, unix_s: i64) {
        if self.is_on() && self.seconds.is_over(unix_s) {
            // Earlier commands must precede the new annotation.
            self.hand_over(log);
            self.seconds.begin(unix_s);
        }
    }

    /// Stops writing timestamp annotations.
    pub fn stop_timestamps(&mut self) {
        self.seconds.stop();
    }

    /// Returns the offset before which the AOF no longer needs the log.
    #[inline]
    pub fn position(&self) -> Option<u64> {
        self.thread.as_ref().map(|_| self.handed)
    }

    /// Applies a new `appendfsync` policy.
    pub fn set_fsync(&mut self, fsync: Fsync) {
        if self.fsync != fsync {
            self.fsync = fsync;
            self.send(Order::Follow(fsync));
        }
    }

    /// Suspends or resumes fsync (`no-appendfsync-on-rewrite`).
    #[inline]
    pub fn spare_disk(&mut self, spare: bool) {
        if self.spares_disk != spare {
            self.spares_disk = spare;
            self.send(Order::Spare(spare));
        }
    }

    /// Returns true under `appendfsync always`: replies to writes wait for the fsync.
    #[inline]
    pub fn defers_replies(&self) -> bool {
        self.thread.is_some() && self.fsync == Fsync::Always
    }

    /// Returns the offset up to which replies may be sent without waiting for an fsync.
    pub fn durable_offset(&self) -> u64 {
        if self.defers_replies() { self.synced_offset() } else { u64::MAX }
    }

    /// Returns the offset up to which the stream has been fsynced, or 0 if the AOF is disabled.
    pub fn synced_offset(&self) -> u64 {
        self.progress().map_or(0, |progress| progress.synced.load(Ordering::Acquire))
    }

    /// Returns the error message if the AOF is currently unwritable.
    #[inline]
    pub fn failure(&self) -> Option<String> {
        self.progress()?.failure()
    }

    /// Returns the eventfd that becomes readable when a background thread has something to report.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.wake.as_ref().map(|wake| wake.as_fd())
    }

    /// Returns the AOF statistics for `INFO`.
    pub fn sizes(&self) -> Sizes {
        let Some(progress) = self.progress() else { return Sizes::default() };
        Sizes {
            current_bytes: progress.size_bytes.load(Ordering::Relaxed),
            base_bytes: self.rewrites.base_bytes,
            waiting_bytes: self.handed.saturating_sub(progress.written.load(Ordering::Relaxed)),
            syncing: progress.syncing.load(Ordering::Relaxed),
            delayed_syncs: progress.delayed.load(Ordering::Relaxed),
        }
    }

    /// Returns the number of stream bytes that are not yet written, including those not yet passed to the
    /// writer thread.
    pub fn unwritten_bytes(&self, log: &Log) -> u64 {
        self.progress()
            .map_or(0, |progress| log.end().saturating_sub(progress.written.load(Ordering::Relaxed)))
    }

    /// Returns true until the first rewrite has completed.
    pub fn is_beginning(&self) -> bool {
        self.beginning
    }

    pub fn note_begun(&mut self) {
        self.beginning = false;
    }

    pub(super) fn send(&self, order: Order) {
        if let Some(thread) = &self.thread {
            thread.send(order);
        }
    }

    /// Records that the running rewrite failed, and discards its temporary base.
    pub fn give_up_rewrite(&mut self, now: Now) {
        self.send(Order::GiveUp);
        self.rewrites.end(false, now);
    }

    pub fn take_events(&mut self) -> Vec<Event> {
        if let Some(wake) = &self.wake {
            let _ = rustix::io::read(wake, &mut [0u8; 8]);
        }
        let mut events = self.thread.as_ref().map(AofThread::take_events).unwrap_or_default();
        events.extend(self.task.take_if(|task| task.is_over()).map(Task::end));
        events
    }

    pub fn temporary_base(&self) -> Option<PathBuf> {
        self.thread.as_ref().map(|thread| thread.temporary_base.clone())
    }

    /// Rotates to a new incremental file and writes its header with [`Self::begin_file`].
    pub fn switch(&mut self, log: &Log, place: ReplicationInfo, db: Option<usize>) {
        self.hand_over(log);
        self.send(Order::Switch);
        self.seconds.begin_file();
        self.begin_file(place, db);
    }

    /// Writes a position marker and a `SELECT` of `db`, the stream's current database, so that the following
    /// commands can be replayed without the earlier ones.
    pub fn begin_file(&mut self, place: ReplicationInfo, db: Option<usize>) {
        let (mut bytes, mut selection) = (Vec::new(), Vec::new());
        if let Some(db) = db {
            bytes.extend(self.seconds.take_line().unwrap_or_default().into_bytes());
            write_command(&mut selection, [b"SELECT", db.to_string().as_bytes()].into_iter());
        }
        bytes.extend(Mark { place: place.clone(), skipped_bytes: selection.len() as u64 }.write());
        self.said = Some(place);
        bytes.extend(selection);
        self.send(Order::Append { bytes, end: self.handed });
        self.send(Order::Claim);
    }

    /// Writes a marker that sets a new replication position for the following commands.
    pub fn say_place(&mut self, place: ReplicationInfo) {
        let bytes = Mark { place: place.clone(), skipped_bytes: 0 }.write();
        self.said = Some(place);
        self.send(Order::Append { bytes, end: self.handed });
    }

    fn progress(&self) -> Option<&Progress> {
        self.thread.as_ref().map(|thread| &*thread.progress)
    }
}
