//! Decides which replicas' acknowledgements confirm writes. In a cluster, only the in-sync set of the cluster
//! map confirms writes.
//!
//! Other followers (an import, a foreign server, a replica with incomplete data) are not considered in a
//! failover, so a write that only they have could be lost.

use super::Replication;
use crate::clients::{Clients, ReplicaLink, ReplicaState};

/// The run ids of the in-sync replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InSyncReplicas {
    /// `None` means that every replica is included, as on a standalone node.
    pub in_sync_set: Option<Vec<Vec<u8>>>,
    /// The set that will replace `in_sync_set`. Until then, both sets must confirm a write.
    pub next: Option<Vec<Vec<u8>>>,
}

/// The run ids of the in-sync replicas on other hosts. Empty on a standalone node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteReplicas {
    pub committed: Vec<Vec<u8>>,
    /// The set that will replace `committed`. Until then, each set that is not empty must confirm a write.
    pub next: Vec<Vec<u8>>,
    /// Replicated mode: every write waits for these replicas, not only a script that requests it.
    pub confirms_all_writes: bool,
}

impl RemoteReplicas {
    /// Returns whether no write has to wait for another host.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.next.is_empty()
    }
}

fn acknowledged_offsets<'s>(
    replication: &'s Replication,
    clients: &'s Clients,
    run_ids: Option<&'s Vec<Vec<u8>>>,
) -> impl Iterator<Item = u64> + 's {
    let is_included = move |link: &&ReplicaLink| run_ids.is_none_or(|run_ids| run_ids.contains(&link.run_id));
    replication.replicas(clients).map(|(_, link)| link).filter(is_included).map(|link| match link.state {
        ReplicaState::Online => link.acknowledged,
        _ => 0,
    })
}

/// Returns the highest offset that at least `count` of `offsets` have reached, or 0 if there are fewer.
fn quorum_offset(count: usize, offsets: impl Iterator<Item = u64>) -> u64 {
    let mut offsets: Vec<u64> = offsets.collect();
    offsets.sort_unstable_by(|one, other| other.cmp(one));
    count.checked_sub(1).map_or(u64::MAX, |last| offsets.get(last).copied().unwrap_or(0))
}

impl Replication {
    /// Returns whether there is an in-sync replica, or a connected replica of this cluster that may become
    /// one soon.
    pub fn has_cluster_replicas(&self, clients: &Clients) -> bool {
        self.in_sync.in_sync_set.as_ref().is_some_and(|run_ids| !run_ids.is_empty())
            || self.replicas(clients).any(|(_, link)| !link.run_id.is_empty())
    }

    /// Returns the offsets acknowledged by the in-sync replicas.
    pub(crate) fn in_sync_offsets(&self, clients: &Clients) -> Vec<u64> {
        let InSyncReplicas { in_sync_set, next } = &self.in_sync;
        let current_offsets: Vec<u64> = acknowledged_offsets(self, clients, in_sync_set.as_ref()).collect();
        let Some(next) = next else { return current_offsets };
        // Both sets must confirm, so a write's acknowledgement count is the lower of its counts in the two
        // sets.
        let joint_offsets = (1..=current_offsets.len()).map(|count| {
            quorum_offset(count, current_offsets.iter().copied())
                .min(quorum_offset(count, acknowledged_offsets(self, clients, Some(next))))
        });
        joint_offsets.collect()
    }

    /// Returns the offset up to which a replica on another host has the stream, or `u64::MAX` if there is no such
    /// replica to wait for.
    pub(crate) fn remote_offset(&self, clients: &Clients) -> u64 {
        let sets = [&self.remote.committed, &self.remote.next].into_iter().filter(|set| !set.is_empty());
        let highest = sets.map(|set| acknowledged_offsets(self, clients, Some(set)).max().unwrap_or(0));
        highest.min().unwrap_or(u64::MAX)
    }

    /// Returns whether the proposed replicas on other hosts have every write that was answered without them.
    /// A failover may promote any member, so each new member also needs every durable checkpoint.
    pub fn is_next_remote_set_confirmed(&self, clients: &Clients) -> bool {
        let RemoteReplicas { committed, next, .. } = &self.remote;
        let joining: Vec<_> = next.iter().filter(|run_id| !committed.contains(run_id)).cloned().collect();
        let joined_offset = quorum_offset(joining.len(), acknowledged_offsets(self, clients, Some(&joining)));
        next.is_empty()
            || (joined_offset >= self.progress.checkpoint_offset
                && acknowledged_offsets(self, clients, Some(next))
                    .any(|offset| offset >= self.next_remote_since_offset))
    }

    /// Returns whether every in-sync replica, and every proposed one on another host, has acknowledged the stream up to `offset`.
    pub(crate) fn is_on_all_in_sync_replicas(&self, clients: &Clients, offset: u64) -> bool {
        self.in_sync
            .in_sync_set
            .iter()
            .chain([&self.remote.committed, &self.remote.next])
            .all(|set| quorum_offset(set.len(), acknowledged_offsets(self, clients, Some(set))) >= offset)
    }

    /// Returns whether at least `count` of the replicas with these run ids have every confirmed write.
    pub fn is_confirmed_by(&self, clients: &Clients, run_ids: &Vec<Vec<u8>>, count: usize) -> bool {
        let confirmed = quorum_offset(count, self.in_sync_offsets(clients).into_iter());
        quorum_offset(count, acknowledged_offsets(self, clients, Some(run_ids)))
            >= confirmed.max(self.in_sync_since_offset)
    }
}
