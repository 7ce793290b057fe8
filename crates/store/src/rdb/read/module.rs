//! Reads module data: tagged fields up to an end marker. The fields of a registered extension type are passed
//! to its loader. Other module data can only be skipped.

use super::context::BuiltValue;
use super::cursor::{Cursor, Step};
use super::error::RdbErrorKind;
use super::string::{RdbString, StringBuffer};
use crate::collections::extension::{ExtensionLoader, ModuleField};
use crate::keyspace::NewValue;
use crate::rdb::modules::loadable_type;
use crate::rdb::opcode;

/// The length of the ID of a module's key metadata class.
pub(crate) const METADATA_CLASS_BYTES: usize = 4;

/// A loader may choose to receive a string of at least this length in parts.
const LONG_STRING_BYTES_MIN: u64 = 64 << 10;

/// Builds a value of an extension type, one field or part of a long string per step.
#[derive(Debug, Default)]
pub(super) struct ModuleValueLoader {
    loader: Option<Box<dyn ExtensionLoader>>,
    /// The missing length of a string that the loader receives in parts.
    string_bytes_left: u64,
    packed: Vec<u8>,
}

impl ModuleValueLoader {
    /// Starts a value with the module type ID `id`. Returns false if no registered type can load it.
    pub(super) fn start(&mut self, id: u64) -> bool {
        self.loader = loadable_type(id).map(|(value_type, version)| (value_type.new_loader)(version));
        self.string_bytes_left = 0;
        self.loader.is_some()
    }

    /// Reads one field. Returns true at the end marker.
    pub(super) fn step(&mut self, cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<bool> {
        let loader = self.loader.as_mut().expect("a value has been started");
        if self.string_bytes_left > 0 {
            let part = cursor.take_available(self.string_bytes_left)?;
            self.string_bytes_left -= part.len() as u64;
            loader.push_string_part(part);
            return Ok(false);
        }
        let mut ahead = cursor.clone();
        if ahead.read_length()? == opcode::MODULE_OP_STRING
            && let Ok(length @ LONG_STRING_BYTES_MIN..) = ahead.read_length()
            && loader.begin_string(length).map_err(RdbErrorKind::Malformed)?
        {
            (*cursor, self.string_bytes_left) = (ahead, length);
            return Ok(false);
        }
        let mut digits = itoa::Buffer::new();
        let Some(field) = read_field(cursor, buffer, &mut digits)? else { return Ok(true) };
        loader.push(field).map_err(RdbErrorKind::Malformed)?;
        Ok(false)
    }

    /// Returns the value after its end marker.
    pub(super) fn finish(&mut self) -> Result<BuiltValue<'_>, RdbErrorKind> {
        let loader = self.loader.take().expect("a value has been started");
        let value = loader.finish().map_err(RdbErrorKind::Malformed)?;
        Ok(BuiltValue::Value(NewValue::from_extension(value, &mut self.packed)))
    }
}

/// Skips one field. Returns false at the end marker.
pub(crate) fn skip_module_item(cursor: &mut Cursor<'_>, buffer: &mut StringBuffer) -> Step<bool> {
    Ok(read_field(cursor, buffer, &mut itoa::Buffer::new())?.is_some())
}

/// Reads one field. Returns `None` at the end marker.
fn read_field<'a: 'b, 'b>(
    cursor: &mut Cursor<'a>,
    buffer: &'b mut StringBuffer,
    digits: &'b mut itoa::Buffer,
) -> Step<Option<ModuleField<'b>>> {
    Ok(Some(match cursor.read_length()? {
        opcode::MODULE_OP_EOF => return Ok(None),
        opcode::MODULE_OP_SIGNED | opcode::MODULE_OP_UNSIGNED => ModuleField::Integer(cursor.read_length()?),
        opcode::MODULE_OP_FLOAT => ModuleField::Float(f32::from_bits(cursor.read_i32()? as u32)),
        opcode::MODULE_OP_DOUBLE => ModuleField::Double(cursor.read_f64()?),
        opcode::MODULE_OP_STRING => ModuleField::String(match cursor.read_string(buffer)? {
            RdbString::Bytes(bytes) => bytes,
            RdbString::Int(value) => digits.format(value).as_bytes(),
        }),
        _ => return Err(RdbErrorKind::Malformed("unknown opcode in module data").into()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collections::extension::FieldSink;
    use crate::rdb::{Encoder, Format, Piece};

    #[test]
    fn fields_round_trip_in_the_module_encoding() {
        let cases: [(ModuleField<'_>, &[u8]); 6] = [
            (ModuleField::Integer(7), b"\x02\x07"),
            (ModuleField::Integer(-1_i64 as u64), b"\x02\x81\xff\xff\xff\xff\xff\xff\xff\xff"),
            (ModuleField::Float(1.0), b"\x03\0\0\x80\x3f"),
            (ModuleField::Double(1.0), b"\x04\0\0\0\0\0\0\xf0\x3f"),
            (ModuleField::String(b"ab"), b"\x05\x02ab"),
            (ModuleField::String(b"12"), b"\x05\xc0\x0c"),
        ];
        for (field, encoded) in cases {
            let mut encoder = Encoder::new(Format::Redis10);
            encoder.write(field);
            assert!(matches!(&encoder.take_pieces()[..], [Piece::Bytes(chunk)] if chunk.bytes == encoded));
            let (mut buffer, mut digits) = (StringBuffer::default(), itoa::Buffer::new());
            assert_eq!(read_field(&mut Cursor::new(encoded, 100), &mut buffer, &mut digits), Ok(Some(field)));
        }
    }
}
