//! The conditions that deferred replies wait for, and the progress towards them.

/// The condition that releases a deferred reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReleaseCondition {
    /// The write has the requested durability. On timeout the reply becomes an error.
    Durable(Durability),
    /// The other nodes have acknowledged the subscriptions. On timeout the reply is sent anyway.
    Announced,
    /// The save with this sequence number has finished, successfully or not. On timeout the reply is sent
    /// anyway.
    Saved,
    /// The offset can never be confirmed, because its replication history has ended. The reply becomes an
    /// error.
    Never,
}

/// Whether a connection has writes that no replica is known to have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnconfirmedWrites {
    None,
    Some,
    /// A full sync has replaced the data since the connection's writes, so replicas that acknowledge the
    /// current history may lack those writes.
    Lost,
}

impl UnconfirmedWrites {
    /// Records a new write.
    #[inline]
    pub(crate) fn record_write(&mut self) {
        if *self == Self::None {
            *self = Self::Some;
        }
    }
}

/// The requirements for a write to count as durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durability {
    /// The number of replicas that must acknowledge the write.
    pub replicas: u8,
    /// An in-sync replica on another host must acknowledge the write, for as long as there is one.
    pub(crate) on_other_host: bool,
    /// The write must be fsynced to the AOF under `appendfsync always`. Otherwise it must be written to
    /// the AOF at a Redis port, and have disk space elsewhere.
    pub(crate) on_disk: bool,
}

impl Durability {
    /// Returns whether there is no requirement.
    #[inline]
    pub fn is_none(self) -> bool {
        !self.needs_replicas() && !self.on_disk
    }

    /// Returns whether a replica must acknowledge the write.
    #[inline]
    pub(crate) fn needs_replicas(self) -> bool {
        self.replicas > 0 || self.on_other_host
    }
}

/// The progress that deferred replies wait for: replica acknowledgements, fsyncs, subscription announcements
/// and saves.
#[derive(Clone, Debug, Default)]
pub struct ReachedOffsets {
    /// The offsets acknowledged by the replicas, highest first.
    acknowledged: Vec<u64>,
    on_other_host: u64,
    on_disk: u64,
    announced: u64,
    saved: u64,
}

impl ReachedOffsets {
    /// Creates the value from the replicas' acknowledged offsets (in any order), the fsynced offset, and the
    /// last announcement that the other nodes acknowledged.
    pub fn new(mut acknowledged: Vec<u64>, on_disk: u64, announced: u64) -> Self {
        acknowledged.sort_unstable_by(|one, other| other.cmp(one));
        Self { acknowledged, on_other_host: 0, on_disk, announced, saved: 0 }
    }

    /// Sets the offset that the replicas on other hosts have confirmed.
    pub(crate) fn with_remote_offset(self, on_other_host: u64) -> Self {
        Self { on_other_host, ..self }
    }

    /// Returns whether a replica on another host has confirmed the stream up to `offset`.
    pub(crate) fn is_on_other_host(&self, offset: u64) -> bool {
        self.on_other_host >= offset
    }

    /// Sets the sequence number of the last finished save.
    pub(crate) fn with_last_save_seq(self, saved: u64) -> Self {
        Self { saved, ..self }
    }

    /// Returns whether the condition `condition` is met up to `offset`.
    pub(crate) fn satisfies(&self, offset: u64, condition: ReleaseCondition) -> bool {
        match condition {
            ReleaseCondition::Durable(durability) => {
                self.durable_offset(durability).is_some_and(|durable| durable >= offset)
            }
            ReleaseCondition::Announced => self.announced >= offset,
            ReleaseCondition::Saved => self.saved >= offset,
            ReleaseCondition::Never => false,
        }
    }

    /// Returns the offset up to which the stream has this durability, or `None` if there are too few
    /// replicas.
    pub(crate) fn durable_offset(&self, durability: Durability) -> Option<u64> {
        let replicated = match usize::from(durability.replicas).checked_sub(1) {
            Some(last) => *self.acknowledged.get(last)?,
            None => u64::MAX,
        };
        let replicated =
            if durability.on_other_host { replicated.min(self.on_other_host) } else { replicated };
        Some(if durability.on_disk { replicated.min(self.on_disk) } else { replicated })
    }

    /// Returns the number of replicas that have acknowledged the stream up to `offset`.
    pub(crate) fn replicas_acked_count(&self, offset: u64) -> usize {
        self.acknowledged.iter().filter(|acknowledged| **acknowledged >= offset).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_is_durable_once_enough_replicas_acknowledge_it() {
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
                offsets.satisfies(
                    offset,
                    ReleaseCondition::Durable(Durability { replicas, on_other_host: false, on_disk })
                ),
                reached,
                "{replicas} {on_disk} {offset}"
            );
        }
    }
}
