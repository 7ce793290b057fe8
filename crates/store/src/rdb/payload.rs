//! `DUMP` payloads, which each serialize a single value.
//!
//! ```text
//! type, value, version: u16, checksum: u64
//! ```
//!
//! Data that other servers cannot represent follows the value, in auxiliary fields.

use super::write::{Content, ValueWriter, write_memcached_metadata};
use super::{Encoder, Format, OutputFinisher};
use crate::collections::Object;
use crate::keyspace::{Collection, EntryRef};

/// Returns the `DUMP` payload of an entry, with compressed strings if `compress` is set.
///
/// It uses the lowest RDB version that can represent the value, so that as many servers as possible can
/// restore it.
pub fn dump_payload(entry: EntryRef<'_>, compress: bool) -> Vec<u8> {
    let content = Content::from_entry(entry);
    let format = match content {
        Content::Collection(_, Collection::Object(Object::Hash(hash))) if hash.volatile_len() > 0 => {
            Format::Valkey80
        }
        _ => Format::Redis10,
    };
    let mut encoder = Encoder::new(format);
    let mut writer = ValueWriter::new(content, format);
    encoder.write_byte(writer.type_code());
    writer.step(content, &mut encoder, usize::MAX);
    write_memcached_metadata(entry.memcached_item().without_cas(), &mut encoder);
    finish_payload(encoder, format, compress)
}

/// Finishes a payload by appending the version and the checksum.
pub(super) fn finish_payload(mut encoder: Encoder, format: Format, compress: bool) -> Vec<u8> {
    encoder.write_raw(&format.version().to_le_bytes());

    let mut finisher = OutputFinisher::new(compress, true);
    let mut out = Vec::with_capacity(encoder.bytes_pending() + size_of::<u64>());
    for piece in encoder.take_pieces() {
        finisher.write_piece(&piece, &mut out).expect("writing to a Vec cannot fail");
    }
    out.extend_from_slice(&finisher.checksum_bytes());
    out
}
