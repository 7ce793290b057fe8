//! Writes a set's fields incrementally.

use super::{Field, HAS_ATTRIBUTES, HAS_PROJECTION};
use crate::set::VectorSet;

impl VectorSet {
    /// Write the header, a row of the projection or an element. The first cursor is 0. Returns the next cursor,
    /// or `None` after the last element.
    pub fn save_step(&self, cursor: u64, out: &mut dyn FnMut(Field<'_>)) -> Option<u64> {
        let first_element = self.first_element_cursor();
        match &self.projection {
            _ if cursor == 0 => self.save_header(self.attributes_count() > 0, out),
            Some(projection) if cursor < first_element => {
                out(Field::StringPart(&projection.row(cursor as usize - 1)));
            }
            _ => self.save_element((cursor - first_element) as u32, self.attributes_count() > 0, out),
        }
        Some(cursor + 1).filter(|&next| next < first_element + self.len() as u64)
    }

    pub(super) fn first_element_cursor(&self) -> u64 {
        1 + self.projection.as_ref().map_or(0, |_| self.params.dimensions as u64)
    }

    pub(super) fn save_header(&self, has_attributes: bool, out: &mut dyn FnMut(Field<'_>)) {
        let params = self.params;
        let flags = (u64::from(self.projection.is_some()) * HAS_PROJECTION)
            | (u64::from(has_attributes) * HAS_ATTRIBUTES);
        let config = (params.m as u64) << 8 | params.quantization as u64;
        for integer in [params.dimensions as u64, self.len() as u64, config, flags] {
            out(Field::Integer(integer));
        }
        if let Some(projection) = &self.projection {
            out(Field::Integer(projection.input_dimensions() as u64));
            out(Field::StringStart(projection.memory_bytes()));
        }
    }

    /// Write an element in node version 0. Redis computes the longest links when it loads that version.
    pub(super) fn save_element(&self, position: u32, has_attributes: bool, out: &mut dyn FnMut(Field<'_>)) {
        let embedding = self.embedding(position);
        out(Field::String(self.name(position)));
        if has_attributes {
            out(Field::String(self.elements.attributes(position)));
        }
        out(Field::String(embedding.bytes));

        let layers: Vec<&[u32]> = self.graph.links(position).collect();
        let mut write = |integer: u64| out(Field::Integer(integer));
        write(3 + layers.iter().map(|links| 2 + links.len() as u64).sum::<u64>());
        write(self.saved_id(position));
        write(layers.len() as u64 - 1);
        for (level, links) in layers.into_iter().enumerate() {
            write(links.len() as u64);
            write(self.params.m as u64 * if level == 0 { 2 } else { 1 });
            links.iter().for_each(|&link| write(self.saved_id(link)));
        }
        write(u64::from(embedding.range.to_bits()) << 32 | u64::from(embedding.norm.to_bits()));
    }

    /// IDs count from 1. The last one is the insertion count, which has no field but determines future levels.
    fn saved_id(&self, position: u32) -> u64 {
        if position as usize + 1 == self.len() { self.insertion_count } else { u64::from(position) + 1 }
    }
}
