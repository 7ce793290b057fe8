//! The hash data type.

mod field;
mod object;
mod packed_hash;
mod view;

pub use field::{Field, FieldRecord};
pub use object::HashObject;
pub use packed_hash::PackedHash;
pub use view::{Fields, HashView};

/// The limits up to which OBJECT ENCODING reports a hash as `listpack`: `hash-max-listpack-entries` and
/// `hash-max-listpack-value`.
#[derive(Clone, Copy, Debug)]
pub struct HashLimits {
    pub entries: usize,
    /// Maximum length of a field name or value.
    pub value_bytes: usize,
}

impl HashLimits {
    /// Returns true if the name or the value is too long for the `listpack` encoding.
    #[inline]
    fn is_too_long(&self, name: &[u8], value: &[u8]) -> bool {
        name.len() > self.value_bytes || value.len() > self.value_bytes
    }
}
