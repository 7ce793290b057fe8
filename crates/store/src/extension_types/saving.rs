//! Saves the large fields of sketches incrementally.

use crate::collections::extension::{FieldSink, ModuleField};

pub(crate) const SAVE_STEP_BYTES: usize = 64 << 10;

/// Writes the next part of a string field, from offset `start`. Returns the offset of the following part.
pub(crate) fn save_string_step(bytes: &[u8], start: usize, out: &mut dyn FieldSink) -> usize {
    let end = bytes.len().min(start + SAVE_STEP_BYTES);
    if bytes.len() <= SAVE_STEP_BYTES {
        out.write(ModuleField::String(bytes));
        return end;
    }
    if start == 0 {
        out.begin_string(bytes.len());
    }
    out.write_string_part(&bytes[start..end]);
    end
}
