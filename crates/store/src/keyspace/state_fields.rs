//! The state that belongs to no key, as named fields. They are auxiliary fields in a snapshot, and the
//! arguments of ECHO in an AOF.

use super::space::Keyspace;

/// Present if [`Keyspace::descends_from_redis_8`] is set.
const ORIGIN_FIELD: &str = "pycluster-origin";
const REDIS_8: &str = "redis-8";

impl Keyspace {
    /// Returns the names and values of the fields.
    pub fn state_fields(&self) -> Vec<(&'static str, String)> {
        let mut fields = self.memcached_state_fields();
        fields.extend(self.descends_from_redis_8.then(|| (ORIGIN_FIELD, REDIS_8.to_owned())));
        fields
    }

    /// Applies a field that [`Self::state_fields`] or Redis has produced. Returns false if the field is not one
    /// of [`Self::state_fields`], or is malformed.
    pub fn apply_state_field(&mut self, name: &[u8], text: &[u8]) -> bool {
        if (name, text) == (ORIGIN_FIELD.as_bytes(), REDIS_8.as_bytes()) {
            self.descends_from_redis_8 = true;
            return true;
        }
        if name == b"redis-ver" {
            // Valkey and pycluster always record 7.2.4.
            let major =
                str::from_utf8(text).ok().and_then(|text| text.split('.').next()?.parse::<u32>().ok());
            self.descends_from_redis_8 |= major >= Some(8);
        }
        self.apply_memcached_state_field(name, text)
    }
}
