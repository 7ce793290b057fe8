//! The slot-to-node table last set by Python.

use std::sync::OnceLock;

use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet};

use super::redirection::Redirect;

/// The owner value of an unassigned slot.
const OWNER_UNASSIGNED: u16 = u16::MAX;
/// The placeholder owner of an open slot. The real owner is in the slot's [`OpenSlot`]. This keeps the check
/// for a stable slot to one comparison.
const OWNER_OPEN_SLOT: u16 = OWNER_UNASSIGNED - 1;

/// A slot whose keys are being migrated one by one, to or from this node's shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenSlot {
    slot: SlotIndex,
    owner: u16,
    /// The endpoint of the migration's target or source.
    other: u16,
    pub is_import: bool,
}

impl OpenSlot {
    pub fn slot(&self) -> SlotIndex {
        self.slot
    }
}

/// The slots of the cluster, from the point of view of one node.
#[derive(Debug, Default)]
pub struct Topology {
    /// An index into `endpoints` for every slot. Empty until the first topology is set.
    owners: Vec<u16>,
    /// Sorted by slot.
    open_slots: Vec<OpenSlot>,
    /// Hosts and ports. An empty host means the address that the client connected to. `None` means an unknown
    /// endpoint, which the client must resolve itself.
    endpoints: Vec<(Option<String>, u16)>,
    own_endpoint: Option<u16>,
    is_replica: bool,
    down_reason: Option<String>,
    /// Slots being imported from other shards. `None` while this shard's slots are unknown, in which case no
    /// keys are hidden or deleted.
    importing: Option<SlotSet>,
    /// The cached result of [`Topology::shard_slots`].
    shard_slots: OnceLock<SlotSet>,
}

impl Topology {
    /// Builds a topology from the arguments passed by Python.
    ///
    /// # Errors
    /// A message that names the invalid argument.
    pub fn new(
        slot_owners: &[u8],
        endpoints: Vec<(impl Into<Option<String>>, u16)>,
        mine: Option<usize>,
        replica: bool,
        down_reason: Option<String>,
    ) -> Result<Self, String> {
        if slot_owners.len() != 2 * usize::from(SLOT_COUNT) {
            return Err(format!("slot_owners must have {} bytes, not {}", 2 * SLOT_COUNT, slot_owners.len()));
        }
        let owners: Vec<u16> = slot_owners.as_chunks().0.iter().copied().map(u16::from_le_bytes).collect();
        if endpoints.len() >= usize::from(OWNER_OPEN_SLOT) {
            return Err("too many endpoints".to_owned());
        }
        if let Some(owner) =
            owners.iter().find(|owner| **owner != OWNER_UNASSIGNED && usize::from(**owner) >= endpoints.len())
        {
            return Err(format!(
                "slot_owners refers to endpoint {owner}, but there are only {} endpoints",
                endpoints.len()
            ));
        }
        let mine = match mine {
            Some(index) if index >= endpoints.len() => {
                return Err(format!(
                    "mine refers to endpoint {index}, but there are only {} endpoints",
                    endpoints.len()
                ));
            }
            other => other.map(|index| index as u16),
        };
        let endpoints = endpoints.into_iter().map(|(host, port)| (host.into(), port)).collect();
        Ok(Self {
            owners,
            open_slots: Vec::new(),
            endpoints,
            own_endpoint: mine,
            is_replica: replica,
            down_reason,
            importing: None,
            shard_slots: OnceLock::new(),
        })
    }

    /// Sets the slots that are being imported.
    pub fn with_imports(self, importing: SlotSet) -> Self {
        Self { importing: Some(importing), ..self }
    }

    /// Returns whether any slots are being imported.
    pub fn has_imports(&self) -> bool {
        self.importing.as_ref().is_some_and(|importing| !importing.is_empty())
    }

    /// Returns whether `slot` is being imported.
    pub(crate) fn is_importing_slot(&self, slot: SlotIndex) -> bool {
        self.importing.as_ref().is_some_and(|importing| importing.contains(slot))
    }

    /// Returns whether an import is in progress and includes all of `slots`.
    pub fn is_importing(&self, slots: &SlotSet) -> bool {
        self.has_imports() && self.importing.as_ref().is_some_and(|importing| slots.is_subset_of(importing))
    }

    /// Returns the slots owned by other shards, or `None` while this shard's slots are unknown. Excludes
    /// unassigned slots, whose keys stay with the previous owner, and open slots, whose keys are migrated one
    /// by one.
    pub(crate) fn foreign_slots(&self) -> Option<SlotSet> {
        self.importing.as_ref()?;
        let slots = SlotIndex::all().zip(&self.owners);
        let foreign = slots.filter(|(_, owner)| {
            !matches!(**owner, OWNER_UNASSIGNED | OWNER_OPEN_SLOT) && Some(**owner) != self.own_endpoint
        });
        Some(foreign.map(|(slot, _)| slot).collect())
    }

    /// Returns whether this node is the primary of its shard and is not down.
    pub fn is_serving_primary(&self) -> bool {
        !self.is_replica && self.down_reason.is_none()
    }

    /// Sets the open slots, each given as `(slot, endpoint of the other node, is_import)`.
    ///
    /// # Errors
    /// A slot or endpoint does not exist, or a slot is listed twice.
    pub fn with_open_slots(mut self, open_slots: &[(u16, usize, bool)]) -> Result<Self, String> {
        for (number, other, is_import) in open_slots.iter().copied() {
            let slot = SlotIndex::new(number).ok_or_else(|| format!("no such slot: {number}"))?;
            if other >= self.endpoints.len() {
                return Err(format!(
                    "open slot {number} refers to endpoint {other}, but there are only {} endpoints",
                    self.endpoints.len()
                ));
            }
            let owner = std::mem::replace(&mut self.owners[slot.index()], OWNER_OPEN_SLOT);
            if owner == OWNER_OPEN_SLOT {
                return Err(format!("slot {number} is listed twice in open_slots"));
            }
            self.open_slots.push(OpenSlot { slot, owner, other: other as u16, is_import });
        }
        self.open_slots.sort_unstable_by_key(|open| open.slot);
        Ok(self)
    }

    /// Returns whether this node is a replica.
    pub fn is_replica(&self) -> bool {
        self.is_replica
    }

    /// Returns the host and port of this node's primary, if this node is a replica.
    pub(crate) fn primary_of_replica(&self) -> Option<(&str, u16)> {
        let mine = self.own_endpoint.filter(|_| self.is_replica)?;
        let (host, port) = self.endpoints.get(usize::from(mine))?;
        Some((host.as_deref().unwrap_or_default(), *port))
    }

    /// Returns whether this node is the primary of the shard that owns `slot`.
    pub fn owns(&self, slot: SlotIndex) -> bool {
        !self.is_replica && self.is_owned_by_shard(slot)
    }

    /// Returns whether this node's shard owns `slot`.
    pub fn is_owned_by_shard(&self, slot: SlotIndex) -> bool {
        Some(self.owner(slot)) == self.own_endpoint
    }

    /// Returns the slots that this node's shard owns.
    pub fn shard_slots(&self) -> &SlotSet {
        self.shard_slots
            .get_or_init(|| SlotIndex::all().filter(|slot| self.is_owned_by_shard(*slot)).collect())
    }

    /// Returns whether a slot is being migrated key by key, to or from this node's shard.
    pub fn has_open_slots(&self) -> bool {
        !self.open_slots.is_empty()
    }

    /// Returns the slots that are being migrated key by key, in ascending order.
    pub fn open_slots(&self) -> impl Iterator<Item = SlotIndex> {
        self.open_slots.iter().map(OpenSlot::slot)
    }

    /// Returns whether this node answers requests for keys with CLUSTERDOWN.
    pub fn is_down(&self) -> bool {
        self.down_reason.is_some()
    }

    /// Returns whether this node serves `slot` regardless of the keys, which is never true for an open slot.
    /// `is_replica_read` means that the request is a read that a replica may serve.
    #[inline]
    pub fn serves(&self, slot: SlotIndex, is_replica_read: bool) -> bool {
        let owner = self.owners.get(slot.index()).copied().unwrap_or(OWNER_UNASSIGNED);
        Some(owner) == self.own_endpoint
            && self.down_reason.is_none()
            && (!self.is_replica || is_replica_read)
    }

    /// Returns whether a client blocked on a key in `slot` may stay blocked here. An open slot can still
    /// receive the data that the client waits for.
    pub fn allows_blocking(&self, slot: SlotIndex) -> bool {
        let is_open = self.open_slot(slot).is_some() && !self.is_replica && self.down_reason.is_none();
        is_open || self.serves(slot, false)
    }

    /// Returns the migration state of `slot`, if it is open.
    pub fn open_slot(&self, slot: SlotIndex) -> Option<&OpenSlot> {
        let index = self.open_slots.binary_search_by_key(&slot, |open| open.slot).ok()?;
        self.open_slots.get(index)
    }

    /// Returns the MOVED or CLUSTERDOWN reply for `slot`.
    #[cold]
    pub fn redirect(&self, slot: SlotIndex) -> Redirect {
        if self.owners.is_empty() {
            return Redirect::Down("The cluster is down".to_owned());
        }
        if let Some(reason) = &self.down_reason {
            return Redirect::Down(reason.clone());
        }
        match self.endpoints.get(usize::from(self.owner(slot))) {
            Some((host, port)) => Redirect::Moved { slot, host: host.clone(), port: *port },
            None => Redirect::Unassigned,
        }
    }

    /// Returns the ASK redirect for keys of an open slot that are not on this node.
    pub fn ask_redirect(&self, open: &OpenSlot) -> Redirect {
        match self.endpoints.get(usize::from(open.other)) {
            Some((host, port)) => Redirect::Ask { slot: open.slot, host: host.clone(), port: *port },
            None => Redirect::Unassigned,
        }
    }

    fn owner(&self, slot: SlotIndex) -> u16 {
        match self.owners.get(slot.index()) {
            Some(&OWNER_OPEN_SLOT) => self.open_slot(slot).map_or(OWNER_UNASSIGNED, |open| open.owner),
            Some(owner) => *owner,
            None => OWNER_UNASSIGNED,
        }
    }
}

#[cfg(test)]
mod tests {
    use pycluster_protocol::CommandError;

    use super::*;

    fn topology(replica: bool) -> Topology {
        let mut owners = Vec::new();
        for slot in 0..SLOT_COUNT {
            owners.extend(u16::to_le_bytes(if slot < 8_192 {
                0
            } else if slot < 16_000 {
                1
            } else {
                OWNER_UNASSIGNED
            }));
        }
        Topology::new(&owners, vec![("a".to_owned(), 1), ("b".to_owned(), 2)], Some(0), replica, None)
            .unwrap()
    }

    #[test]
    fn unowned_slot_gets_moved_or_clusterdown() {
        let slot = |index| SlotIndex::new(index).unwrap();
        let topology = topology(false);
        assert!(topology.serves(slot(5), false));
        assert!(!topology.serves(slot(9_000), false) && !topology.serves(slot(16_000), false));
        assert_eq!(CommandError::from(topology.redirect(slot(9_000))).as_bytes(), b"MOVED 9000 b:2");
        assert_eq!(topology.redirect(slot(16_000)), Redirect::Unassigned);
    }

    #[test]
    fn empty_endpoint_host_resolves_to_the_address_the_client_used() {
        let slot = SlotIndex::new(7).unwrap();
        let moved = |host: &str| Redirect::Moved { slot, host: Some(host.to_owned()), port: 1 };
        assert_eq!(moved("").with_local_host("10.0.0.9"), moved("10.0.0.9"));
        assert_eq!(moved("a").with_local_host("10.0.0.9"), moved("a"));
        assert_eq!(Redirect::Unassigned.with_local_host("10.0.0.9"), Redirect::Unassigned);
        let unknown = Redirect::Moved { slot, host: None, port: 1 }.with_local_host("10.0.0.9");
        assert_eq!(CommandError::from(unknown).as_bytes(), b"MOVED 7 :1");
    }

    #[test]
    fn replica_serves_only_reads_from_readonly_clients() {
        let slot = SlotIndex::new(5).unwrap();
        assert!(topology(true).serves(slot, true));
        assert!(!topology(true).serves(slot, false));
        assert!(matches!(topology(true).redirect(slot), Redirect::Moved { port: 1, .. }));
    }

    #[test]
    fn migrating_slot_is_routed_per_key() {
        let slot = |index| SlotIndex::new(index).unwrap();
        let topology = topology(false).with_open_slots(&[(9_000, 1, true), (5, 1, false)]).unwrap();
        assert!(topology.owns(slot(5)) && !topology.owns(slot(9_000)));
        assert!(!topology.serves(slot(5), false) && topology.serves(slot(6), false));
        assert!(
            topology.allows_blocking(slot(5))
                && topology.allows_blocking(slot(9_000))
                && !topology.allows_blocking(slot(9_001))
        );
        let open = topology.open_slot(slot(5)).unwrap();
        assert_eq!(CommandError::from(topology.ask_redirect(open)).as_bytes(), b"ASK 5 b:2");
        assert!(matches!(topology.redirect(slot(9_000)), Redirect::Moved { port: 2, .. }));
    }

    #[test]
    fn open_and_unassigned_slots_do_not_count_as_owned_by_another_node() {
        let slot = |index| SlotIndex::new(index).unwrap();
        let open_slots = [(9_000, 1, true), (5, 1, false)];
        let topology = topology(false).with_open_slots(&open_slots).unwrap().with_imports(SlotSet::default());
        let foreign = topology.foreign_slots().unwrap();
        assert!(foreign.contains(slot(9_001)));
        assert!(
            !foreign.contains(slot(9_000)) && !foreign.contains(slot(5)) && !foreign.contains(slot(16_000))
        );
    }

    #[test]
    fn malformed_topology_is_rejected() {
        assert!(Topology::new(&[0; 10], Vec::<(String, u16)>::new(), None, false, None).is_err());
        assert!(Topology::new(&[0; 32_768], Vec::<(String, u16)>::new(), None, false, None).is_err());
        for open_slots in [&[(16_384, 1, true)][..], &[(5, 2, true)], &[(5, 1, false), (5, 1, true)]] {
            assert!(topology(false).with_open_slots(open_slots).is_err());
        }
    }
}
