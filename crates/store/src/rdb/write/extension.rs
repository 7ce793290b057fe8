//! Writes a value of an extension type in Redis's module encoding: the module type ID, tagged fields and an
//! end marker.

use crate::collections::extension::{FieldSink, ModuleField};
use crate::keyspace::Collection;
use crate::rdb::modules::module_id;
use crate::rdb::{Encoder, opcode};

/// An incremental writer for one extension value.
#[derive(Debug, Default)]
pub(super) struct ExtensionWriter {
    /// `None` until the module type ID has been written.
    cursor: Option<u64>,
}

impl ExtensionWriter {
    /// Writes fields until `out` holds `until` bytes. Returns true when the value is complete.
    pub(super) fn step(&mut self, value: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        value.with_extension(|value| {
            if self.cursor.is_none() {
                let value_type = value.value_type();
                out.write_length(module_id(value_type.name, value_type.saved_version));
            }
            while let Some(next) = value.save_step(self.cursor.unwrap_or(0), out) {
                self.cursor = Some(next);
                if out.bytes_pending() >= until {
                    return false;
                }
            }
            out.write_length(opcode::MODULE_OP_EOF);
            true
        })
    }
}

impl FieldSink for Encoder {
    fn write(&mut self, field: ModuleField<'_>) {
        match field {
            // Redis uses this opcode for signed integers too.
            ModuleField::Integer(value) => {
                self.write_length(opcode::MODULE_OP_UNSIGNED);
                self.write_length(value);
            }
            ModuleField::Float(value) => {
                self.write_length(opcode::MODULE_OP_FLOAT);
                self.write_raw(&value.to_le_bytes());
            }
            ModuleField::Double(value) => {
                self.write_length(opcode::MODULE_OP_DOUBLE);
                self.write_raw(&value.to_le_bytes());
            }
            ModuleField::String(bytes) => {
                self.write_length(opcode::MODULE_OP_STRING);
                self.write_string(bytes);
            }
        }
    }

    fn begin_string(&mut self, length: usize) {
        self.write_length(opcode::MODULE_OP_STRING);
        self.write_length(length as u64);
    }

    fn write_string_part(&mut self, part: &[u8]) {
        self.write_raw(part);
    }
}
