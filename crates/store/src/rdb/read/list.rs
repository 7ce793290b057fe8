//! Builds lists from RDB data.

use pycluster_memory::SlabAllocator;

use super::context::{BuildContext, BuiltValue};
use super::error::RdbErrorKind;
use super::string::RdbString;
use crate::collections::list::packed::PackedList;
use crate::collections::list::{EncodedElement, End, LISTPACK_OVERHEAD_BYTES, List};
use crate::collections::{Object, PACKED_BYTES_MAX};
use crate::keyspace::{NewValue, ValueType};

/// A list that is being built, from single elements or from complete quicklist nodes.
#[derive(Debug, Default)]
pub(super) struct ListLoader {
    /// The count and the elements in packed form, until the list is converted to an object.
    packed: Vec<u8>,
    count: usize,
    /// The size that the elements would have in a Redis listpack.
    listpack_bytes: usize,
    list: Option<List>,
    /// A scratch buffer for the elements of the current node.
    node: Vec<u8>,
}

impl ListLoader {
    /// Starts a new, empty list.
    pub(super) fn start(&mut self) {
        self.packed.clear();
        self.packed.extend_from_slice(&[0; PackedList::COUNT_BYTES]);
        self.count = 0;
        self.listpack_bytes = LISTPACK_OVERHEAD_BYTES;
        self.list = None;
    }

    /// Appends an element.
    pub(super) fn push(&mut self, context: &mut BuildContext<'_>, text: RdbString<'_>) {
        let mut digits = itoa::Buffer::new();
        let bytes = text.bytes(&mut digits);
        if self.list.is_none() {
            let encoded = encode(text);
            let listpack_bytes = self.listpack_bytes + encoded.listpack_bytes();
            if !context.limits.list.is_exceeded(listpack_bytes, self.count + 1)
                && self.packed.len() + encoded.size() <= PACKED_BYTES_MAX
            {
                return self.push_packed(&encoded);
            }
        }
        let list = match &mut self.list {
            Some(list) => list,
            None => {
                let elements = &self.packed[PackedList::COUNT_BYTES..];
                self.list.insert(List::from_encoded(context.slabs, elements, self.count))
            }
        };
        list.prepare_to_grow(context.limits.list, bytes.len(), 1);
        list.push(context.slabs, End::Right, bytes);
    }

    fn push_packed(&mut self, encoded: &EncodedElement<'_>) {
        encoded.pieces().iter().for_each(|piece| self.packed.extend_from_slice(piece));
        self.count += 1;
        self.listpack_bytes += encoded.listpack_bytes();
    }

    /// Appends a node that holds `elements`.
    ///
    /// # Errors
    /// Returns the first error from `elements`.
    pub(crate) fn push_node<'t>(
        &mut self,
        context: &mut BuildContext<'_>,
        elements: impl Iterator<Item = Result<RdbString<'t>, RdbErrorKind>>,
    ) -> Result<(), RdbErrorKind> {
        let is_first = self.list.is_none() && self.count == 0;
        if is_first {
            for element in elements {
                self.push_packed(&encode(element?));
            }
            return Ok(());
        }
        self.node.clear();
        let mut count = 0;
        for element in elements {
            encode(element?).pieces().iter().for_each(|piece| self.node.extend_from_slice(piece));
            count += 1;
        }
        if count > 0 {
            let list = convert_to_quicklist(&mut self.list, context, &self.packed, self.count);
            list.append_node(context.slabs, &self.node, count, None);
        }
        Ok(())
    }

    /// Appends a plain node, which holds exactly one element.
    pub(crate) fn push_plain_node(&mut self, context: &mut BuildContext<'_>, text: RdbString<'_>) {
        let mut digits = itoa::Buffer::new();
        let bytes = text.bytes(&mut digits);
        self.node.clear();
        encode(text).pieces().iter().for_each(|piece| self.node.extend_from_slice(piece));
        let list = convert_to_quicklist(&mut self.list, context, &self.packed, self.count);
        list.append_node(context.slabs, &self.node, 1, Some(bytes.len()));
    }

    /// Returns the finished list.
    pub(super) fn finish(&mut self, context: &mut BuildContext<'_>) -> BuiltValue<'_> {
        if self.list.is_none() {
            if self.count == 0 {
                return BuiltValue::Empty;
            }
            if context.limits.list.is_exceeded(self.listpack_bytes, self.count) {
                convert_to_quicklist(&mut self.list, context, &self.packed, self.count);
            } else if let Ok(count) = u16::try_from(self.count)
                && self.packed.len() <= PACKED_BYTES_MAX
            {
                self.packed[..PackedList::COUNT_BYTES].copy_from_slice(&count.to_le_bytes());
                let (value_type, bytes) = (ValueType::List, self.packed.as_slice());
                return BuiltValue::Value(NewValue::Packed { value_type, bytes, flag: false });
            }
        }
        let list = self.list.take().unwrap_or_else(|| {
            List::from_encoded(context.slabs, &self.packed[PackedList::COUNT_BYTES..], self.count)
        });
        BuiltValue::Value(NewValue::Object(Box::new(Object::List(list))))
    }

    /// Frees the partially built list.
    pub(super) fn abandon(&mut self, slabs: &mut SlabAllocator) {
        if let Some(mut list) = self.list.take() {
            list.free_step(slabs, usize::MAX);
        }
    }
}

/// Converts the list to a quicklist, if it is not an object yet. The packed elements become its first node.
fn convert_to_quicklist<'l>(
    list: &'l mut Option<List>,
    context: &mut BuildContext<'_>,
    packed: &[u8],
    count: usize,
) -> &'l mut List {
    list.get_or_insert_with(|| {
        let mut list = List::quicklist(context.limits.list);
        if count > 0 {
            list.append_node(context.slabs, &packed[PackedList::COUNT_BYTES..], count, None);
        }
        list
    })
}

#[inline]
fn encode<'t>(text: RdbString<'t>) -> EncodedElement<'t> {
    match text {
        RdbString::Bytes(bytes) => EncodedElement::new(bytes),
        RdbString::Int(value) => EncodedElement::from_integer(value),
    }
}
