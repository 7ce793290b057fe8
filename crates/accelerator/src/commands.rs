//! Many encoded commands in one buffer, so that sending them needs no Python object per command.

use std::collections::BTreeMap;
use std::ops::Range;

use pyo3::exceptions::PyIndexError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList, PyTuple};

use crate::encoding::{new_bytes, push_argument, push_header, reserve};
use crate::{Object, Stop, or_pure};

/// Number of arguments that an idempotency token adds to a command.
pub(crate) const TOKEN_ARGS: usize = 4;

/// Enough capacity for most commands, and small enough for the allocator's per-thread cache.
pub(crate) const COMMAND_BYTES: usize = 1_000;

#[pyfunction]
pub(crate) fn pack_command<'py>(args: &Object<'py>) -> PyResult<Object<'py>> {
    let fast = || Ok(new_bytes(args.py(), &encode_command(args)?)?);
    or_pure(args.py(), fast(), "pack_command", (args,))
}

/// Encodes a tuple of arguments.
pub(crate) fn encode_command(args: &Object<'_>) -> Result<Vec<u8>, Stop> {
    let args = args.cast_exact::<PyTuple>()?;
    let mut buffer = Vec::with_capacity(COMMAND_BYTES);
    push_header(&mut buffer, b'*', args.len())?;
    args.iter_borrowed().try_for_each(|argument| push_argument(&mut buffer, &argument))?;
    Ok(buffer)
}

/// Encoded commands and their hash slots.
#[pyclass(module = "pycluster.client.protocol.accelerator._native")]
pub struct PackedCommands {
    buffer: Vec<u8>,
    commands: Vec<Command>,
}

struct Command {
    /// The command's range in the buffer.
    bytes: Range<usize>,
    arg_count: usize,
    slot: Option<u16>,
}

impl PackedCommands {
    /// Creates an empty list with capacity for `count` short commands.
    pub fn with_capacity(count: usize) -> Self {
        Self {
            buffer: Vec::with_capacity(COMMAND_BYTES.max(count * 32)),
            commands: Vec::with_capacity(count),
        }
    }

    /// Appends a command. `write_args` appends its `arg_count` encoded arguments to the buffer.
    #[inline]
    pub fn push<E: From<PyErr>>(
        &mut self,
        slot: Option<u16>,
        arg_count: usize,
        write_args: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let start = self.buffer.len();
        push_header(&mut self.buffer, b'*', arg_count)?;
        write_args(&mut self.buffer)?;
        self.commands.push(Command { bytes: start..self.buffer.len(), arg_count, slot });
        Ok(())
    }

    fn payload(&self, position: usize) -> PyResult<&[u8]> {
        let command = self.commands.get(position).ok_or_else(|| PyIndexError::new_err(position))?;
        Ok(&self.buffer[command.bytes.clone()])
    }
}

#[pymethods]
impl PackedCommands {
    fn __len__(&self) -> usize {
        self.commands.len()
    }

    pub fn byte_count(&self) -> usize {
        self.buffer.len()
    }

    fn slots(&self) -> Vec<Option<u16>> {
        self.commands.iter().map(|command| command.slot).collect()
    }

    fn group_by_primary<'py>(&self, table: &Bound<'py, PyList>) -> PyResult<Bound<'py, PyDict>> {
        let py = table.py();
        // A separate loop lets the CPU overlap the cache misses in the table.
        let entry = |slot: u16| table.get_item(slot.into());
        let shards: Vec<_> = (self.commands.iter())
            .map(|command| command.slot.map_or_else(|| Ok(py.None().into_bound(py)), entry))
            .collect::<PyResult<_>>()?;
        // The slots of a shard share one entry, so its identity saves hashing an address for each command.
        let (by_primary, mut by_entry) = (PyDict::new(py), BTreeMap::<_, Bound<'py, PyList>>::new());
        for (position, shard) in shards.iter().enumerate() {
            if let Some(group) = by_entry.get(&shard.as_ptr()) {
                group.append(position)?;
            } else {
                let group = group_of(&by_primary, shard)?;
                group.append(position)?;
                by_entry.insert(shard.as_ptr(), group);
            }
        }
        Ok(by_primary)
    }

    fn join<'py>(&self, positions: &Bound<'py, PyList>) -> PyResult<Bound<'py, PyBytes>> {
        let mut payloads = Vec::with_capacity(positions.len());
        for position in positions {
            payloads.push(self.payload(position.extract()?)?);
        }
        PyBytes::new_with(positions.py(), payloads.iter().map(|payload| payload.len()).sum(), |mut rest| {
            for payload in payloads {
                let (target, after) = rest.split_at_mut(payload.len());
                target.copy_from_slice(payload);
                rest = after;
            }
            Ok(())
        })
    }

    fn add_tokens(
        &mut self,
        positions: &Object<'_>,
        prefix: &[u8],
        first: u32,
        suffix: &[u8],
    ) -> PyResult<()> {
        let mut has_token = vec![false; self.commands.len()];
        for position in positions.try_iter()? {
            let position: usize = position?.extract()?;
            *has_token.get_mut(position).ok_or_else(|| PyIndexError::new_err(position))? = true;
        }
        let (mut wrapped, mut digits) = (Self::with_capacity(self.commands.len()), itoa::Buffer::new());
        let token_count = has_token.iter().filter(|&&has_token| has_token).count();
        reserve(&mut wrapped.buffer, self.buffer.len() + token_count * (prefix.len() + 8 + suffix.len()))?;
        for (position, command) in self.commands.iter().enumerate() {
            let header_bytes = "*\r\n".len() + digits.format(command.arg_count).len();
            let args = &self.buffer[command.bytes.start + header_bytes..command.bytes.end];
            let sequence = digits.format(u64::from(first) + position as u64).as_bytes();
            let (added_args, pieces): (usize, &[&[u8]]) = if has_token[position] {
                (TOKEN_ARGS, &[prefix, sequence, suffix, args])
            } else {
                (0, &[args])
            };
            wrapped.push(command.slot, command.arg_count + added_args, |buffer| {
                reserve(buffer, pieces.iter().map(|piece| piece.len()).sum())?;
                pieces.iter().for_each(|piece| buffer.extend_from_slice(piece));
                Ok::<_, PyErr>(())
            })?;
        }
        *self = wrapped;
        Ok(())
    }
}

/// Returns the list that `groups` holds for the primary of `shard`, and adds it if necessary.
fn group_of<'py>(groups: &Bound<'py, PyDict>, shard: &Object<'py>) -> PyResult<Bound<'py, PyList>> {
    let py = groups.py();
    let primary = if shard.is_none() { shard.clone() } else { shard.getattr(intern!(py, "primary"))? };
    Ok(groups.call_method1(intern!(py, "setdefault"), (primary, PyList::empty(py)))?.cast_into()?)
}
