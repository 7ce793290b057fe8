//! Reads the input of SORT from a list, set or sorted set.

use std::ops::Range;

use pycluster_protocol::CommandError;
use pycluster_store::collections::SetView;
use pycluster_store::collections::list::End;
use pycluster_store::collections::sorted_set::Direction;
use pycluster_store::keyspace::{EntryRef, ValueType};

use super::sort_options::SortOptions;
use crate::call::Call;
use crate::data_types::list::value::ListRef;
use crate::data_types::sorted_set::edit::ZsetEdit;
use crate::data_types::sorted_set::value::ZsetRef;

/// A copy of the elements to sort. They cannot be borrowed, because BY and GET lookups may modify the
/// database.
#[derive(Default)]
pub(super) struct Elements {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Elements {
    fn push(&mut self, element: &[u8]) {
        self.bytes.extend_from_slice(element);
        self.ends.push(self.bytes.len());
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(start, end)| &self.bytes[start..*end])
    }
}

/// Copies the key's elements into `elements` and returns the range that LIMIT selects. If no sorting is
/// needed, a list or sorted set is copied only within that range.
pub(super) fn read_elements(
    call: &mut Call<'_>,
    options: &mut SortOptions<'_>,
    elements: &mut Elements,
) -> Result<Range<usize>, CommandError> {
    let key = call.key(1);
    let Some(entry) = call.keys.read(&key) else { return Ok(0..0) };
    match entry.value_type() {
        ValueType::List => Ok(read_list(entry, options, elements)),
        ValueType::Set => {
            if options.unsorted && (options.store.is_some() || call.session.is_script) {
                // Stored results and script behaviour must not depend on hash table order.
                (options.unsorted, options.alpha, options.by) = (false, true, None);
            }
            let set = SetView::new(entry.collection());
            let mut digits = itoa::Buffer::new();
            set.members().for_each(|member| elements.push(member.text(&mut digits)));
            Ok(options.limit_range(set.len()))
        }
        ValueType::SortedSet => {
            let window = read_sorted_set(entry, options, elements);
            // Valkey converts a listpack to a skiplist before sorting, and the conversion is permanent.
            ZsetEdit::open(&mut call.keys, &call.server.config, &key)?.convert_to_skiplist();
            Ok(window)
        }
        ValueType::String | ValueType::Hash | ValueType::Stream | ValueType::Extension => {
            Err(CommandError::WRONG_TYPE)
        }
    }
}

fn read_list(entry: EntryRef<'_>, options: &SortOptions<'_>, elements: &mut Elements) -> Range<usize> {
    let Some(list) = ListRef::from_collection(entry.collection()) else { return 0..0 };
    let window = options.limit_range(list.len());
    let (first, direction, count) = match (options.unsorted, options.descending) {
        _ if window.is_empty() && options.unsorted => return 0..0,
        (false, _) => (0, End::Right, list.len()),
        (true, false) => (window.start, End::Right, window.len()),
        (true, true) => (list.len() - 1 - window.start, End::Left, window.len()),
    };
    for element in list.iter(first, direction).take(count) {
        element.with_bytes(|bytes| elements.push(bytes));
    }
    if options.unsorted { 0..count } else { window }
}

fn read_sorted_set(entry: EntryRef<'_>, options: &SortOptions<'_>, elements: &mut Elements) -> Range<usize> {
    let Some(set) = ZsetRef::from_collection(entry.collection()) else { return 0..0 };
    let window = options.limit_range(set.len());
    let (rank, direction, count) = match (options.unsorted, options.descending) {
        _ if window.is_empty() && options.unsorted => return 0..0,
        (false, _) => (0, Direction::Ascending, set.len()),
        (true, false) => (window.start, Direction::Ascending, window.len()),
        (true, true) => (set.len() - 1 - window.start, Direction::Descending, window.len()),
    };
    set.iter(rank, direction).take(count).for_each(|scored| elements.push(scored.member));
    if options.unsorted { 0..count } else { window }
}
