//! The ordered index of a list's nodes. Nodes are grouped into chunks, and each chunk caches its element
//! count.
//!
//! A list of ten million elements has tens of thousands of nodes in a few hundred chunks. A lookup by index
//! sums the chunk counts from the nearer end, then the node counts within one chunk. No operation shifts more
//! than the nodes of one chunk and the array of chunks.

use std::collections::VecDeque;

use pycluster_memory::SlabAllocator;

use super::node::Node;

/// Maximum number of nodes in a chunk.
const CHUNK_NODES_MAX: usize = 128;

struct Chunk {
    nodes: VecDeque<Node>,
    /// Total number of elements in `nodes`.
    elements: usize,
}

/// The position of a node. Insertions and removals invalidate positions unless their documentation states
/// otherwise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    chunk: usize,
    node: usize,
}

/// The nodes of a list, in order. The owner of the directory must free the nodes.
#[derive(Default)]
pub(super) struct NodeDirectory {
    /// Invariant: no chunk is empty.
    chunks: VecDeque<Chunk>,
    nodes: usize,
    elements: usize,
}

impl NodeDirectory {
    #[inline]
    pub(super) fn node_count(&self) -> usize {
        self.nodes
    }

    /// Returns the total number of elements in all nodes.
    #[inline]
    pub(super) fn element_count(&self) -> usize {
        self.elements
    }

    /// Returns the memory usage of the directory and its nodes in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        let chunk = |chunk: &Chunk| {
            chunk.nodes.capacity() * size_of::<Node>()
                + chunk.nodes.iter().map(Node::memory_bytes).sum::<usize>()
        };
        self.chunks.capacity() * size_of::<Chunk>() + self.chunks.iter().map(chunk).sum::<usize>()
    }

    /// Returns the position of the first node.
    #[inline]
    pub(super) fn front(&self) -> Option<Position> {
        (self.nodes > 0).then_some(Position { chunk: 0, node: 0 })
    }

    /// Returns the position of the last node.
    #[inline]
    pub(super) fn back(&self) -> Option<Position> {
        let chunk = self.chunks.len().checked_sub(1)?;
        Some(Position { chunk, node: self.chunks[chunk].nodes.len() - 1 })
    }

    /// Returns the position of the next node.
    #[inline]
    pub(crate) fn next_position(&self, Position { chunk, node }: Position) -> Option<Position> {
        if node + 1 < self.chunks[chunk].nodes.len() {
            return Some(Position { chunk, node: node + 1 });
        }
        (chunk + 1 < self.chunks.len()).then_some(Position { chunk: chunk + 1, node: 0 })
    }

    /// Given the position of a removed node, returns the position of the node that followed it, if any.
    pub(crate) fn position_at_or_after(&self, Position { chunk, node }: Position) -> Option<Position> {
        let current_chunk = self.chunks.get(chunk)?;
        if node < current_chunk.nodes.len() {
            return Some(Position { chunk, node });
        }
        (chunk + 1 < self.chunks.len()).then_some(Position { chunk: chunk + 1, node: 0 })
    }

    /// Returns the position of the previous node.
    #[inline]
    pub(crate) fn previous_position(&self, Position { chunk, node }: Position) -> Option<Position> {
        if let Some(node) = node.checked_sub(1) {
            return Some(Position { chunk, node });
        }
        let chunk = chunk.checked_sub(1)?;
        Some(Position { chunk, node: self.chunks[chunk].nodes.len() - 1 })
    }

    /// Returns the node at `at`.
    #[inline]
    pub(super) fn node(&self, at: Position) -> &Node {
        &self.chunks[at.chunk].nodes[at.node]
    }

    /// Applies `change` to the node at `at` and updates the cached element counts.
    #[inline]
    pub(super) fn modify<T>(&mut self, at: Position, change: impl FnOnce(&mut Node) -> T) -> T {
        let chunk = &mut self.chunks[at.chunk];
        let node = &mut chunk.nodes[at.node];
        let before = node.count();
        let result = change(node);
        let after = node.count();
        chunk.elements = chunk.elements - before + after;
        self.elements = self.elements - before + after;
        result
    }

    /// Returns the position of the node that holds element `index`, and the element's index within that node.
    /// Requires `index < element_count()`.
    #[inline]
    pub(super) fn find(&self, index: usize) -> (Position, usize) {
        if index < self.elements / 2 { self.find_from_front(index) } else { self.find_from_back(index) }
    }

    fn find_from_front(&self, mut index: usize) -> (Position, usize) {
        let mut chunk = 0;
        while index >= self.chunks[chunk].elements {
            index -= self.chunks[chunk].elements;
            chunk += 1;
        }
        let nodes = &self.chunks[chunk].nodes;
        let mut node = 0;
        while index >= nodes[node].count() {
            index -= nodes[node].count();
            node += 1;
        }
        (Position { chunk, node }, index)
    }

    fn find_from_back(&self, index: usize) -> (Position, usize) {
        // From here on the index counts from the end: 1 is the last element.
        let mut index = self.elements - index;
        let mut chunk = self.chunks.len() - 1;
        while index > self.chunks[chunk].elements {
            index -= self.chunks[chunk].elements;
            chunk -= 1;
        }
        let nodes = &self.chunks[chunk].nodes;
        let mut node = nodes.len() - 1;
        while index > nodes[node].count() {
            index -= nodes[node].count();
            node -= 1;
        }
        (Position { chunk, node }, nodes[node].count() - index)
    }

    /// Inserts a node at the front.
    pub(super) fn push_front(&mut self, node: Node) -> Position {
        if self.chunks.front().is_none_or(|chunk| chunk.nodes.len() >= CHUNK_NODES_MAX) {
            self.chunks.push_front(Chunk { nodes: VecDeque::new(), elements: 0 });
        }
        self.add_to_counts(0, &node);
        self.chunks[0].nodes.push_front(node);
        Position { chunk: 0, node: 0 }
    }

    /// Appends a node at the back.
    pub(super) fn push_back(&mut self, node: Node) -> Position {
        if self.chunks.back().is_none_or(|chunk| chunk.nodes.len() >= CHUNK_NODES_MAX) {
            self.chunks.push_back(Chunk { nodes: VecDeque::new(), elements: 0 });
        }
        let chunk = self.chunks.len() - 1;
        self.add_to_counts(chunk, &node);
        self.chunks[chunk].nodes.push_back(node);
        Position { chunk, node: self.chunks[chunk].nodes.len() - 1 }
    }

    /// Inserts a node after `at` and returns its position. `at` and all earlier positions stay valid.
    pub(crate) fn insert_after(&mut self, at: Position, node: Node) -> Position {
        let Position { mut chunk, node: mut index } = at;
        index += 1;
        if self.chunks[chunk].nodes.len() >= CHUNK_NODES_MAX {
            // Split the full chunk. At least the nodes up to and including `at` stay in the first part.
            let split_at = index.max(CHUNK_NODES_MAX / 2);
            let tail = self.chunks[chunk].take(split_at, CHUNK_NODES_MAX);
            self.chunks.insert(chunk + 1, tail);
            if index == split_at {
                chunk += 1;
                index = 0;
            }
        }
        self.add_to_counts(chunk, &node);
        self.chunks[chunk].nodes.insert(index, node);
        Position { chunk, node: index }
    }

    /// Inserts a node before `at` and returns its position.
    pub(crate) fn insert_before(&mut self, at: Position, node: Node) -> Position {
        match self.previous_position(at) {
            Some(previous) => self.insert_after(previous, node),
            None => self.push_front(node),
        }
    }

    fn add_to_counts(&mut self, chunk: usize, node: &Node) {
        self.chunks[chunk].elements += node.count();
        self.elements += node.count();
        self.nodes += 1;
    }

    /// Removes and returns a node. Earlier positions stay valid.
    pub(super) fn remove(&mut self, at: Position) -> Option<Node> {
        let chunk = &mut self.chunks[at.chunk];
        let node = chunk.nodes.remove(at.node)?;
        chunk.elements -= node.count();
        self.elements -= node.count();
        self.nodes -= 1;
        if chunk.nodes.is_empty() {
            self.chunks.remove(at.chunk);
        } else if 4 * chunk.nodes.len() < chunk.nodes.capacity() {
            chunk.nodes.shrink_to(2 * chunk.nodes.len());
        }
        Some(node)
    }

    /// Removes and returns the nodes in `from..to`, or from `from` to the end if `to` is `None`.
    pub(crate) fn take_between(&mut self, from: Position, to: Option<Position>) -> NodeDirectory {
        let to = to.unwrap_or(Position { chunk: self.chunks.len(), node: 0 });
        let mut taken = NodeDirectory::default();
        if from >= to {
            return taken;
        }
        let first_part = self.chunks[from.chunk].nodes.len();
        let first_end = if from.chunk == to.chunk { to.node } else { first_part };
        taken.chunks.push_back(self.chunks[from.chunk].take(from.node, first_end));
        if from.chunk < to.chunk {
            taken.chunks.extend(self.chunks.drain(from.chunk + 1..to.chunk));
            if let Some(last) = self.chunks.get_mut(from.chunk + 1) {
                taken.chunks.push_back(last.take(0, to.node));
            }
        }
        // Drop empty boundary chunks, both here and in `taken`.
        for edge in [from.chunk + 1, from.chunk] {
            if self.chunks.get(edge).is_some_and(|chunk| chunk.nodes.is_empty()) {
                self.chunks.remove(edge);
            }
        }
        taken.chunks.retain(|chunk| !chunk.nodes.is_empty());
        taken.elements = taken.chunks.iter().map(|chunk| chunk.elements).sum();
        taken.nodes = taken.chunks.iter().map(|chunk| chunk.nodes.len()).sum();
        self.elements -= taken.elements;
        self.nodes -= taken.nodes;
        taken
    }

    /// Frees nodes from the back until at least `budget` elements are freed. Returns true when no node is
    /// left.
    pub(super) fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        let mut freed = 0;
        while freed < budget {
            let Some(last) = self.back() else { break };
            if let Some(node) = self.remove(last) {
                freed += node.count().max(1);
                node.free(slabs);
            }
        }
        self.nodes == 0
    }
}

impl Chunk {
    fn take(&mut self, from: usize, to: usize) -> Chunk {
        let nodes: VecDeque<Node> = self.nodes.drain(from..to).collect();
        let elements = nodes.iter().map(Node::count).sum();
        self.elements -= elements;
        Chunk { nodes, elements }
    }
}
