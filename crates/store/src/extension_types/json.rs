//! The extension type of JSON documents, and its RDB form.
//!
//! A value has one string field: JSON text in encoding version 3, and CBOR in version 4.

use std::any::Any;

use pycluster_json::{Document, ValueRef};

use crate::collections::PACKED_BYTES_MAX;
use crate::collections::extension::{ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField};
use crate::keyspace::{Collection, ExtensionRef};

const TEXT_VERSION: u16 = 3;
const CBOR_VERSION: u16 = 4;
const SAVE_STEP_BYTES: usize = 64 << 10;

pub static TYPE: ExtensionType = ExtensionType {
    name: "ReJSON-RL",
    saved_version: TEXT_VERSION,
    loaded_versions: TEXT_VERSION..=CBOR_VERSION,
    new_loader: |version| Box::new(Loader { version, document: None }),
    unpack: Some(|text| Box::new(Document::from_normalized(text.to_vec()))),
};

/// Returns the root of a JSON document, or `None` for another extension type. Panics for a value that is not
/// of an extension type.
#[inline]
pub fn root_of(value: Collection<'_>) -> Option<ValueRef<'_>> {
    match value.expect_extension() {
        (value_type, _) if !std::ptr::eq(value_type, &TYPE) => None,
        (_, ExtensionRef::Packed(text)) => Some(ValueRef::from_normalized(text)),
        (_, ExtensionRef::Object(value)) => (value as &dyn Any).downcast_ref().map(Document::root),
    }
}

impl ExtensionValue for Document {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        Document::memory_bytes(self)
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        let (text, start) = (self.root().as_json(), cursor as usize);
        if text.len() <= SAVE_STEP_BYTES {
            out.write(ModuleField::String(text));
            return None;
        }
        if start == 0 {
            out.begin_string(text.len());
        }
        let end = text.len().min(start + SAVE_STEP_BYTES);
        out.write_string_part(&text[start..end]);
        (end < text.len()).then_some(end as u64)
    }

    fn relocate_step(&mut self, _cursor: u64) -> Option<u64> {
        self.relocate(pycluster_memory::relocate_vec);
        None
    }

    fn pack(&self, out: &mut Vec<u8>) -> bool {
        let text = self.root().as_json();
        let fits = text.len() < PACKED_BYTES_MAX;
        if fits {
            out.extend_from_slice(text);
        }
        fits
    }
}

#[derive(Debug)]
struct Loader {
    version: u16,
    document: Option<Document>,
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        let (None, ModuleField::String(bytes)) = (&self.document, field) else {
            return Err("unexpected field in a JSON document");
        };
        let parsed =
            if self.version == CBOR_VERSION { Document::from_cbor(bytes) } else { Document::parse(bytes) };
        self.document =
            Some(parsed.map_err(|_| "a JSON document is malformed, too deeply nested or too large")?);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        Ok(Box::new(self.document.ok_or("a JSON document has no content")?))
    }
}
