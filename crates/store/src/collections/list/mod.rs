//! The list data type. Elements are packed into nodes of a few kilobytes, and a directory finds the node for
//! an index.
//!
//! A list of up to [`PACKED_BYTES_MAX`](super::PACKED_BYTES_MAX) bytes is stored inline in its keyspace entry
//! instead; see [`packed`]. Nodes are split exactly where Redis's quicklist would split them, because the
//! node layout determines whether OBJECT ENCODING reports `listpack` or `quicklist`.

mod directory;
mod edit;
mod element;
mod iter;
mod limits;
mod node;
pub mod packed;
mod remove;

pub use element::{Element, EncodedElement};
pub use iter::Iter;
pub(crate) use iter::iter_encoded;
pub use limits::Fill;
pub(crate) use limits::LISTPACK_OVERHEAD_BYTES;

use pycluster_memory::SlabAllocator;

use directory::{NodeDirectory, Position};
use node::Node;

/// Number of nodes that one `relocate` step examines.
const NODES_PER_STEP: usize = 32;

/// One end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Left,
    Right,
}

impl End {
    /// Returns the other end.
    pub fn opposite(self) -> Self {
        match self {
            Self::Left => Self::Right,
            Self::Right => Self::Left,
        }
    }
}

/// A read-only view of a list node.
#[derive(Clone, Copy, Debug)]
pub struct NodeView<'a> {
    /// The encoded elements; see [`elements`].
    pub elements: &'a [u8],
    /// Number of elements.
    pub count: usize,
    /// Whether this is a plain node, which holds a single large element.
    pub plain: bool,
}

/// A list that is stored outside its keyspace entry. Dropping it leaks the nodes; free them with
/// [`List::free_step`].
pub struct List {
    nodes: NodeDirectory,
    fill: Fill,
    /// Whether the encoding is `quicklist`. If false, the list has at most one node, regardless of its size.
    quicklist: bool,
}

impl List {
    /// Creates a `listpack`-encoded list from `count` encoded elements.
    pub fn from_encoded(slabs: &mut SlabAllocator, elements: &[u8], count: usize) -> Self {
        let mut list = Self { nodes: NodeDirectory::default(), fill: Fill::DEFAULT, quicklist: false };
        if count > 0 {
            list.nodes.push_back(Node::from_encoded(slabs, elements, count));
        }
        list
    }

    /// Creates an empty `quicklist`-encoded list, to be filled with `append_node`.
    pub fn quicklist(fill: Fill) -> Self {
        Self { nodes: NodeDirectory::default(), fill, quicklist: true }
    }

    /// Appends a node of `count` encoded elements to a quicklist. For a plain node, `plain_length` is the
    /// length of its only element.
    pub(crate) fn append_node(
        &mut self,
        slabs: &mut SlabAllocator,
        elements: &[u8],
        count: usize,
        plain_length: Option<usize>,
    ) {
        let mut node = Node::from_encoded(slabs, elements, count);
        if let Some(length) = plain_length {
            node.set_plain_length(length);
        }
        self.nodes.push_back(node);
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.nodes.element_count()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true if OBJECT ENCODING reports `quicklist`, false for `listpack`.
    pub fn is_quicklist(&self) -> bool {
        self.quicklist
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.nodes.memory_bytes()
    }

    pub fn node_count(&self) -> usize {
        self.nodes.node_count()
    }

    /// Iterates over the nodes, starting with the node whose first element is `index`. `index` may equal
    /// `len()`.
    pub(crate) fn nodes_from(&self, index: usize) -> impl Iterator<Item = NodeView<'_>> {
        let first = (index < self.len()).then(|| self.nodes.find(index).0);
        let positions = std::iter::successors(first, |at| self.nodes.next_position(*at));
        positions.map(|at| self.nodes.node(at)).map(|node| NodeView {
            elements: node.elements(),
            count: node.count(),
            plain: node.is_plain(),
        })
    }

    /// Returns the contiguous encoded elements and their count, if the encoding is `listpack`.
    pub fn listpack_elements(&self) -> Option<(&[u8], usize)> {
        let node = self.nodes.node(self.nodes.front()?);
        (!self.quicklist).then_some((node.elements(), node.count()))
    }

    /// Prepares for inserting `count` elements with a total size of `bytes`. If the result would not fit in
    /// one node, converts the list to a quicklist with `fill` as its node limit.
    pub fn prepare_to_grow(&mut self, fill: Fill, bytes: usize, count: usize) {
        if self.quicklist {
            return;
        }
        let node = self.nodes.front().map(|front| self.nodes.node(front));
        let (old_bytes, old_count) =
            node.map_or((limits::LISTPACK_OVERHEAD_BYTES, 0), |node| (node.listpack_bytes(), node.count()));
        if fill.is_exceeded(old_bytes + bytes, old_count + count) {
            self.quicklist = true;
            self.fill = fill;
        }
    }

    /// Returns true if all elements are in a single node, which the `listpack` encoding requires.
    #[inline]
    pub fn is_one_node(&self) -> bool {
        self.nodes.node_count() == 1
    }

    /// Converts the list back to `listpack` if it has shrunk to a single node of at most half the limit.
    pub fn convert_after_shrinking(&mut self, fill: Fill) {
        if !self.quicklist || !self.is_one_node() {
            return;
        }
        let only = self.nodes.front().map(|front| self.nodes.node(front));
        if only
            .is_some_and(|node| !node.is_plain() && fill.fits_half_limit(node.listpack_bytes(), node.count()))
        {
            self.quicklist = false;
        }
    }

    /// Pushes an element at `end`.
    #[inline]
    pub fn push(&mut self, slabs: &mut SlabAllocator, end: End, value: &[u8]) {
        let element = EncodedElement::new(value);
        if let Some(at) = self.end_position(end) {
            let node = self.nodes.node(at);
            if self.allows_insert(node, value.len()) {
                let offset = if end == End::Left { 0 } else { node.elements().len() };
                return self.nodes.modify(at, |node| node.insert(slabs, offset, &element));
            }
            // The end node is full, so release its spare capacity.
            self.nodes.modify(at, |node| node.shrink_to_fit(slabs));
        }
        let node = self.new_node(slabs, value, &element);
        match end {
            End::Left => self.nodes.push_front(node),
            End::Right => self.nodes.push_back(node),
        };
    }

    /// Returns the element at `index`.
    #[inline]
    pub fn get(&self, index: usize) -> Option<Element<'_>> {
        self.iter(index, End::Right).next()
    }

    /// Iterates from element `index` towards one end.
    #[inline]
    pub fn iter(&self, index: usize, towards: End) -> Iter<'_> {
        Iter::from_list(&self.nodes, index, towards)
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator) -> Self {
        let mut copy = Self { nodes: NodeDirectory::default(), ..*self };
        let mut next = self.nodes.front();
        while let Some(at) = next {
            copy.nodes.push_back(self.nodes.node(at).duplicate(slabs));
            next = self.nodes.next_position(at);
        }
        copy
    }

    /// Moves a batch of nodes out of slabs that are being drained, starting with the node that holds
    /// element `index`. Returns the index of the next node's first element, or `None` after the last node.
    pub(crate) fn relocate(&mut self, slabs: &mut SlabAllocator, index: usize) -> Option<usize> {
        if index >= self.len() {
            return None;
        }
        let (mut at, index_in_node) = self.nodes.find(index);
        let mut next = index - index_in_node;
        for _ in 0..NODES_PER_STEP {
            next += self.nodes.modify(at, |node| {
                node.relocate_block(slabs);
                node.count()
            });
            at = self.nodes.next_position(at)?;
        }
        Some(next)
    }

    /// Frees about `budget` elements from the back. Returns true when all elements are freed.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        self.nodes.free_step(slabs, budget)
    }

    #[inline]
    fn end_position(&self, end: End) -> Option<Position> {
        match end {
            End::Left => self.nodes.front(),
            End::Right => self.nodes.back(),
        }
    }

    /// Returns true if `node` can take another element of this length.
    #[inline]
    fn allows_insert(&self, node: &Node, length: usize) -> bool {
        !self.quicklist
            || (!node.is_plain() && self.fill.allows_insert(node.listpack_bytes(), node.count(), length))
    }

    fn new_node(&self, slabs: &mut SlabAllocator, value: &[u8], element: &EncodedElement<'_>) -> Node {
        let plain = self.quicklist && self.fill.is_large_element(value.len());
        Node::with_element(slabs, element, value.len(), plain)
    }
}

impl std::fmt::Debug for List {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nodes = self.nodes.node_count();
        write!(formatter, "List {{ {} elements in {nodes} nodes }}", self.len())
    }
}
