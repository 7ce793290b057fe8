//! Records and replicates the key-by-key imports of slots, after which older idempotency tokens must not run.

use std::collections::BTreeSet;

use pycluster_store::once::{SlotImport, message};
use pycluster_system::clock::Now;

use super::Core;
use crate::cluster::ownership::Topology;

impl Core {
    /// Begins an import for each slot that `new` reassigns to this primary without an atomic migration. An empty
    /// slot can be open too briefly for this node to see it in a topology.
    pub(super) fn record_reassigned_slots(&mut self, new: &Topology) {
        let old = &self.server.ownership.topology;
        let Some(foreign) = old.foreign_slots().filter(|_| !old.is_replica()) else { return };
        for slot in foreign.iter().filter(|slot| new.owns(*slot) && !old.is_importing_slot(*slot)) {
            self.keyspace.once.slot_horizons.record(SlotImport::Begun(slot));
        }
    }

    /// Records the imports that have begun or ended according to the topology. Does nothing while this node may
    /// not write.
    ///
    /// A source records its open slots too, because it keeps a slot if the migration is cancelled, and the target
    /// may have executed tokens by then.
    pub(super) fn update_slot_horizons(&mut self) {
        let (server, horizons) = (&mut self.server, &mut self.keyspace.once.slot_horizons);
        let topology = &server.ownership.topology;
        let may_write = topology.is_serving_primary()
            && server.may_append_to_stream()
            && !server.waiting.pauses.freezes_keys()
            && !server.scripting.scripts.is_busy()
            && !server.persistence.loading.is_active();
        if !may_write {
            return;
        }
        let open: BTreeSet<_> = topology.open_slots().collect();
        // The cached time of an idle node may precede the last command on the source.
        let time_ms = Now::read().unix_ms().max(horizons.latest_ms());
        let ended = horizons.importing().difference(&open).map(|slot| SlotImport::Ended(*slot, time_ms));
        let begun = open.difference(horizons.importing()).copied().map(SlotImport::Begun);
        for step in ended.chain(begun).collect::<Vec<_>>() {
            horizons.record(step);
            if server.stream.is_enabled() {
                server.stream.begin_command();
                server.stream.add_echo(0, |out| message::encode_slot_import(out, step));
                server.stream.end_command();
            }
        }
    }
}
