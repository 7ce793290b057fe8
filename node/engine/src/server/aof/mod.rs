//! Starts and stops the AOF according to the settings, and feeds it the replication stream.

mod rewrite;

pub use rewrite::{abandon, image_ended};

use std::io;

use super::Server;
use crate::aof::{Directory, place};
use crate::config::ConfigError;
use crate::keyspace::Keyspace;
use crate::log_lines;

impl Server {
    /// Applies the AOF settings: enables or disables the AOF, and updates its fsync policy.
    ///
    /// # Errors
    /// The files can't be opened. `appendonly` is then reset to `no`.
    pub fn apply_aof_settings(&mut self, keyspace: &mut Keyspace) -> Result<(), ConfigError> {
        self.aof.set_fsync(self.config.aof.fsync);
        if !self.config.aof.timestamps {
            self.aof.stop_timestamps();
        }
        match (self.config.aof.on, self.aof.is_on()) {
            (true, false) => self.switch_aof_on(keyspace),
            (false, true) => {
                abandon(keyspace, self);
                self.aof.end(&self.stream.log, self.replication_info(keyspace));
                self.replication.release_aof_waits();
                self.update_stream(keyspace);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn switch_aof_on(&mut self, keyspace: &mut Keyspace) -> Result<(), ConfigError> {
        // Abort any rewrite that started while the AOF was off, because its base would miss the changes
        // since.
        abandon(keyspace, self);
        let directory = Directory::fresh(place(&self.config));
        self.pass_unrecorded(keyspace);
        let (fsync, offset) = (self.config.aof.fsync, self.stream.log.end());
        let claimed = self.owner.claim_aof(&self.config).map_err(io::Error::other);
        let begun = claimed.and_then(|()| self.aof.begin(directory, true, fsync, offset));
        if let Err(error) = begun {
            log_lines::add(&format!("cannot create the append only file: {error}"));
            self.config.aof.on = false;
            let reason = "Unable to turn on AOF. Check server logs.".into();
            return Err(ConfigError::Invalid { name: "appendonly", reason });
        }
        self.update_stream(keyspace);
        self.set_timestamp();
        self.aof.begin_file(self.replication_info(keyspace), None);
        self.aof.rewrites.scheduled = true;
        Ok(())
    }

    /// Timestamps the next commands in the AOF, if `aof-timestamp-enabled` is on.
    #[inline]
    pub fn set_timestamp(&mut self) {
        if self.config.aof.timestamps {
            self.aof.set_timestamp(&self.stream.log, self.now.unix_us / 1_000_000);
        }
    }

    /// Passes new stream data to the AOF writer if a flush is due.
    #[inline]
    pub fn append_if_due(&mut self) {
        if self.aof.is_on() && self.aof.is_hand_over_due(&self.stream.log, self.now.monotonic_us) {
            self.append();
        }
    }

    /// Passes new stream data to the AOF writer.
    #[inline]
    pub fn append(&mut self) {
        if self.aof.is_on() {
            self.aof.spare_disk(self.config.aof.spare_disk && self.images.running.is_some());
            self.aof.hand_over(&self.stream.log);
            // If there is a replication backlog, it decides how much of the log is retained.
            if !self.replication.backlog {
                self.stream.log.keep_from(self.stream.log.end());
            }
        }
    }

    /// Stops the AOF before a full sync replaces the keyspace, which makes its contents obsolete.
    pub fn pause_aof(&mut self, keyspace: &mut Keyspace) {
        if self.aof.is_on() {
            abandon(keyspace, self);
            self.aof.end(&self.stream.log, self.replication_info(keyspace));
        }
    }

    /// Restarts the AOF after a full sync has replaced the keyspace.
    pub fn resume_aof(&mut self, keyspace: &mut Keyspace) {
        if self.config.aof.on && !self.aof.is_on() {
            // On error, the cause has been logged and `appendonly` has been reset.
            let _ = self.switch_aof_on(keyspace);
        }
    }
}
