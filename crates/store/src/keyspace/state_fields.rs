//! The state that belongs to no key, as named fields. They are auxiliary fields in a snapshot, and the
//! arguments of ECHO in an AOF.

use super::space::Keyspace;
use crate::dialect::Dialect;

/// The name of [`Keyspace::dialect`].
const ORIGIN_FIELD: &str = "pycluster-origin";

impl Keyspace {
    /// Returns the names and values of the fields. `is_relaying` means that the commands after the snapshot may
    /// be another server's.
    pub fn state_fields(&self, is_relaying: bool) -> Vec<(&'static str, String)> {
        let mut fields = self.memcached_state_fields();
        let origin = self.dialect.name().filter(|_| is_relaying);
        fields.extend(origin.map(|name| (ORIGIN_FIELD, name.to_owned())));
        fields
    }

    /// Applies a field that [`Self::state_fields`] or Redis has produced. Returns false if the field is not one
    /// of [`Self::state_fields`], or is malformed.
    pub fn apply_state_field(&mut self, name: &[u8], text: &[u8]) -> bool {
        if name == ORIGIN_FIELD.as_bytes() {
            self.dialect = Dialect::from_name(text).unwrap_or(Dialect::Unknown);
            return true;
        }
        if name == b"redis-ver" {
            self.dialect = Dialect::from_redis_version(text);
        }
        self.apply_memcached_state_field(name, text)
    }
}
