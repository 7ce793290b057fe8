//! The logic of the AOF writer thread: appending, fsyncing and rotating files.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use pycluster_config::FsyncPolicy;
use pycluster_system::log_lines;

use super::appender::Appender;
use super::directory::create_file;
use super::messages::{Event, Progress, WriterOptions, WriterRequest};
use crate::persistence::aof::directory::Directory;

/// The interval between fsyncs under `everysec`, and between retries after a failure.
const FSYNC_INTERVAL_US: u64 = 1_000_000;
/// Up to this total size, coalescing chunks is cheaper than one system call per chunk.
const COALESCE_BYTES_MAX: usize = 64 << 10;

/// Owns the AOF directory and the current incremental file. It is independent of threads and clocks: the
/// caller supplies the requests and the time.
pub(super) struct Writer {
    directory: Directory,
    /// True until the first rewrite completes. Meanwhile, data goes to a temporary file that the manifest
    /// does not list.
    replace_files: bool,
    appender: Appender,
    /// Total size of the files that precede the current incremental file.
    earlier_files_bytes: u64,
    fsync: FsyncPolicy,
    fsync_suspended: bool,
    queue: VecDeque<WriterRequest>,
    /// Under `appendfsync always`, the chunks that are written but not yet fsynced. They are retried if the
    /// fsync fails.
    unsynced: VecDeque<WriterRequest>,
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
    pub(super) fn open(options: WriterOptions, progress: Arc<Progress>) -> io::Result<Self> {
        let WriterOptions { mut directory, replace_files, fsync, offset } = options;
        directory.create_directory()?;
        let (file, length) = if replace_files {
            (create_file(&directory.temporary_incremental_path())?, 0)
        } else {
            directory.delete_history_files();
            match directory.open_incremental()? {
                Some(file) => {
                    let length = file.metadata()?.len();
                    (file, length)
                }
                None => (directory.create_incremental()?, 0),
            }
        };
        let sizes =
            directory.replay_paths().into_iter().map(|path| fs::metadata(path).map(|data| data.len()));
        let total: u64 = if replace_files { 0 } else { sizes.sum::<io::Result<u64>>()? };
        let appender = Appender::new(Box::new(file), length);
        progress.set_written(offset);
        progress.set_synced(offset);
        progress.size_bytes.store(total, Ordering::Relaxed);
        Ok(Self {
            directory,
            replace_files,
            appender,
            earlier_files_bytes: total - length,
            fsync,
            fsync_suspended: false,
            queue: VecDeque::new(),
            unsynced: VecDeque::new(),
            written: offset,
            synced_at_us: 0,
            failed_at_us: None,
            progress,
            events: Vec::new(),
        })
    }

    /// Queues a request for [`Writer::process`].
    pub(super) fn enqueue(&mut self, request: WriterRequest) {
        self.queue.push_back(request);
    }

    /// Processes the queued requests and returns the resulting events.
    pub(super) fn process(&mut self, now_us: u64) -> Vec<Event> {
        if self.failed_at_us.is_none_or(|failed_us| now_us.saturating_sub(failed_us) >= FSYNC_INTERVAL_US) {
            let result = self.try_process(now_us);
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
    pub(crate) fn durable_offset_and_failed(&self) -> (u64, bool) {
        (self.progress.synced.load(Ordering::Relaxed), self.failed_at_us.is_some())
    }

    /// Returns the microseconds until the next periodic fsync or retry, if one is pending.
    pub(crate) fn us_until_next_timer(&self, now_us: u64) -> Option<u64> {
        let due_us = match self.failed_at_us {
            Some(failed_us) => failed_us + FSYNC_INTERVAL_US,
            None if self.fsync == FsyncPolicy::EverySecond && self.appender.is_dirty() => {
                self.synced_at_us + FSYNC_INTERVAL_US
            }
            None => return None,
        };
        Some(due_us.saturating_sub(now_us))
    }

    /// Makes a final attempt to write and fsync all queued data.
    pub(super) fn finish(mut self) {
        if let Err(error) = self.try_process(u64::MAX).and_then(|()| self.sync(u64::MAX)) {
            log_lines::add(&format!("cannot flush the last writes to the append-only file: {error}"));
        }
    }

    fn try_process(&mut self, now_us: u64) -> io::Result<()> {
        self.append_coalesced();
        while let Some(request) = self.queue.pop_front() {
            match request {
                WriterRequest::Append { bytes, end } => self.append(bytes, end, now_us)?,
                WriterRequest::SetFsync(fsync) => {
                    self.fsync = fsync;
                    self.sync(now_us)?;
                }
                WriterRequest::SuspendFsync(fsync_suspended) => self.fsync_suspended = fsync_suspended,
                WriterRequest::MarkExclusive => self.mark_no_foreign_writes(now_us)?,
                WriterRequest::Rotate => {
                    let result = self.rotate(now_us);
                    self.events.push(Event::Rotated(result));
                }
                WriterRequest::Install(format) => {
                    let result = self.directory.install_base(format, 1, self.replace_files);
                    if let Ok(base_bytes) = result {
                        self.replace_files = false;
                        self.earlier_files_bytes = base_bytes;
                        self.publish_size();
                        self.directory.delete_history_files();
                    }
                    self.events.push(Event::Installed(result));
                }
                WriterRequest::AbortRewrite => {
                    // A failure is harmless, because the next rewrite overwrites the file.
                    let _ = fs::remove_file(self.directory.temporary_base_path());
                }
            }
        }
        self.sync_if_due(now_us)
    }

    fn mark_no_foreign_writes(&mut self, now_us: u64) -> io::Result<()> {
        if self.replace_files || self.directory.manifest().has_no_foreign_writes() {
            return Ok(());
        }
        // Requeue the request so that, on failure, it is retried after any chunks that must be appended
        // again.
        self.queue.push_front(WriterRequest::MarkExclusive);
        // Fsync the marker first. If only the manifest flag survived a crash, commands that another server
        // appended would be mistaken for the stream.
        self.sync(now_us)?;
        self.directory.mark_no_foreign_writes()?;
        self.queue.pop_front();
        Ok(())
    }

    /// Coalesces the small chunks that arrived during the last fsync into one write. On failure they stay
    /// queued and are retried individually, so that some may succeed and the error is reported there.
    fn append_coalesced(&mut self) {
        let (mut bytes, mut count, mut end) = (Vec::new(), 0, 0);
        for request in &self.queue {
            match request {
                WriterRequest::Append { bytes: chunk, end: to }
                    if bytes.len() + chunk.len() <= COALESCE_BYTES_MAX =>
                {
                    bytes.extend_from_slice(chunk);
                    (count, end) = (count + 1, *to);
                }
                _ => break,
            }
        }
        if count > 1 && self.appender.append(&bytes).is_ok() {
            self.queue.drain(..count);
            self.record_written(bytes, end);
        }
    }

    fn append(&mut self, bytes: Vec<u8>, end: u64, now_us: u64) -> io::Result<()> {
        if let Err(error) = self.appender.append(&bytes) {
            self.queue.push_front(WriterRequest::Append { bytes, end });
            // The earlier chunks were written successfully, so still fsync them.
            return self.sync_if_due(now_us).and(Err(error));
        }
        self.record_written(bytes, end);
        Ok(())
    }

    fn record_written(&mut self, bytes: Vec<u8>, end: u64) {
        self.written = end;
        self.publish_size();
        self.progress.set_written(end);
        if self.fsync == FsyncPolicy::Always {
            self.unsynced.push_back(WriterRequest::Append { bytes, end });
        }
    }

    fn sync_if_due(&mut self, now_us: u64) -> io::Result<()> {
        match self.fsync {
            _ if self.fsync_suspended => {
                let due = now_us.saturating_sub(self.synced_at_us) >= FSYNC_INTERVAL_US;
                if self.fsync == FsyncPolicy::EverySecond && due && self.appender.is_dirty() {
                    self.progress.delayed_syncs.fetch_add(1, Ordering::Relaxed);
                    self.synced_at_us = now_us;
                }
                // With `no-appendfsync-on-rewrite`, replies do not wait for the disk during a snapshot, even
                // under `always`.
                if self.fsync == FsyncPolicy::Always {
                    self.unsynced.clear();
                    self.progress.set_synced(self.written);
                }
                Ok(())
            }
            FsyncPolicy::Always => self.sync(now_us),
            FsyncPolicy::EverySecond if now_us.saturating_sub(self.synced_at_us) >= FSYNC_INTERVAL_US => {
                self.sync(now_us)
            }
            FsyncPolicy::EverySecond | FsyncPolicy::No => Ok(()),
        }
    }

    fn sync(&mut self, now_us: u64) -> io::Result<()> {
        self.progress.syncing.store(true, Ordering::Relaxed);
        let result = self.appender.sync();
        self.progress.syncing.store(false, Ordering::Relaxed);
        match result {
            Ok(()) => {
                self.synced_at_us = now_us;
                self.unsynced.clear();
                self.progress.set_synced(self.written);
            }
            // No reply has been sent for the unsynced chunks, and they are still in memory. Write them again.
            Err(_) if self.fsync == FsyncPolicy::Always => {
                self.appender.discard_unsynced();
                while let Some(request) = self.unsynced.pop_back() {
                    self.queue.push_front(request);
                }
            }
            Err(_) => self.events.push(Event::RewriteNeeded),
        }
        result
    }

    /// Rotates to a new incremental file. On failure, the old file stays in use.
    fn rotate(&mut self, now_us: u64) -> io::Result<()> {
        if self.replace_files {
            // The base will contain everything that was written so far.
            self.appender =
                Appender::new(Box::new(create_file(&self.directory.temporary_incremental_path())?), 0);
            self.unsynced.clear();
            return Ok(());
        }
        self.sync(now_us)?;
        let file = self.directory.create_incremental()?;
        self.earlier_files_bytes += self.appender.len();
        self.appender = Appender::new(Box::new(file), 0);
        Ok(())
    }

    fn publish_size(&self) {
        self.progress.size_bytes.store(self.earlier_files_bytes + self.appender.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use pycluster_testing::TempDir;

    use super::super::appender::tests::FakeDisk;
    use super::super::directory::AofPaths;
    use super::super::manifest::BaseFormat;
    use super::*;

    /// The manifest line indicating that no other server has appended to the files.
    const CANARY_ENTRY_LINE: &str =
        "file appendonly.aof.tripwire seq 1 type h\nfile appendonly.aof.owner seq 1 type h\n";

    struct Fixture {
        writer: Writer,
        disk: FakeDisk,
        _scratch: TempDir,
        end: u64,
    }

    impl Fixture {
        /// Creates a writer at stream offset 100 whose file is on a fake disk.
        fn new(fsync: FsyncPolicy) -> Self {
            let (scratch, mut writer) = open_writer(fsync, false);
            let disk = FakeDisk::default();
            writer.appender = Appender::new(Box::new(disk.clone()), 0);
            Self { writer, disk, _scratch: scratch, end: 100 }
        }

        fn append(&mut self, text: &str) {
            self.end += text.len() as u64;
            self.writer.enqueue(WriterRequest::Append { bytes: text.as_bytes().to_vec(), end: self.end });
        }

        fn written_and_synced_offsets(&self) -> (u64, u64) {
            let progress = &self.writer.progress;
            (progress.written.load(Ordering::Relaxed), progress.synced.load(Ordering::Relaxed))
        }
    }

    fn aof_paths(scratch: &TempDir) -> AofPaths {
        AofPaths {
            dir: scratch.path().to_owned(),
            folder: "appendonlydir".to_owned(),
            prefix: "appendonly.aof".to_owned(),
            dump: "dump.rdb".to_owned(),
        }
    }

    fn open_writer(fsync: FsyncPolicy, replace_files: bool) -> (TempDir, Writer) {
        let scratch = TempDir::new();
        let directory = Directory::open_unchecked(aof_paths(&scratch));
        let options = WriterOptions { directory, replace_files, fsync, offset: 100 };
        (scratch, Writer::open(options, Arc::default()).unwrap())
    }

    fn read_text(path: std::path::PathBuf) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn queued_chunks_share_one_write_and_one_fsync() {
        let mut fixture = Fixture::new(FsyncPolicy::Always);
        for text in ["one ", "two ", "three "] {
            fixture.append(text);
        }
        fixture.writer.process(1);
        assert_eq!(fixture.disk.state().durable, b"one two three ");
        assert_eq!((fixture.disk.state().syncs, fixture.written_and_synced_offsets()), (1, (114, 114)));
        assert_eq!(fixture.disk.state().writes, 1);
        assert_eq!(fixture.writer.us_until_next_timer(1), None);
    }

    #[test]
    fn everysec_fsyncs_once_per_second_and_only_when_dirty() {
        let mut fixture = Fixture::new(FsyncPolicy::EverySecond);
        fixture.append("a");
        fixture.writer.process(FSYNC_INTERVAL_US);
        assert_eq!(fixture.written_and_synced_offsets(), (101, 101));
        fixture.append("b");
        fixture.writer.process(FSYNC_INTERVAL_US + 10);
        assert_eq!(
            (
                fixture.written_and_synced_offsets(),
                fixture.writer.us_until_next_timer(FSYNC_INTERVAL_US + 10)
            ),
            ((102, 101), Some(FSYNC_INTERVAL_US - 10))
        );
        fixture.writer.process(2 * FSYNC_INTERVAL_US);
        assert_eq!(
            (fixture.written_and_synced_offsets(), fixture.writer.us_until_next_timer(2 * FSYNC_INTERVAL_US)),
            ((102, 102), None)
        );
        fixture.append("c");
        fixture.writer.finish();
        assert_eq!(fixture.disk.state().durable, b"abc");
    }

    #[test]
    fn write_to_a_full_disk_is_retried_without_data_loss() {
        let mut fixture = Fixture::new(FsyncPolicy::Always);
        fixture.disk.state().capacity = Some(6);
        fixture.append("one ");
        fixture.append("two ");
        fixture.append("three ");
        fixture.writer.process(1);
        assert_eq!(fixture.disk.state().durable, b"one ");
        assert_eq!(fixture.written_and_synced_offsets(), (104, 104));
        assert_eq!(fixture.writer.progress.failure().as_deref(), Some("No space left on device"));
        fixture.disk.state().capacity = None;
        fixture.append("four ");
        fixture.writer.process(FSYNC_INTERVAL_US);
        assert_eq!(
            (fixture.disk.state().bytes.len(), fixture.writer.us_until_next_timer(FSYNC_INTERVAL_US)),
            (4, Some(1))
        );
        fixture.writer.process(FSYNC_INTERVAL_US + 1);
        assert_eq!(fixture.disk.state().durable, b"one two three four ");
        assert_eq!(
            (fixture.written_and_synced_offsets(), fixture.writer.progress.failure()),
            ((119, 119), None)
        );
    }

    #[test]
    fn fsync_always_rewrites_chunks_after_a_failed_fsync() {
        let mut fixture = Fixture::new(FsyncPolicy::Always);
        fixture.append("a");
        fixture.writer.process(1);
        fixture.append("b");
        fixture.append("c");
        fixture.disk.state().sync_fails = true;
        fixture.writer.process(2);
        assert_eq!(
            (fixture.written_and_synced_offsets().1, fixture.writer.progress.failure().is_some()),
            (101, true)
        );
        // Simulate the kernel discarding the pages that it failed to write.
        let durable = fixture.disk.state().durable.clone();
        fixture.disk.state().bytes = durable;
        fixture.disk.state().sync_fails = false;
        fixture.append("d");
        fixture.writer.process(FSYNC_INTERVAL_US + 2);
        assert_eq!(
            (fixture.disk.state().durable.as_slice(), fixture.written_and_synced_offsets()),
            (&b"abcd"[..], (104, 104))
        );
    }

    #[test]
    fn fsync_everysec_requests_an_aof_rewrite_after_a_failed_fsync() {
        let mut fixture = Fixture::new(FsyncPolicy::EverySecond);
        fixture.append("a");
        fixture.disk.state().sync_fails = true;
        assert!(matches!(fixture.writer.process(FSYNC_INTERVAL_US)[..], [Event::RewriteNeeded]));
        assert!(fixture.writer.progress.failure().is_some());
        fixture.disk.state().sync_fails = false;
        assert!(fixture.writer.process(2 * FSYNC_INTERVAL_US).is_empty());
        assert_eq!(
            (fixture.writer.progress.failure(), fixture.written_and_synced_offsets()),
            (None, (101, 101))
        );
    }

    #[test]
    fn fsync_is_skipped_while_suspended() {
        for fsync in [FsyncPolicy::Always, FsyncPolicy::EverySecond] {
            let mut fixture = Fixture::new(fsync);
            fixture.writer.enqueue(WriterRequest::SuspendFsync(true));
            fixture.append("a");
            fixture.writer.process(FSYNC_INTERVAL_US);
            assert_eq!(fixture.disk.state().syncs, 0);
            fixture.writer.enqueue(WriterRequest::SuspendFsync(false));
            fixture.writer.process(3 * FSYNC_INTERVAL_US);
            assert_eq!((fixture.disk.state().syncs, fixture.written_and_synced_offsets()), (1, (101, 101)));
        }
    }

    #[test]
    fn rewrite_rotates_files_between_chunks() {
        let (scratch, mut writer) = open_writer(FsyncPolicy::EverySecond, false);
        let folder = scratch.path().join("appendonlydir");
        writer.enqueue(WriterRequest::Append { bytes: b"old ".to_vec(), end: 104 });
        writer.enqueue(WriterRequest::Rotate);
        writer.enqueue(WriterRequest::Append { bytes: b"new ".to_vec(), end: 108 });
        assert!(matches!(writer.process(1)[..], [Event::Rotated(Ok(()))]));
        let manifest = format!(
            "{CANARY_ENTRY_LINE}file appendonly.aof.1.incr.aof seq 1 type i\nfile appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(read_text(folder.join("appendonly.aof.manifest")), manifest);
        assert_eq!(read_text(folder.join("appendonly.aof.1.incr.aof")), "old ");
        fs::write(writer.directory.temporary_base_path(), "base").unwrap();
        writer.enqueue(WriterRequest::Install(BaseFormat::Rdb));
        writer.enqueue(WriterRequest::Append { bytes: b"newer ".to_vec(), end: 114 });
        assert!(matches!(writer.process(1)[..], [Event::Installed(Ok(4))]));
        let manifest = format!(
            "file appendonly.aof.1.base.rdb seq 1 type b\n{CANARY_ENTRY_LINE}file appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(read_text(folder.join("appendonly.aof.manifest")), manifest);
        assert_eq!(read_text(folder.join("appendonly.aof.2.incr.aof")), "new newer ");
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
        let (scratch, mut writer) = open_writer(FsyncPolicy::EverySecond, false);
        let folder = scratch.path().join("appendonlydir");
        writer.enqueue(WriterRequest::Append { bytes: b"old ".to_vec(), end: 104 });
        writer.process(1);
        writer.finish();
        let directory = Directory::open_unchecked(aof_paths(&scratch));
        let options = WriterOptions { directory, replace_files: true, fsync: FsyncPolicy::No, offset: 7 };
        let mut writer = Writer::open(options, Arc::default()).unwrap();
        writer.enqueue(WriterRequest::Append { bytes: b"new ".to_vec(), end: 11 });
        writer.process(1);
        let before = format!("{CANARY_ENTRY_LINE}file appendonly.aof.1.incr.aof seq 1 type i\n");
        assert_eq!(read_text(folder.join("appendonly.aof.manifest")), before);
        fs::write(writer.directory.temporary_base_path(), "base").unwrap();
        writer.enqueue(WriterRequest::Install(BaseFormat::Rdb));
        writer.process(1);
        let after = format!(
            "file appendonly.aof.1.base.rdb seq 1 type b\n{CANARY_ENTRY_LINE}file appendonly.aof.2.incr.aof seq 2 type i\n"
        );
        assert_eq!(read_text(folder.join("appendonly.aof.manifest")), after);
        writer.enqueue(WriterRequest::Append { bytes: b"newer ".to_vec(), end: 17 });
        writer.process(1);
        assert_eq!(read_text(folder.join("appendonly.aof.2.incr.aof")), "new newer ");
        assert!(!folder.join("appendonly.aof.1.incr.aof").exists());
    }

    #[test]
    fn manifest_is_marked_exclusive_only_after_the_marker_is_fsynced() {
        let (scratch, writer) = open_writer(FsyncPolicy::No, false);
        writer.finish();
        let manifest = scratch.path().join("appendonlydir/appendonly.aof.manifest");
        let foreign_manifest = read_text(manifest.clone()).replace(CANARY_ENTRY_LINE, "");
        fs::write(&manifest, &foreign_manifest).unwrap();
        let (directory, _) = Directory::open(aof_paths(&scratch)).unwrap();
        let options = WriterOptions { directory, replace_files: false, fsync: FsyncPolicy::No, offset: 100 };
        let mut writer = Writer::open(options, Arc::default()).unwrap();
        let disk = FakeDisk::default();
        writer.appender = Appender::new(Box::new(disk.clone()), 0);
        disk.state().sync_fails = true;
        writer.enqueue(WriterRequest::Append { bytes: b"place".to_vec(), end: 100 });
        writer.enqueue(WriterRequest::MarkExclusive);
        writer.process(1);
        assert_eq!(read_text(manifest.clone()), foreign_manifest);
        disk.state().sync_fails = false;
        writer.process(FSYNC_INTERVAL_US + 1);
        assert_eq!(
            (disk.state().durable.as_slice(), read_text(manifest)),
            (&b"place"[..], format!("{CANARY_ENTRY_LINE}{foreign_manifest}"))
        );
    }
}
