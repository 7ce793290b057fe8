//! Starts, pauses, ends and schedules the export of slots to another node.

use pycluster_protocol::{CommandSpec, destination_database, for_each_key};
use pycluster_resp::Args;
use pycluster_store::keyspace::{HashedKey, Keyspace};
use pycluster_store::search::MERGE_CATALOG_COMMAND;
use pycluster_system::clock::monotonic_us;

use super::{Core, Server};
use crate::clients::WritePause;
use crate::cluster::export::{Export, ExportState};
use crate::replication::{ReplicationEvent, Tap};

/// Bytes written between clock checks.
const BYTES_PER_CLOCK_CHECK: usize = 16 << 10;
/// The queue of a target that keeps up stays below this size.
const HEALTHY_QUEUE_BYTES: u64 = 16 << 20;

impl Core {
    /// Advances the running export for one time slice. Returns true if more work is ready immediately.
    /// `has_traffic` is whether clients were just served.
    #[inline]
    pub fn advance_export(&mut self, has_traffic: bool) -> bool {
        self.server.ownership.export.is_some() && self.run_export_slice(has_traffic)
    }

    #[cold]
    fn run_export_slice(&mut self, has_traffic: bool) -> bool {
        let Self { keyspace, server, .. } = self;
        // Replicate pending expiries before sending keys that were written later.
        server.dispatch_changes(keyspace);
        server.export_catalog(keyspace);
        let more = server.write_export_slice(keyspace, has_traffic);
        if let Err(error) = server.flush_export() {
            server.fail_export(keyspace, &error);
            return false;
        }
        let is_caught_up = server.export_state().is_some_and(|state| state.is_caught_up);
        if let Some(export) = server.ownership.export.as_deref_mut()
            && std::mem::replace(&mut export.was_caught_up, is_caught_up) != is_caught_up
        {
            server.replication.queue_event(ReplicationEvent::ExportChanged);
        }
        more
    }
}

impl Server {
    /// Starts exporting slots to another node.
    pub fn begin_export(&mut self, keyspace: &mut Keyspace, export: Export) {
        self.dispatch_changes(keyspace);
        let mut tap = Tap::new(self.commands.registry);
        tap.write(&[b"CLUSTER", b"IMPORTLINK", b"SLOTS", &export.slots().to_bitmap()]);
        for library in self.scripting.libraries.iter() {
            // If the target already has a library of this name, it keeps its own library.
            tap.write(&[b"FUNCTION", b"LOAD", &library.code]);
        }
        self.stream.open_tap(tap);
        self.ownership.export = Some(Box::new(export));
        self.update_stream_enabled(keyspace);
        self.export_catalog(keyspace);
    }

    /// Sends the index definitions if the target may lack them, so that it indexes the keys as they arrive.
    fn export_catalog(&mut self, keyspace: &Keyspace) {
        let catalog = keyspace.search.catalog();
        if let (Some(export), Some(tap)) = (self.ownership.export.as_deref_mut(), self.stream.tap_mut())
            && std::mem::replace(&mut export.sent_catalog_digest, catalog.digest()) != catalog.digest()
        {
            tap.write(&[MERGE_CATALOG_COMMAND, &catalog.encode()]);
        }
    }

    /// Returns the progress of the export, if there is one.
    pub fn export_state(&self) -> Option<ExportState> {
        let is_paused = self.waiting.pauses.are_slots_paused() && !self.scripting.scripts.is_busy();
        let tapped_bytes = self.stream.tap().map(Tap::total_bytes);
        self.ownership.export.as_deref().map(|export| export.state(tapped_bytes, is_paused))
    }

    /// Returns the memory of the exported output that has not been sent and freed yet.
    pub(crate) fn pending_export_bytes(&self) -> u64 {
        crate::cluster::export::queued_memory_bytes() + self.stream.tap().map_or(0, Tap::allocated_bytes)
    }

    /// Pauses writes to the exported slots, and sends their idempotency tokens.
    pub fn pause_exported_slots(&mut self, keyspace: &mut Keyspace) {
        if let Some(export) = self.ownership.export.as_deref_mut() {
            export.record_pause();
            if let Some(tap) = self.stream.tap_mut() {
                keyspace.once.encode(Some(export.slots()), |message| tap.write(&[b"ECHO", message]));
            }
            self.export_subscriptions(true);
            self.waiting.pauses.pause_writes(WritePause::SLOT_MIGRATION, keyspace);
        }
    }

    /// Resumes writes to the exported slots.
    pub fn resume_exported_slots(&mut self, keyspace: &mut Keyspace) {
        self.export_subscriptions(false);
        self.waiting.pauses.resume_writes(WritePause::SLOT_MIGRATION, &mut self.clients, keyspace);
    }

    /// Ends the export and resumes paused clients.
    pub fn end_export(&mut self, keyspace: &mut Keyspace) {
        self.close_export(keyspace, None);
        self.ownership.export = None;
        self.resume_exported_slots(keyspace);
    }

    /// Stops the export because of an error. A write pause stays in effect.
    pub(crate) fn fail_export(&mut self, keyspace: &mut Keyspace, error: &str) {
        self.close_export(keyspace, Some(error));
    }

    fn close_export(&mut self, keyspace: &mut Keyspace, error: Option<&str>) {
        let Some(export) = self.ownership.export.as_deref_mut().filter(|export| !export.is_closed()) else {
            return;
        };
        export.close(error);
        if error.is_some() {
            self.replication.queue_event(ReplicationEvent::ExportChanged);
        }
        self.stream.close_tap();
        self.ownership.migrations.set_slot_partially_sent(false);
        self.update_stream_enabled(keyspace);
        self.persistence.snapshots.release_waiters(&mut self.clients);
    }

    /// Stops the export if the cluster map has moved any of its slots to another shard. Later changes to the
    /// local keys must not reach the target.
    pub(crate) fn end_export_of_lost_slots(&mut self, keyspace: &mut Keyspace) {
        let Some(export) = self.ownership.export.as_deref() else { return };
        if export.slots().iter().any(|slot| !self.ownership.topology.owns(slot)) {
            self.close_export(keyspace, None);
        }
    }

    /// Sends a key to the target before a command uses it. See [`Export::send_key_early`].
    #[cold]
    pub fn export_key_early(
        &mut self,
        keyspace: &Keyspace,
        db: usize,
        key: &HashedKey<'_>,
        is_removed: bool,
        cannot_wait: bool,
    ) -> bool {
        match (self.ownership.export.as_deref_mut(), self.stream.tap_mut()) {
            (Some(export), Some(tap)) => {
                export.send_key_early(keyspace, tap, db, key, is_removed, cannot_wait)
            }
            _ => true,
        }
    }

    /// Sends the keys of a write command that cannot wait, such as a script's, to the target.
    #[cold]
    pub fn export_command_keys_now(
        &mut self,
        keyspace: &Keyspace,
        db: usize,
        spec: &CommandSpec,
        args: Args<'_>,
    ) {
        let mut export_key = |db: usize, index: usize| {
            self.export_key_early(keyspace, db, &keyspace.hash_key(args.get(index)), false, true);
        };
        // A command whose keys cannot be determined changes nothing.
        let _ = for_each_key(spec, args, |_, index| export_key(db, index));
        if let Some((db, index)) = destination_database(spec, args, keyspace.database_count()) {
            export_key(db, index);
        }
    }

    /// Serializes keys for as long as the pacer allows. Returns whether more could be written immediately.
    fn write_export_slice(&mut self, keyspace: &Keyspace, has_traffic: bool) -> bool {
        let Some(export) = self.ownership.export.as_deref_mut().filter(|export| export.has_unsent_keys())
        else {
            return false;
        };
        let start_us = monotonic_us();
        let traffic = has_traffic.then_some(self.monitoring.stats.batch_times.started_us);
        let slice_us = export.pacer.slice_us(start_us, self.config.snapshot_cpu_share, traffic);
        let (mut now_us, mut more) = (start_us, true);
        while more && now_us < start_us + slice_us {
            let (Some(export), Some(tap)) = (self.ownership.export.as_deref_mut(), self.stream.tap_mut())
            else {
                return false;
            };
            if !export.has_capacity(tap, self.config.maxmemory) {
                // A client that this slice has woken may wait for another value next.
                return now_us > start_us;
            }
            more = !self.write_exported_keys(keyspace, BYTES_PER_CLOCK_CHECK);
            now_us = monotonic_us();
        }
        if let Some(export) = self.ownership.export.as_deref_mut() {
            export.pacer.charge(now_us - start_us);
        }
        more
    }

    /// Serializes about `bytes_max` bytes of the exported keys. Returns true when all have been written.
    pub fn write_exported_keys(&mut self, keyspace: &Keyspace, bytes_max: usize) -> bool {
        let (Some(export), Some(tap)) = (self.ownership.export.as_deref_mut(), self.stream.tap_mut()) else {
            return true;
        };
        let progress = export.write(keyspace, tap, bytes_max);
        self.ownership.migrations.set_slot_partially_sent(export.is_mid_slot());
        if progress.unblocks_clients {
            self.persistence.snapshots.release_waiters(&mut self.clients);
        }
        progress.is_complete
    }

    fn flush_export(&mut self) -> Result<(), String> {
        if self.memory.is_short && self.pending_export_bytes() > HEALTHY_QUEUE_BYTES {
            return Err("the target reads too slowly, and the source's machine or cgroup is short of memory"
                .to_owned());
        }
        let (Some(export), Some(tap)) = (self.ownership.export.as_deref_mut(), self.stream.tap_mut()) else {
            return Ok(());
        };
        let (limit, is_urgent) = (self.config.output_limits.replica, self.waiting.pauses.are_slots_paused());
        export.flush_to_link(tap, limit, is_urgent, self.now.monotonic_us)
    }
}
