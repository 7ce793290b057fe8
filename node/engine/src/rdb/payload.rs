//! Payloads of DUMP: one value by itself.
//!
//! ```text
//! type, value, version: u16, checksum: u64
//! ```
//!
//! What other servers have no form for stands behind the value, in auxiliary fields.

use super::write::{Content, ValueWriter, write_item};
use super::{Encoder, Finisher, Format};
use crate::collections::Object;
use crate::keyspace::{Collection, EntryRef};

/// A value as DUMP answers with it, its strings compressed if `compress`.
///
/// Its version is the earliest that has everything in it, so that as many servers as possible can restore it.
pub fn payload(entry: EntryRef<'_>, compress: bool) -> Vec<u8> {
    let content = Content::of(entry);
    let format = match content {
        Content::Collection(_, Collection::Object(Object::Hash(hash))) if hash.volatile_len() > 0 => {
            Format::Valkey80
        }
        _ => Format::Redis10,
    };
    let mut encoder = Encoder::new(format);
    let mut writer = ValueWriter::new(content, format);
    encoder.byte(writer.type_code());
    writer.step(content, &mut encoder, usize::MAX);
    write_item(entry.item().unnumbered(), &mut encoder);
    seal(encoder, format, compress)
}

/// What was encoded, with the version and the checksum that end every payload.
pub(super) fn seal(mut encoder: Encoder, format: Format, compress: bool) -> Vec<u8> {
    encoder.raw(&format.version().to_le_bytes());

    let mut finisher = Finisher::new(compress, true);
    let mut out = Vec::with_capacity(encoder.bytes_pending() + size_of::<u64>());
    for piece in encoder.take_pieces() {
        finisher.finish(&piece, &mut out).expect("a vector takes everything");
    }
    out.extend_from_slice(&finisher.checksum_bytes());
    out
}
