//! The value of the example type, and its RDB form.
//!
//! Encoding version 2 consists of the length and the bytes. Version 1 has only the bytes.

use pycluster_memory::{SlabAllocator, SlabBytes};

use crate::collections::extension::{
    ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField, Rewrite,
};

const CHUNK_BYTES: usize = 1 << 10;

pub static TYPE: ExtensionType = ExtensionType {
    name: "example-1",
    saved_version: 2,
    loaded_versions: 1..=2,
    new_loader: |version| {
        Box::new(if version == 1 { Loader::Bytes { length: None } } else { Loader::Length })
    },
    unpack: Some(|bytes| Box::new(Blob::new(bytes))),
};

/// A byte string in chunks. Every chunk but the last has `CHUNK_BYTES` bytes.
#[derive(Clone, Debug, Default)]
pub struct Blob {
    chunks: Vec<SlabBytes>,
    len: usize,
}

impl Blob {
    pub fn new(bytes: &[u8]) -> Self {
        let mut blob = Self::default();
        blob.append(bytes);
        blob
    }

    pub fn append(&mut self, bytes: &[u8]) {
        let tail = [self.chunks.pop().as_deref().unwrap_or_default(), bytes].concat();
        self.chunks.extend(tail.chunks(CHUNK_BYTES).map(SlabBytes::from_slice));
        self.len += bytes.len();
    }

    pub fn to_vec(&self) -> Vec<u8> {
        self.chunks.iter().flat_map(|chunk| chunk.iter().copied()).collect()
    }

    /// Returns the cursor of the chunk after `cursor`, if there is one.
    fn next_cursor(&self, cursor: u64) -> Option<u64> {
        Some(cursor + 1).filter(|next| *next < self.chunks.len() as u64)
    }
}

impl ExtensionValue for Blob {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.chunks.capacity() * size_of::<SlabBytes>()
            + self.chunks.len().saturating_sub(1) * SlabAllocator::usable_bytes(CHUNK_BYTES)
            + self.chunks.last().map_or(0, SlabBytes::allocated_bytes)
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        if cursor == 0 {
            out.write(ModuleField::Integer(self.len as u64));
            out.begin_string(self.len);
        }
        out.write_string_part(self.chunks.get(cursor as usize)?);
        self.next_cursor(cursor)
    }

    fn rewrite_step(&self, key: &[u8], cursor: u64, emit: &mut dyn FnMut(&[&[u8]])) -> Rewrite {
        if self.chunks.len() <= 1 {
            return Rewrite::Restore;
        }
        emit(&[b"EXAMPLE.APPEND", key, &self.chunks[cursor as usize]]);
        self.next_cursor(cursor).map_or(Rewrite::Done, Rewrite::Continue)
    }

    fn part_count(&self) -> usize {
        self.chunks.len()
    }

    fn free_step(&mut self, budget: usize) -> bool {
        self.chunks.truncate(self.chunks.len().saturating_sub(budget));
        self.chunks.is_empty()
    }

    fn relocate_step(&mut self, cursor: u64) -> Option<u64> {
        self.chunks.get_mut(cursor as usize)?.relocate();
        self.next_cursor(cursor)
    }

    fn pack(&self, out: &mut Vec<u8>) -> bool {
        let [chunk] = &self.chunks[..] else { return false };
        out.extend_from_slice(chunk);
        true
    }
}

/// The loader's state: the field that it expects next.
#[derive(Debug)]
enum Loader {
    Length,
    Bytes { length: Option<u64> },
    End(Blob),
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        *self = match (&*self, field) {
            (Self::Length, ModuleField::Integer(length)) => Self::Bytes { length: Some(length) },
            (Self::Bytes { length }, ModuleField::String(bytes))
                if length.is_none_or(|length| length == bytes.len() as u64) =>
            {
                Self::End(Blob::new(bytes))
            }
            _ => return Err("unexpected field in an example value"),
        };
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        match *self {
            Self::End(blob) => Ok(Box::new(blob)),
            _ => Err("incomplete example value"),
        }
    }
}
