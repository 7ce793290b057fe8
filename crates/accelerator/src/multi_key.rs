//! Splits a multi-key command into one part per slot, and merges the replies to the parts.

use pyo3::prelude::*;
use pyo3::types::{PyList, PyTuple};

use crate::commands::PackedCommands;
use crate::encoding::push_argument;
use crate::slots::{SLOT_COUNT, key_slot};
use crate::{Object, Stop, index_of, or_pure};

#[pyfunction]
pub(crate) fn group_by_slot<'py>(keys: &Object<'py>) -> PyResult<Object<'py>> {
    let fast = || {
        let keys = keys.cast_exact::<PyTuple>()?;
        let (mut slots, mut part_indexes) = (Vec::new(), Vec::with_capacity(keys.len()));
        // For each slot, the index of its part plus one, or zero if it has no part yet.
        let mut part_numbers = vec![0_u16; SLOT_COUNT.into()];
        for key in keys.iter_borrowed() {
            let slot = key_slot(&key)?;
            let number = &mut part_numbers[usize::from(slot)];
            if *number == 0 {
                slots.push(slot);
                *number = u16::try_from(slots.len()).expect("there is at most one part per slot");
            }
            part_indexes.push(*number - 1);
        }
        Ok((slots, part_indexes))
    };
    or_pure(keys.py(), fast(), "group_by_slot", (keys,))
}

#[pyfunction]
pub(crate) fn pack_parts<'py>(
    name: &Object<'py>,
    args: &Object<'py>,
    trailing_args: &Object<'py>,
    slots: &Bound<'py, PyList>,
    part_indexes: &Bound<'py, PyList>,
) -> PyResult<Object<'py>> {
    let fast = || {
        let (args, trailing_args) = (args.cast_exact::<PyTuple>()?, trailing_args.cast_exact::<PyTuple>()?);
        let args_per_key = args.len().checked_div(part_indexes.len()).ok_or(Stop::Unsupported)?;
        // The keys of each part as a linked list: its first key and their number, and the successor of each key.
        let (mut parts, mut next_keys) = (vec![(0, 0); slots.len()], vec![0; part_indexes.len()]);
        for (key, index) in part_indexes.iter().enumerate().rev() {
            let part = parts.get_mut(index_of(&index)?).ok_or(Stop::Unsupported)?;
            next_keys[key] = part.0;
            *part = (key, part.1 + 1);
        }
        let mut encoded_name = Vec::new();
        push_argument(&mut encoded_name, name)?;
        let (mut commands, trailing_count) =
            (PackedCommands::with_capacity(parts.len()), trailing_args.len());
        for ((mut key, key_count), slot) in parts.into_iter().zip(slots) {
            commands.push(
                Some(slot.extract()?),
                1 + key_count * args_per_key + trailing_count,
                |buffer| {
                    buffer.extend_from_slice(&encoded_name);
                    for _ in 0..key_count {
                        for position in key * args_per_key..(key + 1) * args_per_key {
                            push_argument(buffer, &*args.get_borrowed_item(position)?)?;
                        }
                        key = next_keys[key];
                    }
                    (0..trailing_count).try_for_each(|position| {
                        push_argument(buffer, &*trailing_args.get_borrowed_item(position)?)
                    })
                },
            )?;
        }
        Ok(commands)
    };
    or_pure(name.py(), fast(), "pack_parts", (name, args, trailing_args, slots, part_indexes))
}

#[pyfunction]
pub(crate) fn pack_each<'py>(name: &Object<'py>, keys: &Object<'py>) -> PyResult<Object<'py>> {
    let fast = || {
        let keys = keys.cast_exact::<PyList>()?;
        let mut commands = PackedCommands::with_capacity(keys.len());
        for key in keys {
            commands.push(Some(key_slot(&key)?), 2, |buffer| {
                push_argument(buffer, name)?;
                push_argument(buffer, &key)
            })?;
        }
        Ok(commands)
    };
    or_pure(name.py(), fast(), "pack_each", (name, keys))
}

#[pyfunction]
pub(crate) fn merge_in_order<'py>(
    part_indexes: &Object<'py>,
    replies: &Object<'py>,
) -> PyResult<Object<'py>> {
    let py = replies.py();
    let fast = || {
        let replies = replies.cast_exact::<PyList>()?;
        let mut elements = Vec::with_capacity(replies.len());
        for reply in replies {
            elements.push(reply.cast_exact::<PyList>()?.iter());
        }
        let values = PyList::empty(py);
        for index in part_indexes.cast_exact::<PyList>()? {
            let value = elements.get_mut(index_of(&index)?).and_then(Iterator::next);
            values.append(value.ok_or(Stop::Unsupported)?)?;
        }
        if elements.iter().any(|rest| rest.len() > 0) { Err(Stop::Unsupported) } else { Ok(values) }
    };
    or_pure(py, fast(), "merge_in_order", (part_indexes, replies))
}
