//! Computes the node count of Redis's radix tree.
//!
//! Redis stores a stream's blocks in a radix tree, and XINFO STREAM reports its node count. This engine uses
//! a B-tree instead, and derives the count that Redis would report from the keys.

const KEY_BYTES: usize = 16;

/// Returns the number of nodes in a radix tree of `keys`, which must be sorted.
///
/// Each key ends in a leaf node, and each point where keys diverge is a branch node. A non-empty run of
/// shared bytes between two such nodes, not counting the branch byte, adds one compressed node.
pub(super) fn node_count(mut keys: impl Iterator<Item = [u8; KEY_BYTES]>) -> usize {
    let Some(mut previous) = keys.next() else { return 1 };
    let mut nodes = 0;
    // Depths of the branch nodes on the path to the previous key, starting at the root.
    let mut branch_depths: Vec<usize> = Vec::new();
    // Count a node. Also count the compressed node, if any, between that node and the branch above it (or the
    // root).
    let mut add = |depth: usize, parent_depth: Option<usize>| {
        let common = parent_depth.map_or(depth, |parent_depth| depth - parent_depth - 1);
        nodes += 1 + usize::from(common > 0);
    };
    for key in keys {
        let depth = previous.iter().zip(&key).take_while(|(a, b)| a == b).count();
        add(KEY_BYTES, branch_depths.last().copied().max(Some(depth)));
        while let Some(last) = branch_depths.pop_if(|last| *last > depth) {
            add(last, branch_depths.last().copied().max(Some(depth)));
        }
        if branch_depths.last() != Some(&depth) {
            branch_depths.push(depth);
        }
        previous = key;
    }
    add(KEY_BYTES, branch_depths.last().copied());
    while let Some(last) = branch_depths.pop() {
        add(last, branch_depths.last().copied());
    }
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::stream::StreamId;

    fn count(ids: &[(u64, u64)]) -> usize {
        node_count(ids.iter().map(|(ms, seq)| StreamId::new(*ms, *seq).to_bytes()))
    }

    #[test]
    fn node_count_matches_redis_radix_tree() {
        assert_eq!(count(&[]), 1);
        assert_eq!(count(&[(5, 5)]), 2);
        // A 15-byte common prefix, one branch and two leaves.
        assert_eq!(count(&[(5, 5), (5, 6)]), 4);
        // A 7-byte prefix and one branch, then seven bytes and a leaf on each side.
        assert_eq!(count(&[(5, 0), (6, 0)]), 6);
        // The first two keys diverge at the last byte, and the third diverges from them at the eighth byte.
        assert_eq!(count(&[(5, 0), (5, 1), (6, 0)]), 1 + 1 + 1 + 1 + 2 + 2);
        // All keys diverge at the first byte.
        assert_eq!(count(&[(1 << 56, 0), (2 << 56, 0), (3 << 56, 0)]), 1 + 3 * 2);
    }
}
