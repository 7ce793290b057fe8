//! What deferred replies wait for, and how far that has come.

/// What a reply waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The stream is durable; when its time is over, it is answered with an error.
    Durable(Durability),
    /// Other nodes have heard of subscriptions; when its time is over, it is sent all the same.
    Heard,
    /// The save of this number has ended, whatever came of it; as before when its time is over.
    Saved,
    /// Nothing can confirm the offset any more, because its replication history has ended. The reply becomes an error.
    Never,
}

/// A connection's writes that no replica is known to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnwaitedWrites {
    None,
    Some,
    /// A full sync has replaced the data since, so replicas that acknowledge the current history may lack them.
    Lost,
}

impl UnwaitedWrites {
    /// Count another write.
    #[inline]
    pub fn add(&mut self) {
        if *self == Self::None {
            *self = Self::Some;
        }
    }
}

/// When a write is durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durability {
    /// So many replicas have acknowledged it.
    pub replicas: u8,
    /// The append-only file has it on the disk.
    pub on_disk: bool,
}

impl Durability {
    /// Whether nothing is asked for.
    #[inline]
    pub fn is_none(self) -> bool {
        self.replicas == 0 && !self.on_disk
    }
}

/// Up to where the stream is durable in which way, and other nodes have heard of subscriptions.
#[derive(Clone, Debug, Default)]
pub struct ReachedOffsets {
    /// What replicas have acknowledged, the highest offset first.
    acknowledged: Vec<u64>,
    on_disk: u64,
    heard: u64,
    saved: u64,
}

impl ReachedOffsets {
    /// From what replicas have acknowledged, in any order, what is on the disk, and what other nodes have heard.
    pub fn new(mut acknowledged: Vec<u64>, on_disk: u64, heard: u64) -> Self {
        acknowledged.sort_unstable_by(|one, other| other.cmp(one));
        Self { acknowledged, on_disk, heard, saved: 0 }
    }

    /// The same, and the number of the last save that has ended.
    pub fn with_saved(self, saved: u64) -> Self {
        Self { saved, ..self }
    }

    /// Whether what is waited for has been reached up to `offset`.
    pub fn cover(&self, offset: u64, until: Until) -> bool {
        match until {
            Until::Durable(durability) => self.durable(durability).is_some_and(|durable| durable >= offset),
            Until::Heard => self.heard >= offset,
            Until::Saved => self.saved >= offset,
            Until::Never => false,
        }
    }

    /// The offset up to which the stream has this durability; `None` if there are too few replicas.
    pub fn durable(&self, durability: Durability) -> Option<u64> {
        let replicated = match usize::from(durability.replicas).checked_sub(1) {
            Some(last) => *self.acknowledged.get(last)?,
            None => u64::MAX,
        };
        Some(if durability.on_disk { replicated.min(self.on_disk) } else { replicated })
    }

    /// Number of replicas that have acknowledged the stream up to `offset`.
    pub fn replicas_at(&self, offset: u64) -> usize {
        self.acknowledged.iter().filter(|acknowledged| **acknowledged >= offset).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_replicas_as_are_asked_for_have_to_have_it() {
        let offsets = ReachedOffsets::new(vec![10, 30, 20], 15, 0);
        for (replicas, on_disk, offset, reached) in [
            (1, false, 30, true),
            (1, false, 31, false),
            (2, false, 20, true),
            (3, false, 11, false),
            (4, false, 1, false),
            (0, true, 15, true),
            (1, true, 16, false),
        ] {
            assert_eq!(
                offsets.cover(offset, Until::Durable(Durability { replicas, on_disk })),
                reached,
                "{replicas} {on_disk} {offset}"
            );
        }
    }
}
