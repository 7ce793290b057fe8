//! Starts, pauses, ends and schedules the export of slots to another node.

use super::{Core, Server};
use crate::clients::WritePause;
use crate::clock::monotonic_us;
use crate::export::{Export, ExportState};
use crate::keyspace::{HashedKey, Keyspace};
use crate::replication::{ReplicationEvent, Tap};

/// Bytes written between clock checks.
const STEP_BYTES: usize = 16 << 10;

impl Core {
    /// Advances the running export for one time slice. Returns true if more work is ready immediately.
    /// `traffic` is whether clients were just served.
    #[inline]
    pub fn export_turn(&mut self, traffic: bool) -> bool {
        self.server.export.is_some() && self.export_slice(traffic)
    }

    #[cold]
    fn export_slice(&mut self, traffic: bool) -> bool {
        let Self { keyspace, server, .. } = self;
        // Replicate pending expiries before sending keys that were written later.
        server.settle(keyspace);
        let more = server.write_for_a_while(keyspace, traffic);
        if let Err(problem) = server.hand_over_exported() {
            server.fail_export(keyspace, &problem);
            return false;
        }
        let is_level = server.export_state().is_some_and(|state| state.is_level);
        if let Some(export) = server.export.as_deref_mut()
            && std::mem::replace(&mut export.was_level, is_level) != is_level
        {
            server.replication.report(ReplicationEvent::ExportChanged);
        }
        more
    }
}

impl Server {
    /// Starts exporting slots to another node.
    pub fn begin_export(&mut self, keyspace: &mut Keyspace, export: Export) {
        self.settle(keyspace);
        let mut tap = Tap::new(self.commands);
        tap.write(&[b"CLUSTER", b"IMPORTLINK", b"SLOTS", &export.slots().to_bitmap()]);
        for library in self.libraries.iter() {
            // If the target already has a library of this name, it keeps its own.
            tap.write(&[b"FUNCTION", b"LOAD", &library.code]);
        }
        self.stream.open_tap(tap);
        self.export = Some(Box::new(export));
        self.update_stream(keyspace);
    }

    /// Returns the progress of the export, if there is one.
    pub fn export_state(&self) -> Option<ExportState> {
        let is_paused = self.pauses.are_slots_paused() && !self.scripts.are_busy();
        let taken = self.stream.tap().map(Tap::taken_bytes);
        self.export.as_deref().map(|export| export.state(taken, is_paused))
    }

    /// Returns the number of exported bytes that have not been written to the socket yet.
    pub fn exported_bytes_waiting(&self) -> u64 {
        self.export.as_deref().map_or(0, Export::waiting_bytes)
            + self.stream.tap().map_or(0, Tap::waiting_bytes)
    }

    /// Pauses writes to the exported slots.
    pub fn pause_exported_slots(&mut self, keyspace: &mut Keyspace) {
        if let Some(export) = self.export.as_deref_mut() {
            export.note_pause();
            self.pauses.pause_writes(WritePause::SLOTS, keyspace);
        }
    }

    /// Resumes writes to the exported slots.
    pub fn resume_exported_slots(&mut self, keyspace: &mut Keyspace) {
        self.pauses.resume_writes(WritePause::SLOTS, &mut self.clients, keyspace);
    }

    /// Ends the export and resumes paused clients.
    pub fn end_export(&mut self, keyspace: &mut Keyspace) {
        self.close_export(keyspace, None);
        self.export = None;
        self.resume_exported_slots(keyspace);
    }

    /// Stops the export because of an error. A write pause stays in effect.
    pub fn fail_export(&mut self, keyspace: &mut Keyspace, problem: &str) {
        self.close_export(keyspace, Some(problem));
    }

    fn close_export(&mut self, keyspace: &mut Keyspace, problem: Option<&str>) {
        let Some(export) = self.export.as_deref_mut().filter(|export| !export.is_over()) else { return };
        export.close(problem);
        if problem.is_some() {
            self.replication.report(ReplicationEvent::ExportChanged);
        }
        self.stream.close_tap();
        self.migrations.set_slot_half_out(false);
        self.update_stream(keyspace);
        self.images.release_waiting(&mut self.clients);
    }

    /// Stops the export if the cluster map has moved any of its slots to another shard. Later changes to the
    /// local keys must not reach the target.
    pub(crate) fn end_export_of_lost_slots(&mut self, keyspace: &mut Keyspace) {
        let Some(export) = self.export.as_deref() else { return };
        if export.slots().iter().any(|slot| !self.topology.owns(slot)) {
            self.close_export(keyspace, None);
        }
    }

    /// Sends a key to the target before a command uses it. See [`Export::bring_forward`].
    #[cold]
    pub fn bring_forward(
        &mut self,
        keyspace: &Keyspace,
        key: &HashedKey<'_>,
        is_removed: bool,
        cannot_wait: bool,
    ) -> bool {
        match (self.export.as_deref_mut(), self.stream.tap_mut()) {
            (Some(export), Some(tap)) => export.bring_forward(keyspace, tap, key, is_removed, cannot_wait),
            _ => true,
        }
    }

    /// Serializes keys for as long as the pacer allows. Returns whether more could be written immediately.
    fn write_for_a_while(&mut self, keyspace: &Keyspace, traffic: bool) -> bool {
        let Some(export) = self.export.as_deref_mut().filter(|export| export.has_keys()) else {
            return false;
        };
        let start_us = monotonic_us();
        let slice_us = export.pacer.slice_us(start_us, self.config.image_cpu_share, traffic);
        let (mut now_us, mut more) = (start_us, true);
        while more && now_us < start_us + slice_us {
            let (Some(export), Some(tap)) = (self.export.as_deref_mut(), self.stream.tap_mut()) else {
                return false;
            };
            if !export.has_room(tap) {
                return false;
            }
            more = !self.write_exported(keyspace, STEP_BYTES);
            now_us = monotonic_us();
        }
        if let Some(export) = self.export.as_deref_mut() {
            export.pacer.used(now_us - start_us);
        }
        more
    }

    /// Serializes about `bytes_max` bytes of the exported keys. Returns true when all have been written.
    pub fn write_exported(&mut self, keyspace: &Keyspace, bytes_max: usize) -> bool {
        let (Some(export), Some(tap)) = (self.export.as_deref_mut(), self.stream.tap_mut()) else {
            return true;
        };
        let progress = export.write(keyspace, tap, bytes_max);
        self.migrations.set_slot_half_out(export.is_within_slot());
        if progress.is_released {
            self.images.release_waiting(&mut self.clients);
        }
        progress.is_complete
    }

    fn hand_over_exported(&mut self) -> Result<(), String> {
        let (Some(export), Some(tap)) = (self.export.as_deref_mut(), self.stream.tap_mut()) else {
            return Ok(());
        };
        let (limit, is_urgent) = (self.config.output_limits.replica, self.pauses.are_slots_paused());
        export.hand_over(tap, limit, is_urgent, self.now.monotonic_us)
    }
}
