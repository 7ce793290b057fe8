//! A turn that waits for more traffic ends in time, though the wait has no limit of its own.

use std::time::{Duration, Instant};

use crate::testing::{Host, Scratch, Wire};

/// Nothing else wakes the node before this.
const TICK: Duration = Duration::from_secs(20);

/// Serve a write in a turn with this budget, and see that no tick was needed to end it.
fn turn_with_a_write(host: &mut Host, wire: &mut Wire, budget: Duration) {
    host.reactor.ticker.set(TICK.as_millis() as u64).unwrap();
    wire.send("SET k v");
    let start = Instant::now();
    host.reactor.turn(&mut host.core, budget.as_micros() as u64).unwrap();
    assert!(start.elapsed() < TICK / 2, "it took {:?}", start.elapsed());
    assert_eq!(wire.received(), "+OK\r\n");
}

#[test]
fn each_turn_ends_with_its_budget() {
    let mut host = Host::alone();
    let mut wire = host.connect();
    for budget_us in [5_000, 1, 250, 20_000, 5_000] {
        turn_with_a_write(&mut host, &mut wire, Duration::from_micros(budget_us));
    }
}

#[test]
fn the_append_only_file_does_not_wait_for_the_end_of_the_budget() {
    let (scratch, mut host) = (Scratch::new(), Host::alone());
    host.core.server.config.dir = scratch.path().display().to_string();
    let mut wire = host.connect();
    host.run(&mut wire, "CONFIG SET appendfsync no appendonly yes");
    let start = Instant::now();
    while host.core.server.images.running.is_some() || host.core.server.aof.rewrites.scheduled {
        assert!(start.elapsed() < TICK, "the file has no base");
        host.wait();
    }
    for _ in 0..5 {
        turn_with_a_write(&mut host, &mut wire, TICK);
        assert_eq!(host.core.server.aof.hand_over_due_us(&host.core.server.stream.log), None);
    }
}
