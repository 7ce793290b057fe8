//! Iteration over the elements of a list.

use super::End;
use super::directory::{NodeDirectory, Position};
use super::element::{Element, decode_first, decode_last};

/// Iterator over a list's elements towards one of its ends.
#[derive(Clone)]
pub struct Iter<'a> {
    /// The unvisited bytes of the current node.
    rest: &'a [u8],
    towards: End,
    /// The directory and the position of the next node, if there is one.
    nodes: Option<(&'a NodeDirectory, Position)>,
}

/// Iterates over an encoded sequence from byte offset `offset`. Iteration to the right starts with the
/// element that begins at `offset`. Iteration to the left starts with the element that ends there.
pub(crate) fn iter_encoded(bytes: &[u8], offset: usize, towards: End) -> Iter<'_> {
    let rest = if towards == End::Right { &bytes[offset..] } else { &bytes[..offset] };
    Iter { rest, towards, nodes: None }
}

impl<'a> Iter<'a> {
    /// Creates an iterator over a list that starts with element `index`.
    pub(super) fn from_list(nodes: &'a NodeDirectory, index: usize, towards: End) -> Self {
        if index >= nodes.element_count() {
            return Self { rest: &[], towards, nodes: None };
        }
        let (at, index) = nodes.find(index);
        let node = nodes.node(at);
        let offset = node.offset_of_index(index + usize::from(towards == End::Left));
        let next = adjacent_node(nodes, at, towards);
        Self { nodes: next.map(|next| (nodes, next)), ..iter_encoded(node.elements(), offset, towards) }
    }

    /// Advances to the next node. Returns false if there is none.
    #[cold]
    fn advance_node(&mut self) -> bool {
        let Some((nodes, at)) = self.nodes else { return false };
        self.rest = nodes.node(at).elements();
        self.nodes = adjacent_node(nodes, at, self.towards).map(|next| (nodes, next));
        true
    }
}

fn adjacent_node(nodes: &NodeDirectory, at: Position, towards: End) -> Option<Position> {
    match towards {
        End::Left => nodes.previous_position(at),
        End::Right => nodes.next_position(at),
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        while self.rest.is_empty() {
            if !self.advance_node() {
                return None;
            }
        }
        Some(match self.towards {
            End::Right => {
                let decoded = decode_first(self.rest);
                self.rest = &self.rest[decoded.raw.len()..];
                decoded.element
            }
            End::Left => {
                let decoded = decode_last(self.rest);
                self.rest = &self.rest[..self.rest.len() - decoded.raw.len()];
                decoded.element
            }
        })
    }
}
