//! Stores a large string without a copy. A node can hold a bitmap or an appended string that would not fit twice.

use std::sync::Arc;

use super::{BuiltValue, Cursor, LoadTarget, Loader, NewValue, RdbError, State, opcode};
use crate::rdb::read::string::RdbString;

/// A shorter record is copied. Even compressed, its value has only a few megabytes.
const RECORD_BYTES_MIN: usize = 64 << 10;

impl Loader {
    /// If the pending input is a large string record, stores it and returns true. Its buffer becomes the value.
    pub(super) fn store_large_string<T: LoadTarget>(&mut self, target: &mut T) -> Result<bool, RdbError> {
        let (record_bytes, [key_buffer, value_buffer]) = (self.pending.len(), &mut self.buffers);
        let mut cursor = Cursor::new(&self.pending, self.records.options.limits.string_bytes);
        value_buffer.decompressed.clear();
        if self.state == State::Record
            && record_bytes >= RECORD_BYTES_MIN
            && cursor.read_byte() == Ok(opcode::TYPE_STRING)
            && let Ok(key) = cursor.read_string(key_buffer)
            && let Ok(text @ RdbString::Bytes(bytes)) = cursor.read_string(value_buffer)
            && text.integer().is_none()
            && cursor.position() == record_bytes
        {
            let (key, header_bytes) =
                (key.bytes(&mut itoa::Buffer::new()).to_vec(), record_bytes.checked_sub(bytes.len()));
            self.checksum.update(&self.pending);
            self.offset += record_bytes as u64;
            let mut value = std::mem::take(&mut self.pending);
            match header_bytes.filter(|_| value_buffer.decompressed.is_empty()) {
                Some(header_bytes) => drop(value.drain(..header_bytes)),
                None => value = std::mem::take(&mut value_buffer.decompressed),
            }
            value.shrink_to_fit();
            let value = BuiltValue::Value(NewValue::Large(Arc::new(value)));
            let stored = self.records.store(target, &key, opcode::TYPE_STRING, value);
            return stored.map(|()| true).map_err(|reason| RdbError { offset: self.offset, reason });
        }
        Ok(false)
    }
}
