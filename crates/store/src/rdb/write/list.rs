//! Writes lists as quicklist nodes, each of which is a listpack or one large element.

use crate::collections::Object;
use crate::collections::list::packed::PackedList;
use crate::collections::list::{Element, End, iter_encoded};
use crate::keyspace::Collection;
use crate::rdb::Encoder;
use crate::rdb::opcode::{NODE_PACKED, NODE_PLAIN, TYPE_LIST_QUICKLIST_2};

/// The RDB type code for lists.
pub(crate) const LIST_TYPE_CODE: u8 = TYPE_LIST_QUICKLIST_2;

/// An incremental writer for a list.
#[derive(Debug, Default)]
pub(super) struct ListWriter {
    /// The number of elements written so far.
    written: usize,
}

impl ListWriter {
    pub(super) fn new() -> Self {
        Self::default()
    }

    /// Writes until `out` holds `until` bytes. Returns true when the list is complete.
    pub(super) fn step(&mut self, list: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        let list = match list {
            Collection::Object(Object::List(list)) => list,
            Collection::Object(_) => panic!("ListWriter was given a value that is not a list"),
            Collection::Packed { bytes, .. } => {
                out.write_length(1);
                write_node(PackedList::new(bytes).elements(), false, out);
                return true;
            }
        };
        if self.written == 0 {
            out.write_length(list.node_count() as u64);
        }
        for node in list.nodes_from(self.written) {
            write_node(node.elements, node.plain, out);
            self.written += node.count;
            if out.bytes_pending() >= until {
                break;
            }
        }
        self.written == list.len()
    }
}

fn write_node(bytes: &[u8], plain: bool, out: &mut Encoder) {
    let mut elements = iter_encoded(bytes, 0, End::Right);
    if plain {
        out.write_length(NODE_PLAIN);
        elements.for_each(|element| element.with_bytes(|bytes| out.write_string(bytes)));
        return;
    }
    out.write_length(NODE_PACKED);
    out.write_listpack(|pack| {
        elements.by_ref().for_each(|element| match element {
            Element::Bytes(bytes) => pack.push_string(bytes),
            Element::Int(value) => pack.push_int(value),
        });
    });
}
