//! Writes hashes, as a listpack or field by field. Field expiries are included if any field has one.

use super::PACKED_MEMORY_BYTES_MAX;
use super::table_walk::TableWalk;
use crate::collections::{Field, HashView, Object};
use crate::keyspace::Collection;
use crate::rdb::opcode::{
    NO_EXPIRY, TYPE_HASH, TYPE_HASH_FIELD_EXPIRY, TYPE_HASH_LISTPACK, TYPE_REDIS_HASH_FIELD_EXPIRY,
};
use crate::rdb::{Encoder, Format};

/// The latest field expiry that Redis accepts, as a Unix time in milliseconds.
const REDIS_EXPIRY_MS_MAX: i64 = (1 << 46) - 1;

/// The encoding of field expiries.
#[derive(Clone, Copy, Debug)]
pub(super) enum ExpiryEncoding {
    None,
    /// An absolute time follows each value.
    Valkey,
    /// An offset from this base time, in milliseconds, precedes each name.
    Redis(i64),
}

/// An incremental writer for a hash. Expired fields that have not been removed yet are included.
#[derive(Debug)]
pub(super) enum HashWriter {
    Listpack,
    Fields { walk: TableWalk, expiries: ExpiryEncoding },
}

impl HashWriter {
    /// Creates a writer for the encoding that `OBJECT ENCODING` reports. Field expiries are omitted if
    /// `format` does not support them.
    pub(super) fn new(hash: Collection<'_>, format: Format) -> Self {
        let (listpack, earliest_ms) = match hash {
            Collection::Object(Object::Hash(hash)) => {
                let small = hash.memory_bytes() <= PACKED_MEMORY_BYTES_MAX;
                let expires = hash.volatile_len() > 0;
                (hash.has_listpack_encoding() && small, expires.then(|| hash.earliest_expiry_ms()))
            }
            Collection::Object(_) => (false, None),
            Collection::Packed { flag: hashtable, .. } => (!hashtable, None),
        };
        if listpack {
            return Self::Listpack;
        }
        let expiries = match (format, earliest_ms) {
            (Format::Redis10, _) | (_, None) => ExpiryEncoding::None,
            (Format::Valkey80, Some(_)) => ExpiryEncoding::Valkey,
            (Format::Redis12, Some(earliest_ms)) => {
                ExpiryEncoding::Redis(earliest_ms.clamp(0, REDIS_EXPIRY_MS_MAX))
            }
        };
        Self::Fields { walk: TableWalk::new(), expiries }
    }

    pub(super) fn type_code(&self) -> u8 {
        match self {
            Self::Listpack => TYPE_HASH_LISTPACK,
            Self::Fields { expiries: ExpiryEncoding::None, .. } => TYPE_HASH,
            Self::Fields { expiries: ExpiryEncoding::Valkey, .. } => TYPE_HASH_FIELD_EXPIRY,
            Self::Fields { expiries: ExpiryEncoding::Redis(_), .. } => TYPE_REDIS_HASH_FIELD_EXPIRY,
        }
    }

    /// Writes until `out` holds `until` bytes. Returns true when the hash is complete.
    pub(super) fn step(&mut self, hash: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        // With the time set to `i64::MIN`, no field counts as expired.
        let view = HashView::new(hash, i64::MIN);
        let Self::Fields { walk, expiries } = self else {
            out.write_listpack(|pack| {
                for field in view.fields() {
                    pack.push_string(field.name);
                    pack.push_string(field.value);
                }
            });
            return true;
        };
        if walk.take_first_step() {
            if let ExpiryEncoding::Redis(earliest_ms) = *expiries {
                out.write_i64(earliest_ms);
            }
            out.write_length(view.len() as u64);
        }
        let write = |field: Field<'_>, out: &mut Encoder| {
            if let ExpiryEncoding::Redis(earliest_ms) = *expiries {
                let expiry_ms = field.expiry_ms.map(|expiry_ms| expiry_ms.min(REDIS_EXPIRY_MS_MAX));
                // Zero means no expiry.
                out.write_length(
                    expiry_ms.map_or(0, |expiry_ms| (expiry_ms.max(earliest_ms) - earliest_ms) as u64 + 1),
                );
            }
            out.write_string(field.name);
            out.write_string(field.value);
            if matches!(expiries, ExpiryEncoding::Valkey) {
                out.write_i64(field.expiry_ms.unwrap_or(NO_EXPIRY));
            }
        };
        let Collection::Object(Object::Hash(hash)) = hash else {
            view.fields().for_each(|field| write(field, out));
            return true;
        };
        walk.step(out, until, |cursor, out| hash.visit_batch(cursor, |field| write(field, out)))
    }
}
