//! Starts and stops the AOF according to the settings, and feeds it the replication stream.

mod backpressure;
mod footprint;
mod rewrite;

pub use rewrite::abort_rewrite;
pub(crate) use rewrite::on_snapshot_finished;

use std::io;

use pycluster_config::ConfigError;
use pycluster_store::keyspace::Keyspace;
use pycluster_system::log_lines;
use rustix::fs::{Access, access};

use super::Server;

impl Server {
    /// Applies the AOF settings: enables or disables the AOF, and updates its fsync policy.
    ///
    /// # Errors
    /// The directory is locked or not writable. `appendonly` is then reset to `no`.
    pub fn apply_aof_settings(&mut self, keyspace: &mut Keyspace) -> Result<(), ConfigError> {
        self.persistence.aof.set_fsync(self.config.aof.fsync);
        self.persistence.aof.set_compression(&self.stream.log, self.config.value_compression);
        if !self.config.aof.timestamps {
            self.persistence.aof.stop_timestamps();
        }
        match (self.config.aof.enabled, self.persistence.aof.is_enabled()) {
            // The end of a full sync enables the AOF.
            (true, false) if self.replication.is_loading_snapshot => Ok(()),
            // A rewrite during the startup load would replace the files with a part of their data.
            (true, false) if self.persistence.loading.is_active() => {
                self.persistence.aof.rewrites.scheduled = true;
                Ok(())
            }
            (true, false) => self.enable_aof(keyspace),
            (false, true) => {
                abort_rewrite(keyspace, self);
                self.persistence.aof.stop(&self.stream.log, self.replication_info(keyspace));
                self.replication.release_aof_waits();
                self.update_stream_enabled(keyspace);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn enable_aof(&mut self, keyspace: &mut Keyspace) -> Result<(), ConfigError> {
        // Abort any rewrite that started while the AOF was off, because its base would miss the changes made
        // since the rewrite started.
        abort_rewrite(keyspace, self);
        self.skip_unreplicated_changes(keyspace);
        let (fsync, offset) = (self.config.aof.fsync, self.stream.log.end());
        let locked = self.persistence.file_locks.lock_aof(&self.config).map_err(io::Error::other);
        // Creating a file would wait for a stalled disk. The first rewrite reports any other error.
        let is_writable = |()| Ok(access(self.config.directory(), Access::WRITE_OK)?);
        let started = locked.and_then(is_writable).and_then(|()| self.persistence.aof.enable(fsync, offset));
        if let Err(error) = started {
            log_lines::add(&format!("cannot create the append only file: {error}"));
            self.config.aof.enabled = false;
            let reason = "Unable to turn on AOF. Check server logs.".into();
            return Err(ConfigError::Invalid { name: "appendonly", reason });
        }
        self.update_stream_enabled(keyspace);
        self.set_aof_timestamp();
        self.persistence.aof.rewrites.scheduled = true;
        Ok(())
    }

    /// Timestamps the next commands in the AOF, if `aof-timestamp-enabled` is on.
    #[inline]
    pub fn set_aof_timestamp(&mut self) {
        if self.config.aof.timestamps {
            self.persistence.aof.set_timestamp(&self.stream.log, self.now.unix_us / 1_000_000);
        }
    }

    /// Passes new stream data to the AOF writer if a flush is due.
    #[inline]
    pub fn flush_aof_if_due(&mut self) {
        if self.persistence.aof.is_enabled()
            && self.persistence.aof.is_flush_due(&self.stream.log, self.now.monotonic_us)
        {
            self.flush_aof();
        }
    }

    /// Passes new stream data to the AOF writer.
    #[inline]
    pub fn flush_aof(&mut self) {
        if self.persistence.aof.is_enabled() {
            self.persistence.aof.suspend_fsync(
                self.config.aof.no_fsync_on_rewrite && self.persistence.snapshots.running.is_some(),
            );
            self.persistence.aof.flush_to_writer(&self.stream.log);
            // If there is a replication backlog, it decides how much of the log is retained.
            if !self.replication.has_backlog {
                self.stream.log.trim_before(self.stream.log.end());
            }
        }
    }

    /// Stops the AOF without changing the settings, as before a full sync replaces the keyspace.
    pub fn pause_aof(&mut self, keyspace: &mut Keyspace) {
        if self.persistence.aof.is_enabled() {
            abort_rewrite(keyspace, self);
            self.persistence.aof.stop(&self.stream.log, self.replication_info(keyspace));
        }
    }

    /// Restarts the AOF after a full sync has replaced the keyspace.
    pub(crate) fn resume_aof(&mut self, keyspace: &mut Keyspace) {
        if !self.config.aof.enabled || self.persistence.aof.is_enabled() {
            return;
        }
        if self.enable_aof(keyspace).is_ok() {
            self.persistence.aof.obsolete_since_offset = Some(self.stream.log.end());
        } else {
            // The cause has been logged. Keep the setting, and retry as after a failed rewrite.
            self.config.aof.enabled = true;
            self.persistence.aof.rewrites.begin(self.now);
            self.persistence.aof.rewrites.end(false, self.now);
        }
    }
}
