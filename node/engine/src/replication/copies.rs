//! Decides which replicas' acknowledgements confirm writes. In a cluster, only the in-sync set of the cluster
//! map does.
//!
//! Other followers (an import, a foreign server, a replica with incomplete data) are not considered in a
//! failover, so a write that only they have could be lost.

use super::Replication;
use crate::clients::{Clients, ReplicaLink, ReplicaState};

/// The run ids of the in-sync replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// `None` means that every replica is included, as on a standalone node.
    pub sync_set: Option<Vec<Vec<u8>>>,
    /// The set that will replace `sync_set`. Until then, both sets must confirm a write.
    pub next: Option<Vec<Vec<u8>>>,
}

fn acknowledged<'s>(
    replication: &'s Replication,
    clients: &'s Clients,
    runs: Option<&'s Vec<Vec<u8>>>,
) -> impl Iterator<Item = u64> + 's {
    let counts = move |link: &&ReplicaLink| runs.is_none_or(|runs| runs.contains(&link.run_id));
    replication.replicas(clients).map(|(_, link)| link).filter(counts).map(|link| match link.state {
        ReplicaState::Online => link.acknowledged,
        _ => 0,
    })
}

/// Returns the highest offset that at least `count` of `offsets` have reached, or 0 if there are fewer.
fn reached_by(count: usize, offsets: impl Iterator<Item = u64>) -> u64 {
    let mut offsets: Vec<u64> = offsets.collect();
    offsets.sort_unstable_by(|one, other| other.cmp(one));
    count.checked_sub(1).map_or(u64::MAX, |last| offsets.get(last).copied().unwrap_or(0))
}

impl Replication {
    /// Returns whether there is an in-sync replica, or a connected replica of this cluster that may become
    /// one soon.
    pub fn has_copies(&self, clients: &Clients) -> bool {
        self.copies.sync_set.as_ref().is_some_and(|runs| !runs.is_empty())
            || self.replicas(clients).any(|(_, link)| !link.run_id.is_empty())
    }

    /// Returns the offsets acknowledged by the in-sync replicas.
    pub fn acknowledged_by_copies(&self, clients: &Clients) -> Vec<u64> {
        let Copies { sync_set, next } = &self.copies;
        let counted: Vec<u64> = acknowledged(self, clients, sync_set.as_ref()).collect();
        let Some(next) = next else { return counted };
        // Both sets must confirm, so a write's acknowledgement count is the lower of its counts in the two
        // sets.
        let both = (1..=counted.len()).map(|count| {
            reached_by(count, counted.iter().copied())
                .min(reached_by(count, acknowledged(self, clients, Some(next))))
        });
        both.collect()
    }

    /// Returns whether at least `count` of the replicas with these run ids have every confirmed write.
    pub fn is_confirmed_by(&self, clients: &Clients, runs: &Vec<Vec<u8>>, count: usize) -> bool {
        let confirmed = reached_by(count, self.acknowledged_by_copies(clients).into_iter());
        reached_by(count, acknowledged(self, clients, Some(runs))) >= confirmed.max(self.copies_since)
    }
}
