//! The extension type of vector sets, and their RDB form. VLOADCHUNK recreates a large set in parts.

use pycluster_vector::set::{Field, Loader, VectorSet};

use crate::collections::extension::{
    ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField, Rewrite,
};

/// A smaller set is rewritten as one RESTORE, which Redis can load too.
const CHUNKED_BYTES_MIN: usize = 256 << 10;

pub static TYPE: ExtensionType = ExtensionType {
    name: "vectorset",
    saved_version: 0,
    loaded_versions: 0..=0,
    new_loader: |_| Box::new(Loader::default()),
    unpack: None,
};

impl ExtensionValue for VectorSet {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + VectorSet::memory_bytes(self)
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        VectorSet::save_step(self, cursor, &mut |field| match field {
            Field::Integer(integer) => out.write(ModuleField::Integer(integer)),
            Field::String(bytes) => out.write(ModuleField::String(bytes)),
            Field::StringStart(length) => out.begin_string(length),
            Field::StringPart(bytes) => out.write_string_part(bytes),
        })
    }

    fn rewrite_step(&self, key: &[u8], cursor: u64, emit: &mut dyn FnMut(&[&[u8]])) -> Rewrite {
        if VectorSet::memory_bytes(self) < CHUNKED_BYTES_MIN {
            return Rewrite::Restore;
        }
        let (chunk, next) = self.save_chunk(cursor as u32);
        emit(&[b"VLOADCHUNK", key, itoa::Buffer::new().format(cursor).as_bytes(), &chunk]);
        next.map_or(Rewrite::Done, |next| Rewrite::Continue(next.into()))
    }

    fn part_count(&self) -> usize {
        self.len()
    }

    fn free_step(&mut self, budget: usize) -> bool {
        VectorSet::free_step(self, budget)
    }
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        match field {
            ModuleField::Integer(integer) => Loader::push(self, Field::Integer(integer)),
            ModuleField::String(bytes) => Loader::push(self, Field::String(bytes)),
            ModuleField::Float(_) | ModuleField::Double(_) => {
                Err("a vector set has no floating-point fields")
            }
        }
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        Ok(Box::new(Loader::finish(*self)?))
    }
}
