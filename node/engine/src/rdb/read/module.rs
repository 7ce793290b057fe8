//! Skips module data. Only the module can interpret it, but its framing shows where it ends.

use super::cursor::{Cursor, Step};
use super::error::RdbErrorKind;
use super::string::StringBuffer;

/// The length of the ID of a module's key metadata class.
pub const METADATA_CLASS_BYTES: usize = 4;

/// Skips one tagged number or string. Returns false at the end marker.
pub fn skip_module_item(cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<bool> {
    match cursor.read_length()? {
        0 => return Ok(false),
        1 | 2 => drop(cursor.read_length()?),
        3 => drop(cursor.take(size_of::<f32>())?),
        4 => drop(cursor.take(size_of::<f64>())?),
        5 => drop(cursor.read_string(buffer)?),
        _ => return Err(RdbErrorKind::Malformed("unknown opcode in module data").into()),
    }
    Ok(true)
}
