//! Iteration over the elements of a list.

use super::End;
use super::directory::{Directory, Position};
use super::element::{Element, first, last};

/// Iterator over a list's elements towards one of its ends.
#[derive(Clone)]
pub struct Iter<'a> {
    /// The unvisited bytes of the current node.
    rest: &'a [u8],
    towards: End,
    /// The directory and the position of the next node, if there is one.
    nodes: Option<(&'a Directory, Position)>,
}

/// Iterates over an encoded sequence from byte offset `offset`. Towards the right it starts with the element
/// that begins at `offset`, towards the left with the element that ends there.
pub fn elements(bytes: &[u8], offset: usize, towards: End) -> Iter<'_> {
    let rest = if towards == End::Right { &bytes[offset..] } else { &bytes[..offset] };
    Iter { rest, towards, nodes: None }
}

impl<'a> Iter<'a> {
    /// Creates an iterator over a list that starts with element `index`.
    pub(super) fn from_list(nodes: &'a Directory, index: usize, towards: End) -> Self {
        if index >= nodes.element_count() {
            return Self { rest: &[], towards, nodes: None };
        }
        let (at, index) = nodes.find(index);
        let node = nodes.node(at);
        let offset = node.offset_of_index(index + usize::from(towards == End::Left));
        let next = neighbour(nodes, at, towards);
        Self { nodes: next.map(|next| (nodes, next)), ..elements(node.elements(), offset, towards) }
    }

    /// Advances to the next node. Returns false if there is none.
    #[cold]
    fn advance_node(&mut self) -> bool {
        let Some((nodes, at)) = self.nodes else { return false };
        self.rest = nodes.node(at).elements();
        self.nodes = neighbour(nodes, at, self.towards).map(|next| (nodes, next));
        true
    }
}

fn neighbour(nodes: &Directory, at: Position, towards: End) -> Option<Position> {
    match towards {
        End::Left => nodes.before(at),
        End::Right => nodes.after(at),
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
                let decoded = first(self.rest);
                self.rest = &self.rest[decoded.raw.len()..];
                decoded.element
            }
            End::Left => {
                let decoded = last(self.rest);
                self.rest = &self.rest[..self.rest.len() - decoded.raw.len()];
                decoded.element
            }
        })
    }
}
