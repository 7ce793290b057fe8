//! Slots being imported from other nodes, and leftover keys in slots that belong to another shard.
//!
//! Both kinds of keys are hidden: they can only be found by name, and clients that name them are redirected
//! to the slot's owner. Keys are deleted if their slot belongs to another shard and is not being imported.

use pycluster_resp::slot::{SlotIndex, SlotSet};
use pycluster_store::keyspace::Keyspace;

use super::Topology;
use crate::clients::{ClientKey, Clients};

/// The state of slot imports and of the cleanup of foreign slots.
#[derive(Debug, Default)]
pub struct Imports {
    links: Vec<ImportLink>,
    /// Slots whose keys must be deleted.
    pub(crate) slots_to_purge: SlotSet,
}

/// A connection over which another node sends slots.
#[derive(Debug)]
struct ImportLink {
    client: ClientKey,
    /// The id of the import in the cluster map. Later imports have higher ids.
    import_id: u64,
    slots: SlotSet,
    /// The memory usage expected after the import, if the import must not cause evictions.
    planned_bytes: Option<u64>,
}

impl Imports {
    /// Returns whether `slot` is being imported from this client.
    #[inline]
    pub fn is_importing_from(&self, client: ClientKey, slot: SlotIndex) -> bool {
        self.links.iter().any(|link| link.client == client && link.slots.contains(slot))
    }

    /// Registers a client as the source of an import.
    pub fn add(&mut self, client: ClientKey, import_id: u64) {
        self.links.push(ImportLink { client, import_id, slots: SlotSet::default(), planned_bytes: None });
    }

    /// Marks the import from `client` as planned: it fails instead of causing evictions.
    pub(crate) fn set_planned_bytes(&mut self, client: ClientKey, bytes: u64) {
        if let Some(link) = self.links.iter_mut().find(|link| link.client == client) {
            link.planned_bytes = Some(bytes);
        }
    }

    /// Returns the memory usage expected after the import from `client`, if that import is planned.
    pub(crate) fn planned_bytes(&self, client: ClientKey) -> Option<u64> {
        self.links.iter().find(|link| link.client == client)?.planned_bytes
    }

    /// Unregisters a disconnected client.
    pub fn remove(&mut self, client: ClientKey) {
        self.links.retain(|link| link.client != client);
    }

    /// Returns whether any import link is open.
    #[inline]
    pub fn is_active(&self) -> bool {
        !self.links.is_empty()
    }

    /// Returns whether any slots have keys that must be deleted.
    #[inline]
    pub(crate) fn has_slots_to_purge(&self) -> bool {
        !self.slots_to_purge.is_empty()
    }

    /// Makes `client` the source of `slots`, and disconnects earlier sources of any of them. Returns true
    /// once leftover keys of these slots have been deleted and the client may start sending.
    ///
    /// # Errors
    /// The slots are not being imported, or a newer import has started.
    pub fn accept(
        &mut self,
        clients: &mut Clients,
        topology: &Topology,
        keyspace: &Keyspace,
        client: ClientKey,
        slots: &SlotSet,
    ) -> Result<bool, &'static str> {
        if !topology.is_importing(slots) {
            return Err("ERR some of these slots are not being imported by this node");
        }
        let import_id = self.links.iter().find(|link| link.client == client).map(|link| link.import_id);
        let import_id = import_id.unwrap_or_default();
        let others = self.links.iter().filter(|link| link.client != client && link.slots.intersects(slots));
        let others: Vec<(ClientKey, u64)> = others.map(|link| (link.client, link.import_id)).collect();
        if others.iter().any(|(_, other)| *other > import_id) {
            return Err("ERR a newer import of these slots has started");
        }
        for (other, _) in others {
            self.remove(other);
            clients.kill(other);
        }
        let mut is_ready = true;
        for slot in slots.iter().filter(|slot| keyspace.slot_len(*slot) > 0) {
            self.slots_to_purge.insert(slot);
            is_ready = false;
        }
        if is_ready && let Some(link) = self.links.iter_mut().find(|link| link.client == client) {
            link.slots = slots.clone();
            // Cancel any pending deletion, so that the incoming keys are kept.
            slots.iter().for_each(|slot| self.slots_to_purge.remove(slot));
        }
        Ok(is_ready)
    }

    /// Applies the topology to foreign slots: hides their keys, schedules their deletion unless they are
    /// being imported, and closes the links of imports that have ended.
    pub(crate) fn apply_topology(
        &mut self,
        clients: &mut Clients,
        topology: &Topology,
        keyspace: &mut Keyspace,
    ) {
        let foreign = topology.foreign_slots();
        keyspace.hide_slots(foreign.as_ref());
        let needs_purge = |slot: &SlotIndex| {
            // Leftovers of an earlier import are deleted even if the slot is being imported again.
            let is_kept = topology.is_importing_slot(*slot) && !self.slots_to_purge.contains(*slot);
            !is_kept && keyspace.slot_len(*slot) > 0
        };
        self.slots_to_purge = foreign.iter().flat_map(SlotSet::iter).filter(needs_purge).collect();
        let is_ended = |link: &&ImportLink| !topology.is_importing(&link.slots);
        let ended: Vec<ClientKey> = self.links.iter().filter(is_ended).map(|link| link.client).collect();
        for client in ended {
            self.remove(client);
            clients.kill(client);
        }
    }

    /// Closes all import links. Called when a flush has deleted the imported keys, so the sources must start
    /// over.
    pub fn abort_all(&mut self, clients: &mut Clients) {
        for link in std::mem::take(&mut self.links) {
            clients.kill(link.client);
        }
    }
}
