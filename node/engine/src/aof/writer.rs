//! The logic of the AOF writer thread: appending, fsyncing and rotating files.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::directory::create;
use super::order::{Beginning, Event, Order, Progress};
use super::tail::Tail;
use crate::aof::directory::Directory;
use crate::config::Fsync;
use crate::log_lines;

/// The interval between fsyncs under `everysec`, and between retries after a failure.
const SECOND_US: u64 = 1_000_000;
/// Up to this total size, coalescing chunks is cheaper than one system call per chunk.
const TOGETHER_BYTES_MAX: usize = 64 << 10;

/// Owns the AOF directory and the current incremental file. It is independent of threads and clocks: the
/// caller supplies the requests and the time.
pub(super) struct Writer {
    directory: Directory,
    /// True until the first rewrite completes. Meanwhile, data goes to a temporary file that the manifest
    /// does not list.
    anew: bool,
    tail: Tail,
    /// Total size of the files that precede the current incremental file.
    before_bytes: u64,
    fsync: Fsync,
    spare: bool,
    queue: VecDeque<Order>,
    /// Under `appendfsync always`, the chunks that are written but not yet fsynced. They are retried if the
    /// fsync fails.
    unsynced: VecDeque<Order>,
    written: u64,
    synced_at_us: u64,
    /// The time of the last attempt, if it failed.
    failed_at_us: Option<u64>,
    progress: Arc<Progress>,
    events: Vec<Event>,
}

impl Writer {
    /// Opens the last incremental file, or creates one.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub fn begin(beginning: Beginning, progress: Arc<Progress>) -> io::Result<Self> {
        let Beginning { mut directory, anew, fsync, offset } = beginning;
        directory.create_folder()?;
        let (file, length) = if anew {
            (create(&directory.temporary_incremental())?, 0)
        } else {
            directory.delete_history();
            match directory.open_incremental()? {
                Some(file) => {
                    let length = file.metadata()?.len();
                    (file, length)
                }
                None => (directory.create_incremental()?, 0),
            }
        };
        let sizes = directory.replayed().into_iter().map(|path| fs::metadata(path).map(|data| data.len()));
        let total: u64 = if anew { 0 } else { sizes.sum::<io::Result<u64>>()? };
        let tail = Tail::new(Box::new(file), length);
        progress.set_written(offset);
        progress.set_synced(offset);
        progress.size_bytes.store(total, Ordering::Relaxed);
        Ok(Self {
            directory,
            anew,
            tail,
            before_bytes: total - length,
            fsync,
            spare: false,
            queue: VecDeque::new(),
            unsynced: VecDeque::new(),
            written: offset,
            synced_at_us: 0,
            failed_at_us: None,
            progress,
            events: Vec::new(),
        })
    }

    /// Queues a request for [`Writer::work`].
    pub fn take(&mut self, order: Order) {
        self.queue.push_back(order);
    }

    /// Processes the queued requests and returns the resulting events.
    pub fn work(&mut self, now_us: u64) -> Vec<Event> {
        if self.failed_at_us.is_none_or(|failed_us| now_us.saturating_sub(failed_us) >= SECOND_US) {
            let result = self.try_work(now_us);
            if let Err(error) = &result {
                if self.failed_at_us.is_none() {
                    log_lines::add(&format!(
                        "cannot write the append-only file, so writes are refused: {error}"
                    ));
                }
                self.failed_at_us = Some(now_us);
                self.progress.set_failure(Some(error));
            } else if self.failed_at_us.take().is_some() {
                log_lines::add("the append-only file is writable again");
                self.progress.set_failure(None);
            }
        }
        std::mem::take(&mut self.events)
    }

    /// Returns the durable offset and whether the writer has failed. The data thread must be woken when
    /// either changes.
    pub fn state(&self) -> (u64, bool) {
        (self.progress.synced.load(Ordering::Relaxed), self.failed_at_us.is_some())
    }

    /// Returns the microseconds until the next periodic fsync or retry, if one is pending.
    pub fn idle_us(&self, now_us: u64) -> Option<u64> {
        let due_us = match self.failed_at_us {
            Some(failed_us) => failed_us + SECOND_US,
            None if self.fsync == Fsync::EverySecond && self.tail.is_dirty() => self.synced_at_us + SECOND_US,
            None => return None,
        };
        Some(due_us.saturating_sub(now_us))
    }

    /// Makes a final attempt to write and fsync all queued data.
    pub fn finish(mut self) {
        if let Err(error) = self.try_work(u64::MAX).and_then(|()| self.sync(u64::MAX)) {
            log_lines::add(&format!("cannot flush the last writes to the append-only file: {error}"));
        }
    }

    fn try_work(&mut self, now_us: u64) -> io::Result<()> {
        self.append_together();
        while let Some(order) = self.queue.pop_front() {
            match order {
                Order::Append { bytes, end } => self.append(bytes, end, now_us)?,
                Order::Follow(fsync) => {
                    self.fsync = fsync;
                    self.sync(now_us)?;
                }
                Order::Spare(spare) => self.spare = spare,
                Order::Claim => self.claim(now_us)?,
                Order::Switch => {
                    let result = self.switch(now_us);
                    self.events.push(Event::Switched(result));
                }
                Order::Install(format) => {
                    let result = self.directory.install_base(format, 1, self.anew);
                    if let Ok(base_bytes) = result {
                        self.anew = false;
                        self.before_bytes = base_bytes;
                        self.publish_size();
                        self.directory.delete_history();
                    }
                    self.events.push(Event::Installed(result));
                }
                Order::GiveUp => {
                    // A failure is harmless, because the next rewrite overwrites the file.
                    let _ = fs::remove_file(self.directory.temporary_base());
                }
            }
        }
        self.sync_if_due(now_us)
    }

    fn claim(&mut self, now_us: u64) -> io::Result<()> {
        if self.anew || self.directory.manifest().is_ours() {
            return Ok(());
        }
        // Requeue the request so that, on failure, it is retried after any chunks that must be appended
        // again.
        self.queue.push_front(Order::Claim);
        // Fsync the marker first. If only the manifest flag survived a crash, commands that another server
        // appended would be mistaken for the stream.
        self.sync(now_us)?;
        self.directory.claim()?;
        self.queue.pop_front();
        Ok(())
    }

    /// Coalesces the small chunks that arrived during the last fsync into one write. On failure they stay
    /// queued and are retried individually, so that some may succeed and the error is reported there.
    fn append_together(&mut self) {
        let (mut bytes, mut count, mut end) = (Vec::new(), 0, 0);
        for order in &self.queue {
            match order {
                Order::Append { bytes: piece, end: to }
                    if bytes.len() + piece.len() <= TOGETHER_BYTES_MAX =>
                {
                    bytes.extend_from_slice(piece);
                    (count, end) = (count + 1, *to);
                }
                _ => break,
            }
        }
        if count > 1 && self.tail.append(&bytes).is_ok() {
            self.queue.drain(..count);
            self.note_written(bytes, end);
        }
    }

    fn append(&mut self, bytes: Vec<u8>, end: u64, now_us: u64) -> io::Result<()> {
        if let Err(error) = self.tail.append(&bytes) {
            self.queue.push_front(Order::Append { bytes, end });
            // The earlier chunks were written successfully, so still fsync them.
            return self.sync_if_due(now_us).and(Err(error));
        }
        self.note_written(bytes, end);
        Ok(())
    }

    fn note_written(&mut self, bytes: Vec<u8>, end: u64) {
        self.written = end;
        self.publish_size();
        self.progress.set_written(end);
        if self.fsync == Fsync::Always {
            self.unsynced.push_back(Order::Append { bytes, end });
        }
    }

    fn sync_if_due(&mut self, now_us: u64) -> io::Result<()> {
        match self.fsync {
            _ if self.spare => {
                let due = now_us.saturating_sub(self.synced_at_us) >= SECOND_US;
                if self.fsync == Fsync::EverySecond && due && self.tail.is_dirty() {
                    self.progress.delayed.fetch_add(1, Ordering::Relaxed);
                    self.synced_at_us = now_us;
                }
                // With `no-appendfsync-on-rewrite`, replies do not wait for the disk during a snapshot, even
                // under `always`.
                if self.fsync == Fsync::Always {
                    self.unsynced.clear();
                    self.progress.set_synced(self.written);
                }
                Ok(())
            }
            Fsync::Always => self.sync(now_us),
            Fsync::EverySecond if now_us.saturating_sub(self.synced_at_us) >= SECOND_US => self.sync(now_us),
            Fsync::EverySecond | Fsync::No => Ok(()),
        }
    }

    fn sync(&mut self, now_us: u64) -> io::Result<()> {
        self.progress.syncing.store(true, Ordering::Relaxed);
        let result = self.tail.sync();
        self.progress.syncing.store(false, Ordering::Relaxed);
        match result {
            Ok(()) => {
                self.synced_at_us = now_us;
                self.unsynced.clear();
                self.progress.set_synced(self.written);
            }
            // No reply has been sent for the unsynced chunks, and they are still in memory. Write them again.
            Err(_) if self.fsync == Fsync::Always => {
                self.tail.cut_unsynced();
                while let Some(order) = self.unsynced.pop_back() {
                    self.queue.push_front(order);
                }
            }
            Err(_) => self.events.push(Event::Doubted),
        }
        result
    }

    /// Rotates to a new incremental file. On failure, the old file stays in use.
    fn switch(&mut self, now_us: u64) -> io::Result<()> {
        if self.anew {
            // The base will contain everything that was written so far.
            self.tail = Tail::new(Box::new(create(&self.directory.temporary_incremental())?), 0);
            self.unsynced.clear();
            return Ok(());
        }
        self.sync(now_us)?;
        let file = self.directory.create_incremental()?;
        self.before_bytes += self.tail.len();
        self.tail = Tail::new(Box::new(file), 0);
        Ok(())
    }

    fn publish_size(&self) {
        self.progress.size_bytes.store(self.before_bytes + self.tail.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::super::directory::Place;
    use super::super::manifest::BaseFormat;
    use super::super::tail::tests::Disk;
    use super::*;
    use crate::testing::Scratch;

    /// The manifest line that shows that no other server has appended to the files.
    const OURS: &str = "file appendonly.aof.tripwire seq 1 type h\n";

    struct Bench {
        writer: Writer,
        disk: Disk,
        _scratch: Scratch,
        end: u64,
    }

    impl Bench {
        /// Creates a writer at stream offset 100 whose file is on a fake disk.
        fn new(fsync: Fsync) -> Self {
            let (scratch, mut writer) = begin(fsync, false);
            let disk = Disk::default();
            writer.tail = Tail::new(Box::new(disk.clone()), 0);
            Self { writer, disk, _scratch: scratch, end: 100 }
        }

        fn append(&mut self, text: &str) {
            self.end += text.len() as u64;
            self.writer.take(Order::Append { bytes: text.as_bytes().to_vec(), end: self.end });
        }

        fn marks(&self) -> (u64, u64) {
            let progress = &self.writer.progress;
            (progress.written.load(Ordering::Relaxed), progress.synced.load(Ordering::Relaxed))
        }
    }

    fn place(scratch: &Scratch) -> Place {
        Place {
            dir: scratch.path().to_owned(),
            folder: "appendonlydir".to_owned(),
            prefix: "appendonly.aof".to_owned(),
            dump: "dump.rdb".to_owned(),
        }
    }

    fn begin(fsync: Fsync, anew: bool) -> (Scratch, Writer) {
        let scratch = Scratch::new();
        let directory = Directory::fresh(place(&scratch));
        let beginning = Beginning { directory, anew, fsync, offset: 100 };
        (scratch, Writer::begin(beginning, Arc::default()).unwrap())
    }

    fn text_of(path: std::path::PathBuf) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn queued_chunks_share_one_write_and_one_fsync() {
        let mut bench = Bench::new(Fsync::Always);
        for text in ["one ", "two ", "three "] {
            bench.append(text);
        }
        bench.writer.work(1);
        assert_eq!(bench.disk.state().lasting, b"one two three ");
        assert_eq!((bench.disk.state().syncs, bench.marks()), (1, (114, 114)));
        assert_eq!(bench.disk.state().writes, 1);
        assert_eq!(bench.writer.idle_us(1), None);
    }

    #[test]
    fn everysec_fsyncs_once_per_second_and_only_when_dirty() {
        let mut bench = Bench::new(Fsync::EverySecond);
        bench.append("a");
        bench.writer.work(SECOND_US);
        assert_eq!(bench.marks(), (101, 101));
        bench.append("b");
        bench.writer.work(SECOND_US + 10);
        assert_eq!((bench.marks(), bench.writer.idle_us(SECOND_US + 10)), ((102, 101), Some(SECOND_US - 10)));
        bench.writer.work(2 * SECOND_US);
        assert_eq!((bench.marks(), bench.writer.idle_us(2 * SECOND_US)), ((102, 102), None));
        bench.append("c");
        bench.writer.finish();
        assert_eq!(bench.disk.state().lasting, b"abc");
    }

    #[test]
    fn full_disk_is_retried_every_second_without_lost_or_torn_writes() {
        let mut bench = Bench::new(Fsync::Always);
        bench.disk.state().room = Some(6);
        bench.append("one ");
        bench.append("two ");
        bench.append("three ");
        bench.writer.work(1);
        assert_eq!(bench.disk.state().lasting, b"one ");
        assert_eq!(bench.marks(), (104, 104));
        assert_eq!(bench.writer.progress.failure().as_deref(), Some("No space left on device"));
        bench.disk.state().room = None;
        bench.append("four ");
        bench.writer.work(SECOND_US);
        assert_eq!((bench.disk.state().bytes.len(), bench.writer.idle_us(SECOND_US)), (4, Some(1)));
        bench.writer.work(SECOND_US + 1);
        assert_eq!(bench.disk.state().lasting, b"one two three four ");
        assert_eq!((bench.marks(), bench.writer.progress.failure()), ((119, 119), None));
    }

    #[test]
    fn failed_fsync_under_always_rewrites_chunks_before_acknowledging() {
        let mut bench = Bench::new(Fsync::Always);
        bench.append("a");
        bench.writer.work(1);
        bench.append("b");
        bench.append("c");
        bench.disk.state().sync_fails = true;
        bench.writer.work(2);
        assert_eq!((bench.marks().1, bench.writer.progress.failure().is_some()), (101, true));
        // Simulate the kernel discarding the pages that it failed to write.
        let lasting = bench.disk.state().lasting.clone();
        bench.disk.state().bytes = lasting;
        bench.disk.state().sync_fails = false;
        bench.append("d");
        bench.writer.work(SECOND_US + 2);
        assert_eq!((bench.disk.state().lasting.as_slice(), bench.marks()), (&b"abcd"[..], (104, 104)));
    }

    #[test]
    fn failed_fsync_under_everysec_requests_a_rewrite() {
        let mut bench = Bench::new(Fsync::EverySecond);
        bench.append("a");
        bench.disk.state().sync_fails = true;
        assert!(matches!(bench.writer.work(SECOND_US)[..], [Event::Doubted]));
        assert!(bench.writer.progress.failure().is_some());
        bench.disk.state().sync_fails = false;
        assert!(bench.writer.work(2 * SECOND_US).is_empty());
        assert_eq!((bench.writer.progress.failure(), bench.marks()), (None, (101, 101)));
    }

    #[test]
    fn fsync_is_skipped_while_suspended() {
        for fsync in [Fsync::Always, Fsync::EverySecond] {
            let mut bench = Bench::new(fsync);
            bench.writer.take(Order::Spare(true));
            bench.append("a");
            bench.writer.work(SECOND_US);
            assert_eq!(bench.disk.state().syncs, 0);
            bench.writer.take(Order::Spare(false));
            bench.writer.work(3 * SECOND_US);
            assert_eq!((bench.disk.state().syncs, bench.marks()), (1, (101, 101)));
        }
    }

    #[test]
    fn rewrite_rotates_files_between_chunks() {
        let (scratch, mut writer) = begin(Fsync::EverySecond, false);
        let folder = scratch.path().join("appendonlydir");
        writer.take(Order::Append { bytes: b"old ".to_vec(), end: 104 });
        writer.take(Order::Switch);
        writer.take(Order::Append { bytes: b"new ".to_vec(), end: 108 });
        assert!(matches!(writer.work(1)[..], [Event::Switched(Ok(()))]));
        let manifest = format!(
            "{OURS}file appendonly.aof.1.incr.aof seq 1 type i\nfile appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(text_of(folder.join("appendonly.aof.manifest")), manifest);
        assert_eq!(text_of(folder.join("appendonly.aof.1.incr.aof")), "old ");
        fs::write(writer.directory.temporary_base(), "base").unwrap();
        writer.take(Order::Install(BaseFormat::Rdb));
        writer.take(Order::Append { bytes: b"newer ".to_vec(), end: 114 });
        assert!(matches!(writer.work(1)[..], [Event::Installed(Ok(4))]));
        let manifest = format!(
            "file appendonly.aof.1.base.rdb seq 1 type b\n{OURS}file appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(text_of(folder.join("appendonly.aof.manifest")), manifest);
        assert_eq!(text_of(folder.join("appendonly.aof.2.incr.aof")), "new newer ");
        let mut names: Vec<_> = fs::read_dir(&folder)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        assert_eq!(
            names,
            ["appendonly.aof.1.base.rdb", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
        );
        assert_eq!(writer.progress.size_bytes.load(Ordering::Relaxed), 14);
    }

    #[test]
    fn old_files_are_replaced_only_when_the_first_base_is_complete() {
        let (scratch, mut writer) = begin(Fsync::EverySecond, false);
        let folder = scratch.path().join("appendonlydir");
        writer.take(Order::Append { bytes: b"old ".to_vec(), end: 104 });
        writer.work(1);
        writer.finish();
        let directory = Directory::fresh(place(&scratch));
        let beginning = Beginning { directory, anew: true, fsync: Fsync::No, offset: 7 };
        let mut writer = Writer::begin(beginning, Arc::default()).unwrap();
        writer.take(Order::Append { bytes: b"new ".to_vec(), end: 11 });
        writer.work(1);
        let before = format!("{OURS}file appendonly.aof.1.incr.aof seq 1 type i\n");
        assert_eq!(text_of(folder.join("appendonly.aof.manifest")), before);
        fs::write(writer.directory.temporary_base(), "base").unwrap();
        writer.take(Order::Install(BaseFormat::Rdb));
        writer.work(1);
        let after = format!(
            "file appendonly.aof.1.base.rdb seq 1 type b\n{OURS}file appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(text_of(folder.join("appendonly.aof.manifest")), after);
        writer.take(Order::Append { bytes: b"newer ".to_vec(), end: 17 });
        writer.work(1);
        assert_eq!(text_of(folder.join("appendonly.aof.2.incr.aof")), "new newer ");
        assert!(!folder.join("appendonly.aof.1.incr.aof").exists());
    }

    #[test]
    fn manifest_is_marked_exclusive_only_after_the_marker_is_fsynced() {
        let (scratch, writer) = begin(Fsync::No, false);
        writer.finish();
        let manifest = scratch.path().join("appendonlydir/appendonly.aof.manifest");
        let others = text_of(manifest.clone()).replace(OURS, "");
        fs::write(&manifest, &others).unwrap();
        let (directory, _) = Directory::open(place(&scratch)).unwrap();
        let beginning = Beginning { directory, anew: false, fsync: Fsync::No, offset: 100 };
        let mut writer = Writer::begin(beginning, Arc::default()).unwrap();
        let disk = Disk::default();
        writer.tail = Tail::new(Box::new(disk.clone()), 0);
        disk.state().sync_fails = true;
        writer.take(Order::Append { bytes: b"place".to_vec(), end: 100 });
        writer.take(Order::Claim);
        writer.work(1);
        assert_eq!(text_of(manifest.clone()), others);
        disk.state().sync_fails = false;
        writer.work(SECOND_US + 1);
        assert_eq!(
            (disk.state().lasting.as_slice(), text_of(manifest)),
            (&b"place"[..], format!("{OURS}{others}"))
        );
    }
}
