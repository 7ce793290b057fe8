use std::fs;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc;

use pycluster_config::FsyncPolicy;
use pycluster_testing::TempDir;

use super::super::appender::Appender;
use super::super::appender::tests::FakeDisk;
use super::super::directory::{AofPaths, Directory};
use super::super::manifest::BaseFormat;
use super::super::messages::{Chunk, Progress};
use super::super::open_files::{FSYNC_INTERVAL_US, HEADROOM_BYTES_MIN};
use super::super::syncer::Syncer;
use super::super::volume::SpaceNeed;
use super::*;

/// The manifest line indicating that no other server has appended to the files.
const CANARY_ENTRY_LINE: &str =
    "file appendonly.aof.tripwire seq 1 type h\nfile appendonly.aof.owner seq 1 type h\n";

fn without_checksums(bytes: &[u8]) -> String {
    let text = std::str::from_utf8(bytes).unwrap();
    text.split("\r\n").map(|line| line.split_once("#SUM:").map_or(line, |(before, _)| before)).collect()
}

/// A writer at stream offset 100. The test decides when the sync thread finishes a job.
struct Fixture {
    writer: Writer,
    syncer: Syncer,
    running: Option<Job>,
    progress: Arc<Progress>,
    disk: FakeDisk,
    scratch: TempDir,
    end: u64,
}

impl Fixture {
    fn with_real_file(fsync: FsyncPolicy) -> Self {
        let shared = Shared::new().unwrap();
        let mut fixture = Self {
            writer: Writer::new(Arc::clone(&shared)),
            syncer: Syncer::new(shared),
            running: None,
            progress: Arc::default(),
            disk: FakeDisk::default(),
            scratch: TempDir::new(),
            end: 100,
        };
        fixture.open(fsync);
        fixture
    }

    fn with_fake_disk(fsync: FsyncPolicy) -> Self {
        let mut fixture = Self::with_real_file(fsync);
        fixture.use_fake_disk();
        fixture
    }

    fn open(&mut self, fsync: FsyncPolicy) {
        let mut directory = Directory::open_unchecked(self.paths());
        let files = OpenFiles::open(&mut directory, fsync, self.end).unwrap();
        self.start(files, Some(directory));
        self.settle(0);
    }

    fn start(&mut self, files: OpenFiles, directory: Option<Directory>) {
        self.progress = Arc::clone(&files.progress);
        self.send(WriterRequest::Start(Box::new(files), directory));
    }

    fn use_fake_disk(&mut self) {
        self.writer.files.as_mut().unwrap().list(Appender::new(Arc::new(self.disk.clone()), 0, self.end), 0);
    }

    fn paths(&self) -> AofPaths {
        AofPaths {
            dir: self.scratch.path().to_owned(),
            folder: "appendonlydir".to_owned(),
            prefix: "appendonly.aof".to_owned(),
            dump: "dump.rdb".to_owned(),
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join("appendonlydir").join(name)
    }

    fn send(&mut self, request: WriterRequest) {
        self.writer.handle(request, 0);
    }

    fn append(&mut self, text: &str) {
        self.end += text.len() as u64;
        self.send(WriterRequest::Append(Chunk::new(text.into(), self.end, &self.writer.shared)));
    }

    /// Runs the writer thread, but not the sync thread.
    fn write(&mut self, now_us: u64) {
        if let Some(job) = self.writer.process(now_us) {
            assert!(self.running.replace(job).is_none());
        }
    }

    /// Runs the sync thread's job. Returns false if there is none.
    fn finish_job(&mut self, now_us: u64) -> bool {
        let Some(job) = self.running.take() else { return false };
        self.writer.handle(WriterRequest::JobDone(self.syncer.run(job)), now_us);
        true
    }

    /// Runs both threads until they are idle, and returns the events.
    fn settle(&mut self, now_us: u64) -> Vec<Event> {
        self.write(now_us);
        while self.finish_job(now_us) {
            self.write(now_us);
        }
        self.writer.take_events()
    }

    /// Starts a rewrite whose snapshot holds `base`.
    fn begin_rewrite(&mut self, base: &str, now_us: u64) {
        self.send(WriterRequest::PrepareRewrite(0, Some(self.paths()), SpaceNeed::default()));
        let Some(Event::Prepared(_, Ok(files))) = self.settle(now_us).pop() else { panic!("not prepared") };
        fs::write(files.base_path, base).unwrap();
        self.send(WriterRequest::BeginRewrite(files.incremental.unwrap()));
    }

    fn written_and_synced_offsets(&self) -> (u64, u64) {
        (self.progress.written.load(Ordering::Relaxed), self.progress.synced.load(Ordering::Relaxed))
    }

    /// Returns what a restart after a kill would replay.
    fn listed_text(&self) -> String {
        let (directory, _) = Directory::open(self.paths()).unwrap();
        directory.replay_paths().into_iter().map(|path| without_checksums(&fs::read(path).unwrap())).collect()
    }

    fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path("")).unwrap();
        let mut names: Vec<_> =
            entries.map(|each| each.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }
}

#[test]
fn queued_chunks_share_one_write_and_one_fsync() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::Always);
    for text in ["one ", "two ", "three "] {
        fixture.append(text);
    }
    fixture.settle(1);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "one two three ");
    assert_eq!((fixture.disk.state().syncs, fixture.written_and_synced_offsets()), (1, (114, 114)));
    assert_eq!(fixture.disk.state().writes, 1);
    assert_eq!((fixture.writer.us_until_next_timer(1), fixture.writer.shared.queued_bytes()), (None, 0));
}

#[test]
fn everysec_fsyncs_once_per_second_and_only_when_dirty() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::EverySecond);
    fixture.append("a");
    fixture.settle(FSYNC_INTERVAL_US);
    assert_eq!(fixture.written_and_synced_offsets(), (101, 101));
    fixture.append("b");
    fixture.settle(FSYNC_INTERVAL_US + 10);
    assert_eq!(fixture.written_and_synced_offsets(), (102, 101));
    assert_eq!(fixture.writer.us_until_next_timer(FSYNC_INTERVAL_US + 10), Some(FSYNC_INTERVAL_US - 10));
    fixture.settle(2 * FSYNC_INTERVAL_US);
    assert_eq!(fixture.written_and_synced_offsets(), (102, 102));
    assert_eq!(fixture.writer.us_until_next_timer(2 * FSYNC_INTERVAL_US), None);
    fixture.append("c");
    fixture.send(WriterRequest::Stop);
    fixture.settle(2 * FSYNC_INTERVAL_US);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "abc");
    assert_eq!(fixture.progress.delayed_syncs.load(Ordering::Relaxed), 0);
}

#[test]
fn writes_reach_the_file_during_a_slow_fsync_which_does_not_cover_them() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::EverySecond] {
        let mut fixture = Fixture::with_fake_disk(fsync);
        for (second, text) in (1..).zip(["a", "b", "c"]) {
            fixture.append(text);
            fixture.write(second * FSYNC_INTERVAL_US);
        }
        assert_eq!(without_checksums(&fixture.disk.state().bytes), "abc");
        assert_eq!(fixture.written_and_synced_offsets(), (103, 100));
        assert_eq!(fixture.progress.delayed_syncs.load(Ordering::Relaxed), 2);
        fixture.finish_job(3 * FSYNC_INTERVAL_US);
        assert_eq!(fixture.written_and_synced_offsets(), (103, 101));
        fixture.settle(3 * FSYNC_INTERVAL_US);
        assert_eq!(fixture.written_and_synced_offsets(), (103, 103));
    }
}

#[test]
fn write_to_a_full_disk_is_retried_without_data_loss() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::Always);
    fixture.disk.state().capacity = Some(6);
    for text in ["one ", "two ", "three "] {
        fixture.append(text);
    }
    fixture.settle(1);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "one ");
    assert_eq!(fixture.written_and_synced_offsets(), (104, 104));
    assert_eq!(fixture.progress.failure().as_deref(), Some("No space left on device"));
    fixture.disk.state().capacity = None;
    fixture.append("four ");
    fixture.settle(FSYNC_INTERVAL_US);
    assert_eq!(fixture.disk.state().bytes.len(), 4);
    assert_eq!(fixture.writer.us_until_next_timer(FSYNC_INTERVAL_US), Some(1));
    fixture.settle(FSYNC_INTERVAL_US + 1);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "one two three four ");
    assert_eq!((fixture.written_and_synced_offsets(), fixture.progress.failure()), ((119, 119), None));
}

#[test]
fn writes_are_refused_while_the_acknowledged_ones_still_fit() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::EverySecond);
    fixture.settle(1);
    fixture.disk.state().capacity = Some(2 * HEADROOM_BYTES_MIN as usize);
    for (bytes, is_refused) in [(HEADROOM_BYTES_MIN as usize - 1, false), (2, true), (1, true)] {
        fixture.append(&"x".repeat(bytes));
        fixture.settle(1);
        assert_eq!(fixture.progress.failure().is_some(), is_refused);
        assert_eq!(fixture.written_and_synced_offsets().0, fixture.end);
    }
    fixture.disk.state().capacity = None;
    fixture.settle(FSYNC_INTERVAL_US + 1);
    assert_eq!(fixture.progress.failure(), None);
}

#[test]
fn allocated_offset_covers_only_bytes_that_fit_on_a_full_disk() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::EverySecond);
    fixture.settle(1);
    fixture.disk.state().capacity = Some(2 * HEADROOM_BYTES_MIN as usize);
    let allocated = fixture.progress.allocated.load(Ordering::Relaxed);
    fixture.append(&"x".repeat((allocated - fixture.end) as usize));
    fixture.append(&"y".repeat(HEADROOM_BYTES_MIN as usize));
    fixture.settle(FSYNC_INTERVAL_US);
    assert_eq!(fixture.written_and_synced_offsets(), (allocated, allocated));
    assert_eq!(fixture.progress.allocated.load(Ordering::Relaxed), allocated);
    fixture.disk.state().capacity = None;
    fixture.settle(2 * FSYNC_INTERVAL_US);
    assert!(fixture.progress.allocated.load(Ordering::Relaxed) > fixture.end);
}

#[test]
fn rewrite_ends_a_write_error_without_waiting_for_the_retry() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::Always);
    fixture.disk.state().capacity = Some(0);
    fixture.append("unwritten ");
    fixture.begin_rewrite("BASE ", 1);
    assert!(fixture.progress.failure().is_some());
    fixture.append("new ");
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    assert!(matches!(fixture.settle(1)[..], [Event::Installed(0, Ok(5))]));
    assert_eq!(fixture.listed_text(), "BASE new ");
    assert_eq!((fixture.written_and_synced_offsets(), fixture.progress.failure()), ((114, 114), None));
    assert_eq!(fixture.writer.shared.queued_bytes(), 0);
}

#[test]
fn fsync_always_rewrites_chunks_after_a_failed_fsync() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::Always);
    fixture.append("a");
    fixture.settle(1);
    fixture.append("b");
    fixture.write(2);
    fixture.append("c");
    fixture.write(2);
    fixture.disk.state().sync_fails = true;
    fixture.finish_job(2);
    // Simulate the kernel discarding the pages that it failed to write.
    let synced_bytes = fixture.disk.state().durable.len();
    fixture.disk.state().bytes[synced_bytes..].fill(0);
    fixture.disk.state().sync_fails = false;
    fixture.append("d");
    assert!(fixture.settle(2).is_empty());
    assert_eq!((fixture.written_and_synced_offsets().1, fixture.progress.failure().is_some()), (101, true));
    fixture.settle(FSYNC_INTERVAL_US + 2);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "abcd");
    assert_eq!((fixture.written_and_synced_offsets(), fixture.progress.failure()), ((104, 104), None));
}

#[test]
fn failed_fsync_under_everysec_makes_nothing_durable_until_a_rewrite() {
    let mut fixture = Fixture::with_fake_disk(FsyncPolicy::EverySecond);
    fixture.append("a");
    fixture.disk.state().sync_fails = true;
    assert!(matches!(fixture.settle(FSYNC_INTERVAL_US)[..], [Event::RewriteNeeded]));
    assert!(fixture.progress.failure().is_some());
    fixture.disk.state().sync_fails = false;
    let now_us = 2 * FSYNC_INTERVAL_US;
    assert!(fixture.settle(now_us).is_empty());
    assert_eq!((fixture.progress.failure(), fixture.written_and_synced_offsets()), (None, (101, 100)));
    fixture.begin_rewrite("a", now_us);
    fixture.send(WriterRequest::AbortRewrite(None));
    assert!(matches!(fixture.settle(now_us)[..], [Event::RewriteNeeded]));
    fixture.begin_rewrite("a", now_us);
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    fixture.settle(now_us);
    assert_eq!(fixture.written_and_synced_offsets(), (101, 101));
}

#[test]
fn fsync_is_skipped_while_suspended() {
    for fsync in [FsyncPolicy::Always, FsyncPolicy::EverySecond] {
        let mut fixture = Fixture::with_fake_disk(fsync);
        fixture.send(WriterRequest::SuspendFsync(true));
        fixture.append("a");
        fixture.settle(FSYNC_INTERVAL_US);
        assert_eq!(fixture.disk.state().syncs, 0);
        fixture.send(WriterRequest::SuspendFsync(false));
        fixture.settle(3 * FSYNC_INTERVAL_US);
        assert_eq!((fixture.disk.state().syncs, fixture.written_and_synced_offsets()), (1, (101, 101)));
    }
}

#[test]
fn listed_files_hold_every_write_while_any_step_of_a_rewrite_is_slow() {
    let mut fixture = Fixture::with_real_file(FsyncPolicy::EverySecond);
    fixture.append("old ");
    fixture.send(WriterRequest::PrepareRewrite(0, None, SpaceNeed::default()));
    fixture.write(1);
    fixture.append("preparing ");
    fixture.write(1);
    assert_eq!(fixture.listed_text(), "old preparing ");
    fixture.begin_rewrite("BASE ", 1);
    fixture.append("new ");
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    fixture.write(1);
    fixture.append("installing ");
    fixture.write(1);
    assert_eq!(fixture.listed_text(), "old preparing new installing ");
    // The manifest is replaced before the writer thread learns of it.
    let result = fixture.syncer.run(fixture.running.take().unwrap());
    fixture.append("installed ");
    fixture.write(1);
    assert_eq!(fixture.listed_text(), "BASE new installing installed ");
    fixture.send(WriterRequest::JobDone(result));
    assert!(matches!(fixture.settle(1)[..], [Event::Installed(0, Ok(5))]));
    assert_eq!(
        fixture.file_names(),
        ["appendonly.aof.1.base.rdb", "appendonly.aof.2.incr.aof", "appendonly.aof.manifest"]
    );
    let sizes =
        fixture.file_names().into_iter().take(2).map(|name| fixture.path(&name).metadata().unwrap().len());
    assert_eq!(fixture.progress.size_bytes.load(Ordering::Relaxed), sizes.sum::<u64>());
}

#[test]
fn failed_installation_leaves_the_old_files_in_use() {
    let mut fixture = Fixture::with_real_file(FsyncPolicy::Always);
    fixture.append("old ");
    fixture.begin_rewrite("BASE ", 1);
    fixture.append("new ");
    fs::create_dir(fixture.path("temp-appendonly.aof.manifest")).unwrap();
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    assert!(matches!(fixture.settle(1)[..], [Event::Installed(0, Err(_))]));
    fixture.append("newer ");
    fixture.settle(1);
    assert_eq!(fixture.listed_text(), "old new newer ");
    assert!(!fixture.path("appendonly.aof.1.base.rdb").exists());
    assert_eq!(fixture.written_and_synced_offsets(), (114, 114));
}

#[test]
fn stop_during_an_installation_completes_the_new_files() {
    let mut fixture = Fixture::with_real_file(FsyncPolicy::No);
    fixture.begin_rewrite("BASE ", 1);
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    fixture.write(1);
    fixture.send(WriterRequest::AbortRewrite(None));
    fixture.append("last ");
    fixture.send(WriterRequest::Stop);
    fixture.start(OpenFiles::new(FsyncPolicy::Always, 7), None);
    let (sender, receiver) = mpsc::channel();
    fixture.send(WriterRequest::Drain(sender));
    fixture.write(1);
    assert_eq!(receiver.try_recv(), Err(mpsc::TryRecvError::Empty));
    fixture.settle(1);
    assert_eq!(receiver.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    assert_eq!(
        (fixture.listed_text().as_str(), fixture.written_and_synced_offsets()),
        ("BASE last ", (7, 7))
    );
}

#[test]
fn old_files_are_replaced_only_when_the_first_base_is_complete() {
    let mut fixture = Fixture::with_real_file(FsyncPolicy::EverySecond);
    fixture.append("old ");
    fixture.start(OpenFiles::new(FsyncPolicy::No, fixture.end), None);
    fixture.append("in the base ");
    fixture.begin_rewrite("BASE ", 1);
    fixture.append("new ");
    fixture.settle(1);
    assert_eq!(fixture.listed_text(), "old ");
    fixture.send(WriterRequest::Install(0, BaseFormat::Rdb));
    fixture.settle(1);
    fixture.append("newer ");
    fixture.settle(1);
    assert_eq!(fixture.listed_text(), "BASE new newer ");
    assert!(!fixture.path("appendonly.aof.1.incr.aof").exists());
}

#[test]
fn manifest_is_marked_exclusive_only_after_the_marker_is_fsynced() {
    let mut fixture = Fixture::with_real_file(FsyncPolicy::No);
    let manifest = fixture.path("appendonly.aof.manifest");
    let read_manifest = || fs::read_to_string(&manifest).unwrap();
    let foreign_manifest = read_manifest().replace(CANARY_ENTRY_LINE, "");
    fs::write(&manifest, &foreign_manifest).unwrap();
    fixture.open(FsyncPolicy::No);
    fixture.use_fake_disk();
    fixture.disk.state().sync_fails = true;
    fixture.append("place");
    fixture.send(WriterRequest::MarkExclusive);
    fixture.settle(1);
    assert_eq!(read_manifest(), foreign_manifest);
    fixture.disk.state().sync_fails = false;
    fixture.settle(FSYNC_INTERVAL_US + 1);
    assert_eq!(without_checksums(&fixture.disk.state().durable), "place");
    assert_eq!(read_manifest(), format!("{CANARY_ENTRY_LINE}{foreign_manifest}"));
}
