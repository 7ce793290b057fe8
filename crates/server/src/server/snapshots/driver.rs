//! Advances the running snapshot in time slices and passes its output to the sink.

use std::io;

use pycluster_store::keyspace::Keyspace;
use pycluster_system::clock::monotonic_us;
use pycluster_system::log_lines;

use super::save;
use crate::persistence::disk::Outcome;
use crate::persistence::snapshot::{Purpose, RunningSnapshot, Sink};
use crate::server::{Core, Server, aof};

/// Bytes written between clock checks.
const BYTES_PER_CLOCK_CHECK: usize = 16 << 10;
/// Output is passed to the sink once this many bytes are pending.
const FLUSH_THRESHOLD_BYTES: usize = 256 << 10;

impl Core {
    /// Starts a save if one is due.
    pub(crate) fn save_if_due(&mut self) {
        save::begin_if_due(&mut self.keyspace, &mut self.server);
    }

    /// Starts a scheduled save without waiting for the next tick, because a client may be waiting for it.
    #[inline]
    pub fn save_if_scheduled(&mut self) {
        let server = &self.server;
        if server.persistence.saves.scheduled
            && !server.scripting.scripts.is_busy()
            && !server.persistence.loading.is_active()
        {
            self.save_if_due();
        }
    }

    /// Advances the running snapshot for one time slice. Returns true if more work is ready immediately.
    /// `has_traffic` is whether clients were just served.
    #[inline]
    pub fn advance_snapshot(&mut self, has_traffic: bool) -> bool {
        self.server.persistence.snapshots.running.is_some() && self.run_snapshot_slice(has_traffic)
    }

    #[cold]
    fn run_snapshot_slice(&mut self, has_traffic: bool) -> bool {
        let Some(mut running) = self.server.persistence.snapshots.running.take() else { return false };
        let more = self.write_snapshot_slice(&mut running, has_traffic);
        match more {
            // A full sync is finished at this point. A file stays pending until the disk thread reports
            // completion.
            Ok(false) if running.is_finished_sync() => false,
            Ok(more) => {
                self.server.persistence.snapshots.running = Some(running);
                more
            }
            Err(error) => {
                self.fail_snapshot(running, error.to_string());
                false
            }
        }
    }

    fn write_snapshot_slice(&mut self, running: &mut RunningSnapshot, has_traffic: bool) -> io::Result<bool> {
        if running.complete && matches!(running.sink, Sink::File(_)) {
            return Ok(false);
        }
        if !running.complete && !self.keyspace.has_snapshot() {
            return Err(io::Error::other("the keyspace was replaced during the snapshot"));
        }
        let start_us = monotonic_us();
        let share = self.server.config.snapshot_cpu_share;
        let traffic = has_traffic.then_some(self.server.monitoring.stats.batch_times.started_us);
        let slice_us = self.server.persistence.snapshots.pacer.slice_us(start_us, share, traffic);
        let mut now_us = start_us;
        let mut full = false;
        while now_us < start_us + slice_us {
            if let Sink::Replicas(replicas) = &mut running.sink {
                if replicas.advance_checksum(BYTES_PER_CLOCK_CHECK) {
                    now_us = monotonic_us();
                    continue;
                }
                if running.complete {
                    replicas.end(&mut self.server.clients, self.server.now.monotonic_us)?;
                    return Ok(false);
                }
            }
            full = self.must_pause(&running.sink, now_us) || self.is_delayed(running, now_us);
            if full {
                break;
            }
            let delayed = self.server.config.rdb_key_save_delay != 0;
            let progress = self.keyspace.snapshot_step(if delayed { 1 } else { BYTES_PER_CLOCK_CHECK });
            if progress.large_value_completed {
                self.server.persistence.snapshots.release_waiters(&mut self.server.clients);
            }
            if progress.complete {
                running.complete = true;
                let rest = self.keyspace.finish_snapshot();
                self.server.persistence.snapshots.release_waiters(&mut self.server.clients);
                match &mut running.sink {
                    Sink::File(file) => {
                        file.write(&mut self.server.persistence.snapshots.disk, rest)?;
                        file.publish(&mut self.server.persistence.snapshots.disk)?;
                        return Ok(false);
                    }
                    Sink::Replicas(replicas) => replicas.write(&mut self.server.clients, rest)?,
                }
                continue;
            }
            self.flush_to_sink(&mut running.sink)?;
            now_us = monotonic_us();
        }
        self.server.persistence.snapshots.pacer.charge(now_us - start_us);
        // Entries that are about to change produce output even while the walk is paused.
        self.flush_to_sink(&mut running.sink)?;
        // A client that this slice has woken may wait for another value next.
        Ok(!full || now_us > start_us)
    }

    /// Backpressure: returns whether the walk must wait for the sink. It does not while a write waits for a large
    /// value and memory is available.
    fn must_pause(&mut self, sink: &Sink, now_us: u64) -> bool {
        let (snapshots, clients) = (&mut self.server.persistence.snapshots, &self.server.clients);
        let is_host_short = self.server.memory.host.is_short();
        let (is_full, queued_bytes) = match sink {
            Sink::File(file) => {
                (file.is_full(&snapshots.disk, is_host_short), snapshots.disk.pending_bytes())
            }
            Sink::Replicas(replicas) => {
                (replicas.is_full(clients), replicas.unsent_bytes(clients) + replicas.buffered_bytes())
            }
        };
        is_full
            && !(self.keyspace.has_awaited_snapshot_value()
                && snapshots.overrun_limit.allows(queued_bytes, now_us))
    }

    /// Returns whether `rdb-key-save-delay` holds back the next key.
    fn is_delayed(&self, running: &RunningSnapshot, now_us: u64) -> bool {
        let delay = self.server.config.rdb_key_save_delay;
        if delay == 0 {
            return false;
        }
        let keys = self.keyspace.snapshot_key_counts().map_or(0, |(written, _)| written + 1);
        let delay_abs = delay.unsigned_abs();
        let needed_us = if delay > 0 { keys.saturating_mul(delay_abs) } else { keys / delay_abs };
        now_us.saturating_sub(running.started_us) < needed_us
    }

    /// Passes the pending output to the sink, if there is enough of it.
    fn flush_to_sink(&mut self, sink: &mut Sink) -> io::Result<()> {
        if self.keyspace.snapshot_pending_bytes() < FLUSH_THRESHOLD_BYTES {
            return Ok(());
        }
        let chunks = self.keyspace.take_snapshot_output();
        match sink {
            Sink::File(file) => file.write(&mut self.server.persistence.snapshots.disk, chunks),
            Sink::Replicas(replicas) => replicas.write(&mut self.server.clients, chunks),
        }
    }

    /// Handles reports from the disk thread.
    pub fn handle_disk_reports(&mut self) {
        for report in self.server.persistence.snapshots.disk.take_reports() {
            let is_current_snapshot =
                self.server.persistence.snapshots.running.as_ref().is_some_and(|running| {
                    match &running.sink {
                        Sink::File(file) => file.file == report.file,
                        Sink::Replicas(_) => false,
                    }
                });
            match report.outcome {
                Outcome::Failed(error) if is_current_snapshot => {
                    if let Some(running) = self.server.persistence.snapshots.running.take() {
                        self.fail_snapshot(running, error.to_string());
                    }
                }
                Outcome::Published(_) if is_current_snapshot => {
                    let Some(running) = self.server.persistence.snapshots.running.take() else { continue };
                    match running.purpose {
                        Purpose::Save => save::on_finished(&mut self.server, Ok(())),
                        Purpose::Rewrite => aof::on_snapshot_finished(&mut self.server, Ok(())),
                        Purpose::Sync => {}
                    }
                }
                // The error concerns an aborted file, which perhaps could not be removed.
                Outcome::Failed(error) => log_lines::add(&error.to_string()),
                Outcome::Published(_) | Outcome::Synced(_) => {}
            }
        }
    }

    fn fail_snapshot(&mut self, running: RunningSnapshot, error: String) {
        abort_snapshot(&mut self.keyspace, &mut self.server, &running);
        match running.purpose {
            Purpose::Save => save::on_finished(&mut self.server, Err(error)),
            Purpose::Rewrite => aof::on_snapshot_finished(&mut self.server, Err(error)),
            Purpose::Sync => {}
        }
    }
}

/// Cancels the running snapshot if it has this purpose. Returns whether it did.
pub fn cancel_snapshot(keyspace: &mut Keyspace, server: &mut Server, purpose: Purpose) -> bool {
    let Some(running) = server.persistence.snapshots.running.take_if(|running| running.purpose == purpose)
    else {
        return false;
    };
    abort_snapshot(keyspace, server, &running);
    match purpose {
        Purpose::Save => server.persistence.saves.cancel(&mut server.clients),
        Purpose::Rewrite => aof::on_snapshot_finished(server, Err("the rewrite was cancelled".to_owned())),
        Purpose::Sync => {}
    }
    true
}

pub(super) fn abort_snapshot(keyspace: &mut Keyspace, server: &mut Server, running: &RunningSnapshot) {
    keyspace.abort_snapshot();
    server.persistence.snapshots.release_waiters(&mut server.clients);
    match &running.sink {
        Sink::File(file) => {
            if let Err(error) = file.abandon(&mut server.persistence.snapshots.disk) {
                log_lines::add(&error.to_string());
            }
        }
        Sink::Replicas(replicas) => replicas.abandon(&mut server.clients),
    }
}
