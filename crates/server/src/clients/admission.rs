//! The limits that apply to each kind of connection.

/// The limits towards which a connection counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Admission {
    /// A client of an application: direct, relayed or at a Redis port. It counts towards `maxclients`.
    #[default]
    Client,
    /// A proxy's link for a client that the proxy has admitted. Only the descriptor budget limits it.
    Link,
    /// One of the cluster's own connections. It is never refused.
    Cluster,
    /// A connection that arrived while the node was full. It may only authenticate as one of the other kinds.
    Provisional,
}

/// The admission of each entry of the client table, and the totals.
#[derive(Debug, Default)]
pub struct Admissions {
    by_index: Vec<Admission>,
    counts: [u64; 4],
}

impl Admissions {
    /// Returns the number of connections of one kind.
    #[inline]
    pub fn count(&self, admission: Admission) -> u64 {
        self.counts[admission as usize]
    }

    /// Returns whether an entry has authenticated as one of the cluster's processes. RESET does not change that.
    pub(crate) fn is_cluster(&self, index: u32) -> bool {
        self.by_index.get(index as usize) == Some(&Admission::Cluster)
    }

    /// Counts a new entry as a client.
    pub(super) fn insert(&mut self, index: u32) {
        self.by_index.resize(self.by_index.len().max(index as usize + 1), Admission::Client);
        self.counts[Admission::Client as usize] += 1;
    }

    pub(super) fn remove(&mut self, index: u32) {
        self.counts[std::mem::take(&mut self.by_index[index as usize]) as usize] -= 1;
    }

    /// Changes an entry. A session without an entry, such as a script's, counts towards no limit.
    pub(super) fn set(&mut self, index: u32, admission: Admission) {
        if let Some(entry) = self.by_index.get_mut(index as usize) {
            self.counts[std::mem::replace(entry, admission) as usize] -= 1;
            self.counts[admission as usize] += 1;
        }
    }
}
