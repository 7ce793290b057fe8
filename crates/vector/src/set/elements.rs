//! The names and attributes of a set's elements.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use crate::storage::shrink_if_sparse;

const CHUNK_ELEMENTS: usize = 1_024;
/// The approximate cost of an element beyond its strings: its `Element`, its entry in a half-full B-tree, and
/// the reference counts of its name.
const OVERHEAD_BYTES: usize = 96;
const ALLOCATION_STEP_BYTES: usize = 16;

/// Elements by position and by name. No change copies or rehashes a table.
#[derive(Clone, Default)]
pub(super) struct Elements {
    /// All chunks but the last are full, and none is empty.
    chunks: Vec<Vec<Element>>,
    positions: BTreeMap<Arc<[u8]>, u32>,
    attributes_count: usize,
    string_bytes: usize,
}

#[derive(Clone)]
struct Element {
    name: Arc<[u8]>,
    /// Empty if the element has no attributes.
    attributes: Box<[u8]>,
}

impl Elements {
    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(super) fn attributes_count(&self) -> usize {
        self.attributes_count
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.len() * OVERHEAD_BYTES + self.string_bytes
    }

    pub(super) fn position(&self, name: &[u8]) -> Option<u32> {
        self.positions.get(name).copied()
    }

    pub(super) fn name(&self, position: u32) -> &[u8] {
        &self.get(position).name
    }

    pub(super) fn attributes(&self, position: u32) -> &[u8] {
        &self.get(position).attributes
    }

    pub(super) fn names<'a>(
        &'a self,
        start: Bound<&[u8]>,
        end: Bound<&'a [u8]>,
    ) -> impl Iterator<Item = &'a [u8]> {
        // `BTreeMap::range` panics if the bounds are reversed.
        let names = self.positions.range::<[u8], _>((start, Bound::Unbounded)).map(|(name, _)| &**name);
        names.take_while(move |name| RangeBounds::<[u8]>::contains(&(Bound::Unbounded, end), *name))
    }

    /// Append an element with a new name.
    pub(super) fn push(&mut self, name: &[u8], attributes: Box<[u8]>) {
        let (position, name) = (self.len(), Arc::<[u8]>::from(name));
        if position % CHUNK_ELEMENTS == 0 {
            self.chunks.push(Vec::new());
        }
        self.string_bytes += allocated_bytes(&name);
        self.positions.insert(Arc::clone(&name), position as u32);
        self.chunks[position / CHUNK_ELEMENTS].push(Element { name, attributes: Box::default() });
        self.replace_attributes(position as u32, attributes);
    }

    /// Store an element's attributes, and return the previous ones.
    pub(super) fn replace_attributes(&mut self, position: u32, attributes: Box<[u8]>) -> Box<[u8]> {
        self.string_bytes += allocated_bytes(&attributes);
        self.attributes_count += usize::from(!attributes.is_empty());
        let old = std::mem::replace(&mut self.get_mut(position).attributes, attributes);
        self.string_bytes -= allocated_bytes(&old);
        self.attributes_count -= usize::from(!old.is_empty());
        old
    }

    /// Remove an element by moving the last element to its position, and return its attributes.
    pub(super) fn swap_remove(&mut self, position: u32) -> Box<[u8]> {
        let attributes = self.replace_attributes(position, Box::default());
        let mut removed = self.pop();
        if position as usize + 1 < self.len() {
            self.positions.insert(Arc::clone(&removed.name), position);
            std::mem::swap(self.get_mut(position), &mut removed);
        }
        self.positions.remove(&removed.name);
        self.string_bytes -= allocated_bytes(&removed.name);
        attributes
    }

    /// Free all but `len` elements. The lookup by name is invalid afterwards.
    pub(super) fn discard_from(&mut self, len: usize) {
        while self.len() > len {
            let Element { name, attributes } = self.pop();
            self.string_bytes -= allocated_bytes(&name) + allocated_bytes(&attributes);
            self.positions.pop_last();
        }
    }

    fn pop(&mut self) -> Element {
        let chunk = self.chunks.last_mut().expect("the set has an element");
        let element = chunk.pop().expect("no chunk is empty");
        shrink_if_sparse(chunk);
        self.chunks.pop_if(|chunk| chunk.is_empty());
        element
    }

    fn get(&self, position: u32) -> &Element {
        &self.chunks[position as usize / CHUNK_ELEMENTS][position as usize % CHUNK_ELEMENTS]
    }

    fn get_mut(&mut self, position: u32) -> &mut Element {
        &mut self.chunks[position as usize / CHUNK_ELEMENTS][position as usize % CHUNK_ELEMENTS]
    }
}

fn allocated_bytes(string: &[u8]) -> usize {
    string.len().next_multiple_of(ALLOCATION_STEP_BYTES)
}
