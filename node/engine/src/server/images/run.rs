//! Advances the running snapshot in time slices and passes its output to the sink.

use std::io;

use super::save;
use crate::clock::monotonic_us;
use crate::disk::Outcome;
use crate::image::{Purpose, Running, Sink};
use crate::keyspace::Keyspace;
use crate::log_lines;
use crate::server::aof;
use crate::server::{Core, Server};

/// Bytes written between clock checks.
const STEP_BYTES: usize = 16 << 10;
/// Output is passed to the sink once this many bytes are pending.
const PORTION_BYTES: usize = 256 << 10;

impl Core {
    /// Starts a save if one is due.
    pub fn save_if_due(&mut self) {
        save::begin_if_due(&mut self.keyspace, &mut self.server);
    }

    /// Starts a scheduled save without waiting for the next tick, because a client may be waiting for it.
    #[inline]
    pub fn save_if_asked(&mut self) {
        let server = &self.server;
        if server.saves.scheduled && !server.scripts.are_busy() && !server.loading.is_active() {
            self.save_if_due();
        }
    }

    /// Advances the running snapshot for one time slice. Returns true if more work is ready immediately.
    /// `traffic` is whether clients were just served.
    #[inline]
    pub fn image_turn(&mut self, traffic: bool) -> bool {
        self.server.images.running.is_some() && self.image_slice(traffic)
    }

    #[cold]
    fn image_slice(&mut self, traffic: bool) -> bool {
        let Some(mut running) = self.server.images.running.take() else { return false };
        let more = self.advance(&mut running, traffic);
        match more {
            // A full sync is finished at this point. A file stays pending until the disk thread reports
            // completion.
            Ok(_) if running.complete && running.purpose == Purpose::Sync => false,
            Ok(more) => {
                self.server.images.running = Some(running);
                more
            }
            Err(error) => {
                self.fail_image(running, error.to_string());
                false
            }
        }
    }

    fn advance(&mut self, running: &mut Running, traffic: bool) -> io::Result<bool> {
        if running.complete {
            return Ok(false);
        }
        if !self.keyspace.has_image() {
            return Err(io::Error::other("the keyspace was replaced during the snapshot"));
        }
        let start_us = monotonic_us();
        let share = self.server.config.image_cpu_share;
        let slice_us = self.server.images.pacer.slice_us(start_us, share, traffic);
        let mut now_us = start_us;
        let mut full = false;
        while now_us < start_us + slice_us {
            full = is_full(&running.sink, &self.server) || self.is_delayed(running, now_us);
            if full {
                break;
            }
            let delayed = self.server.config.rdb_key_save_delay != 0;
            let progress = self.keyspace.image_step(if delayed { 1 } else { STEP_BYTES });
            if progress.released {
                self.server.images.release_waiting(&mut self.server.clients);
            }
            if progress.complete {
                running.complete = true;
                let rest = self.keyspace.finish_image();
                self.server.images.release_waiting(&mut self.server.clients);
                match &mut running.sink {
                    Sink::File(file) => {
                        file.write(&mut self.server.images.disk, rest)?;
                        file.publish(&mut self.server.images.disk)?;
                    }
                    Sink::Replicas(replicas) => {
                        replicas.end(&mut self.server.clients, rest, self.server.now.monotonic_us)?
                    }
                }
                return Ok(false);
            }
            self.hand_over(&mut running.sink)?;
            now_us = monotonic_us();
        }
        self.server.images.pacer.used(now_us - start_us);
        // Entries that are about to change produce output even while the walk is paused.
        self.hand_over(&mut running.sink)?;
        Ok(!full)
    }

    /// Returns whether `rdb-key-save-delay` holds back the next key.
    fn is_delayed(&self, running: &Running, now_us: u64) -> bool {
        let delay = self.server.config.rdb_key_save_delay;
        if delay == 0 {
            return false;
        }
        let keys = self.keyspace.image_keys().map_or(0, |(out, _)| out + 1);
        let each = delay.unsigned_abs();
        let needed_us = if delay > 0 { keys.saturating_mul(each) } else { keys / each };
        now_us.saturating_sub(running.begun_us) < needed_us
    }

    /// Passes the pending output to the sink, if there is enough of it.
    fn hand_over(&mut self, sink: &mut Sink) -> io::Result<()> {
        if self.keyspace.image_pending_bytes() < PORTION_BYTES {
            return Ok(());
        }
        let pieces = self.keyspace.take_image_output();
        match sink {
            Sink::File(file) => file.write(&mut self.server.images.disk, pieces),
            Sink::Replicas(replicas) => replicas.write(&mut self.server.clients, pieces),
        }
    }

    /// Handles reports from the disk thread.
    pub fn disk_reported(&mut self) {
        for report in self.server.images.disk.reports() {
            let of_image = self.server.images.running.as_ref().is_some_and(|running| match &running.sink {
                Sink::File(file) => file.file == report.file,
                Sink::Replicas(_) => false,
            });
            match report.outcome {
                Outcome::Failed(error) if of_image => {
                    if let Some(running) = self.server.images.running.take() {
                        self.fail_image(running, error.to_string());
                    }
                }
                Outcome::Published(_) if of_image => {
                    let Some(running) = self.server.images.running.take() else { continue };
                    match running.purpose {
                        Purpose::Save => save::ended(&mut self.server, Ok(())),
                        Purpose::Rewrite => aof::image_ended(&mut self.server, Ok(())),
                        Purpose::Sync => {}
                    }
                }
                // The error concerns an aborted file, which perhaps could not be removed.
                Outcome::Failed(error) => log_lines::add(&error.to_string()),
                Outcome::Published(_) | Outcome::Synced(_) => {}
            }
        }
    }

    fn fail_image(&mut self, running: Running, error: String) {
        abandon(&mut self.keyspace, &mut self.server, &running);
        match running.purpose {
            Purpose::Save => save::ended(&mut self.server, Err(error)),
            Purpose::Rewrite => aof::image_ended(&mut self.server, Err(error)),
            Purpose::Sync => {}
        }
    }
}

/// Cancels the running snapshot if it has this purpose. Returns whether it did.
pub fn cancel(keyspace: &mut Keyspace, server: &mut Server, purpose: Purpose) -> bool {
    let Some(running) = server.images.running.take_if(|running| running.purpose == purpose) else {
        return false;
    };
    abandon(keyspace, server, &running);
    match purpose {
        Purpose::Save => server.saves.cancel(&mut server.clients),
        Purpose::Rewrite => aof::image_ended(server, Err("the rewrite was cancelled".to_owned())),
        Purpose::Sync => {}
    }
    true
}

pub(super) fn abandon(keyspace: &mut Keyspace, server: &mut Server, running: &Running) {
    keyspace.abort_image();
    server.images.release_waiting(&mut server.clients);
    match &running.sink {
        Sink::File(file) => {
            if let Err(error) = file.abandon(&mut server.images.disk) {
                log_lines::add(&error.to_string());
            }
        }
        Sink::Replicas(replicas) => replicas.abandon(&mut server.clients),
    }
}

fn is_full(sink: &Sink, server: &Server) -> bool {
    match sink {
        Sink::File(file) => file.is_full(&server.images.disk),
        Sink::Replicas(replicas) => replicas.is_full(&server.clients),
    }
}
