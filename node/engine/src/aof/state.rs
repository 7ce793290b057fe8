//! The append-only file, as the data thread sees it.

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

/// How long, and how much of, the stream is gathered before the thread is woken for it, unless a client waits.
const GATHERED_US: u64 = 1_000;
const GATHERED_BYTES: u64 = 256 << 10;
/// Bytes of the stream after which a file says the place again, so that it is found in the end of the file.
pub(super) const MARK_EVERY_BYTES: u64 = 16 << 20;
/// Bytes that may wait for the disk before the data thread does.
const WAITING_BYTES_MAX: u64 = 64 << 20;

/// The append-only file: off, or with a thread that writes it.
#[derive(Debug, Default)]
pub struct Aof {
    thread: Option<AofThread>,
    /// Readable when the thread has something to be looked at; the same for all threads, one after the other.
    wake: Option<Arc<OwnedFd>>,
    fsync: Fsync,
    /// Offset in the stream up to which the thread has been given it.
    handed: u64,
    /// Since when something may wait to be handed over, on the monotonic clock in microseconds.
    gathered_since_us: u64,
    /// Whether the thread was ordered not to sync, because an image is being written (`no-appendfsync-on-rewrite`).
    spares_disk: bool,
    /// Nothing on the disk can be loaded until the first rewrite is over.
    beginning: bool,
    pub(super) seconds: Seconds,
    /// The place that the file has said last.
    said: Option<ReplicationInfo>,
    /// What is done with a finished image.
    pub(super) task: Option<Task>,
    pub rewrites: Rewrites,
}

/// Figures of the files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    /// Bytes of all files, and what they had after the last rewrite or at the start.
    pub current_bytes: u64,
    pub base_bytes: u64,
    /// Bytes that were handed over and are not written yet.
    pub waiting_bytes: u64,
    pub syncing: bool,
    pub delayed_syncs: u64,
}

impl Aof {
    /// Whether there is one.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.thread.is_some()
    }

    /// Whether all data is in the files, as far as the thread has been given it.
    pub fn can_be_loaded(&self) -> bool {
        self.is_on() && !self.beginning
    }

    /// Offset up to which the files last, if they can be loaded.
    pub fn loadable_offset(&self) -> Option<u64> {
        self.can_be_loaded().then(|| self.synced_offset())
    }

    /// Begin to append the stream, which is at `offset`: to the files that were loaded, or `anew` to files that replace
    /// them when the first rewrite is over.
    ///
    /// # Errors
    /// The files can't be opened.
    pub fn begin(&mut self, directory: Directory, anew: bool, fsync: Fsync, offset: u64) -> io::Result<()> {
        self.thread = None;
        // The manifest is one thread's at a time.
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

    /// What is readable when there is something to be looked at.
    pub(super) fn waker(&mut self) -> io::Result<Arc<OwnedFd>> {
        let wake = match self.wake.take() {
            Some(wake) => wake,
            None => Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?),
        };
        Ok(self.wake.insert(wake).clone())
    }

    /// Write and sync what there is, and stop; `place` is where the data stands, for the next start.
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

    /// Whether it is time to give the thread what the stream has gained. Waking it for each batch of requests would take
    /// as long as running them.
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

    /// When that will be at the latest, on the monotonic clock; `None` while nothing is gathered.
    #[inline]
    pub fn hand_over_due_us(&self, log: &Log) -> Option<u64> {
        (self.is_on() && log.end() > self.handed).then_some(self.gathered_since_us + GATHERED_US)
    }

    /// Give the thread what the stream has gained.
    #[inline]
    pub fn hand_over(&mut self, log: &Log) {
        if let Some(thread) = &self.thread
            && log.end() > self.handed
        {
            let end = log.end();
            if !log.reaches(self.handed) {
                // Whoever has dropped that was wrong to. An image makes up for it.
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
            // Whoever writes faster than the disk does so at the disk's pace from here on. While nothing can be
            // written, no client may change anything either.
            thread.progress.wait_written(end.saturating_sub(WAITING_BYTES_MAX));
        }
    }

    /// Write and sync what there is, as far as that is possible.
    pub fn drain(&mut self, log: &Log) {
        self.hand_over(log);
        if let Some(thread) = &self.thread {
            thread.send(Order::Follow(self.fsync));
            thread.progress.wait_synced(self.handed);
        }
    }

    /// Have the file say when what comes next was done, if that is another second than before.
    #[inline]
    pub fn set_timestamp(&mut self, log: &Log, unix_s: i64) {
        if self.is_on() && self.seconds.is_over(unix_s) {
            // What was done before stands before the line.
            self.hand_over(log);
            self.seconds.begin(unix_s);
        }
    }

    /// Write no more timestamps.
    pub fn stop_timestamps(&mut self) {
        self.seconds.stop();
    }

    /// Offset up to which the log is no longer needed here.
    #[inline]
    pub fn position(&self) -> Option<u64> {
        self.thread.as_ref().map(|_| self.handed)
    }

    /// Follow the setting.
    pub fn set_fsync(&mut self, fsync: Fsync) {
        if self.fsync != fsync {
            self.fsync = fsync;
            self.send(Order::Follow(fsync));
        }
    }

    /// Leave syncs out from now on, or no longer.
    #[inline]
    pub fn spare_disk(&mut self, spare: bool) {
        if self.spares_disk != spare {
            self.spares_disk = spare;
            self.send(Order::Spare(spare));
        }
    }

    /// Whether a write is to be answered only when it lasts.
    #[inline]
    pub fn defers_replies(&self) -> bool {
        self.thread.is_some() && self.fsync == Fsync::Always
    }

    /// Up to where replies need not wait for the disk.
    pub fn durable_offset(&self) -> u64 {
        if self.defers_replies() { self.synced_offset() } else { u64::MAX }
    }

    /// Up to where the stream lasts; 0 without an append-only file.
    pub fn synced_offset(&self) -> u64 {
        self.progress().map_or(0, |progress| progress.synced.load(Ordering::Acquire))
    }

    /// Why nothing can be written, if that is so.
    #[inline]
    pub fn failure(&self) -> Option<String> {
        self.progress()?.failure()
    }

    /// The descriptor that is readable when there is something to be looked at.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.wake.as_ref().map(|wake| wake.as_fd())
    }

    /// What INFO shows of the files.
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

    /// Bytes of the stream that are not in the files yet, handed over or not.
    pub fn unwritten_bytes(&self, log: &Log) -> u64 {
        self.progress()
            .map_or(0, |progress| log.end().saturating_sub(progress.written.load(Ordering::Relaxed)))
    }

    /// Whether the first rewrite is not over yet.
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

    /// The rewrite that was being made has come to nothing.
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

    /// Go on in a new file, from here on, as [`Self::begin_file`] has it.
    pub fn switch(&mut self, log: &Log, place: ReplicationInfo, db: Option<usize>) {
        self.hand_over(log);
        self.send(Order::Switch);
        self.seconds.begin_file();
        self.begin_file(place, db);
    }

    /// Have the file say where the data stands, and select `db`, the database that the stream has selected by now: a
    /// reader of only what follows does not know.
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

    /// Have the file say that the data has another place from here on.
    pub fn say_place(&mut self, place: ReplicationInfo) {
        let bytes = Mark { place: place.clone(), skipped_bytes: 0 }.write();
        self.said = Some(place);
        self.send(Order::Append { bytes, end: self.handed });
    }

    fn progress(&self) -> Option<&Progress> {
        self.thread.as_ref().map(|thread| &*thread.progress)
    }
}
