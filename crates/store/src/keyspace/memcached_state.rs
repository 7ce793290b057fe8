//! Keyspace-wide memcached state that must survive restarts and failovers: delayed flushes and invalidated
//! CAS tokens.
//!
//! It is stored in auxiliary fields before the keys of a snapshot, and replicated as the argument of an ECHO.
//! Other servers skip the fields and treat the ECHO as a no-op.

use super::space::Keyspace;

/// Field for a delayed flush. Its value is the database number and the Unix time in milliseconds; a time of 0
/// cancels the flush.
const FLUSH_FIELD: &str = "pycluster-flush";
/// Field for the highest invalidated server-assigned CAS token.
const INVALID_CAS_FIELD: &str = "pycluster-void";

/// Encodes a delayed flush for the replication stream.
pub fn encode_flush_record(db: usize, at_ms: Option<i64>) -> Vec<u8> {
    format!("{FLUSH_FIELD} {db} {}", at_ms.unwrap_or_default()).into_bytes()
}

impl Keyspace {
    /// Returns the keyspace-wide memcached state as field names and values.
    pub(super) fn memcached_state_fields(&self) -> Vec<(&'static str, String)> {
        let flushes =
            self.scheduled_flushes.0.iter().map(|(db, at_ms)| (FLUSH_FIELD, format!("{db} {at_ms}")));
        let invalid_up_to = self.cas_generator.highest_invalid_token();
        flushes.chain((invalid_up_to > 0).then(|| (INVALID_CAS_FIELD, invalid_up_to.to_string()))).collect()
    }

    /// Applies a field produced by [`Self::memcached_state_fields`]. Returns false if the field is unknown or
    /// malformed.
    pub(super) fn apply_memcached_state_field(&mut self, name: &[u8], text: &[u8]) -> bool {
        let is_flush = name == FLUSH_FIELD.as_bytes();
        if !is_flush && name != INVALID_CAS_FIELD.as_bytes() {
            return false;
        }
        match parse_numbers(text).as_deref() {
            Some([db, at_ms]) if is_flush => {
                let db = usize::try_from(*db).ok().filter(|db| *db < self.database_count());
                let at_ms = i64::try_from(*at_ms).ok().filter(|at_ms| *at_ms > 0);
                db.is_some_and(|db| {
                    self.scheduled_flushes.schedule(db, at_ms);
                    true
                })
            }
            Some([number]) if !is_flush => {
                self.cas_generator.invalidate_up_to(*number);
                true
            }
            _ => false,
        }
    }
}

/// Parses space-separated integers.
fn parse_numbers(text: &[u8]) -> Option<Vec<u64>> {
    std::str::from_utf8(text).ok()?.split(' ').map(|word| word.parse().ok()).collect()
}
