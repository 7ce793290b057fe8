//! Replication ids, which identify the history that stream offsets refer to.

use pycluster_hashing::Rng;

/// A replication id: 40 hex digits.
pub(crate) type ReplicationId = String;

/// The current and previous replication id of this node's data (Redis's `replid` and `replid2`).
///
/// A promoted replica starts a new history. Its data up to that point belongs to the old history, so other
/// replicas of the same primary can continue with a partial resync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub id: ReplicationId,
    pub second: Option<PreviousHistory>,
}

/// The previous history of this node's data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreviousHistory {
    pub id: ReplicationId,
    /// The offset of the first byte that may differ. As in Redis, it is one more than the number of shared
    /// bytes.
    pub end: u64,
}

/// Generates a random replication id.
pub fn new_replication_id(rng: &mut Rng) -> ReplicationId {
    let digits = format!("{:016x}{:016x}{:016x}", rng.next_u64(), rng.next_u64(), rng.next_u64());
    digits[..40].to_owned()
}

impl History {
    /// Creates a history without a predecessor, for a new node or from the primary's id.
    pub fn new(id: ReplicationId) -> Self {
        Self { id, second: None }
    }

    /// Switches to a new id at `offset`, the current stream length, and keeps the old id as the second one.
    pub(crate) fn shift_replication_id(&mut self, id: ReplicationId, offset: u64) {
        let id = std::mem::replace(&mut self.id, id);
        self.second = Some(PreviousHistory { id, end: offset + 1 });
    }

    /// Returns the offset at which the current history started.
    pub fn start_offset(&self) -> u64 {
        self.second.as_ref().map_or(0, |second| second.end - 1)
    }

    /// Returns whether a replica that followed `id` and requests the stream from the 1-based offset `next`
    /// shares this node's history.
    pub fn can_partial_resync(&self, id: &[u8], next: u64) -> bool {
        id == self.id.as_bytes()
            || self.second.as_ref().is_some_and(|second| id == second.id.as_bytes() && next <= second.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn previous_replication_id_is_valid_up_to_the_switch_offset() {
        let mut history = History::new("a".repeat(40));
        assert!(history.can_partial_resync(&[b'a'; 40], 1) && history.can_partial_resync(&[b'a'; 40], 1_000));
        history.shift_replication_id("b".repeat(40), 100);
        assert!(history.can_partial_resync(&[b'a'; 40], 1) && history.can_partial_resync(&[b'a'; 40], 101));
        assert!(!history.can_partial_resync(&[b'a'; 40], 102));
        assert!(history.can_partial_resync(&[b'b'; 40], 102) && history.can_partial_resync(&[b'b'; 40], 1));
        assert!(!history.can_partial_resync(b"?", 0) && !history.can_partial_resync(&[b'c'; 40], 1));
        history.shift_replication_id("c".repeat(40), 200);
        assert!(!history.can_partial_resync(&[b'a'; 40], 1) && history.can_partial_resync(&[b'b'; 40], 201));
    }

    #[test]
    fn replication_ids_are_distinct_and_forty_hex_digits() {
        let mut rng = Rng::from_seed(1);
        let (one, other) = (new_replication_id(&mut rng), new_replication_id(&mut rng));
        assert!(one != other && one.len() == 40 && one.bytes().all(|byte| byte.is_ascii_hexdigit()));
    }
}
