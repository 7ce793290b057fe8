//! Tests that an event-loop iteration ends on time while waiting for more traffic, although its poll has no
//! timeout.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use pycluster_testing::TempDir;

use crate::testing::{TestClient, TestServer};

/// The tick interval, which is so long that no tick wakes the node during a test.
const TICK_INTERVAL: Duration = Duration::from_secs(20);

/// Serves a write in one iteration with this budget, and asserts that the iteration ended without a tick.
fn run_turn_with_write(host: &mut TestServer, wire: &mut TestClient, budget: Duration) {
    host.reactor.ticker.set_interval(TICK_INTERVAL.as_millis() as u64).unwrap();
    wire.send("SET k v");
    let start = Instant::now();
    host.reactor.turn(&mut host.core, budget.as_micros() as u64).unwrap();
    assert!(start.elapsed() < TICK_INTERVAL / 2, "the iteration took {:?}", start.elapsed());
    assert_eq!(wire.received(), "+OK\r\n");
}

#[test]
fn event_loop_iteration_ends_when_its_budget_is_spent() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    for budget_us in [5_000, 1, 250, 20_000, 5_000] {
        run_turn_with_write(&mut host, &mut wire, Duration::from_micros(budget_us));
    }
}

#[test]
fn aof_is_written_before_the_event_loop_budget_is_spent() {
    let (scratch, mut host) = (TempDir::new(), TestServer::standalone());
    host.core.server.config.dir = scratch.path().display().to_string();
    let mut wire = host.connect();
    host.run(&mut wire, "CONFIG SET appendfsync no appendonly yes");
    let start = Instant::now();
    while !host.core.server.persistence.aof.is_loadable() {
        assert!(start.elapsed() < TICK_INTERVAL, "the AOF base file was not written in time");
        host.wait();
    }
    let (waker, folder) = (host.waker(), scratch.path().join(&host.core.server.config.aof.dir_name));
    for count in 1..=5 {
        // If the write reaches the AOF writer in the first batch, the iteration correctly waits for its
        // entire budget. Another thread therefore ends the iteration, but only once the write is in the file.
        let (start, is_over) = (Instant::now(), AtomicBool::new(false));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) && start.elapsed() < TICK_INTERVAL {
                    if count_appended_writes(&folder) >= count {
                        waker.wake();
                    }
                    std::thread::yield_now();
                }
            });
            run_turn_with_write(&mut host, &mut wire, TICK_INTERVAL);
            is_over.store(true, Ordering::Relaxed);
        });
        assert_eq!(host.core.server.persistence.aof.flush_deadline_us(&host.core.server.stream.log), None);
    }
}

/// Counts the SET commands in the files of a directory. A file that is being renamed may be missed.
fn count_appended_writes(folder: &Path) -> usize {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let contents = files.filter_map(|file| std::fs::read(file.path()).ok());
    contents.map(|bytes| memchr::memmem::find_iter(&bytes, b"\r\nSET\r\n").count()).sum()
}
