//! Active expiry on a writable replica. The primary expires replicated keys, so the replica expires only the
//! keys whose TTL its own clients have set.

use std::ops::Bound;

use super::expire_fields::FieldExpiryOutcome;
use super::space::Keyspace;

impl Keyspace {
    /// Continues the scan over keys whose TTL was set by this replica's clients and removes the expired ones,
    /// until the scan ends or `should_continue` returns false. Returns true if it stopped early.
    ///
    /// As in Redis, these keys are tracked by name. If the primary overwrites such a key, the new value also
    /// expires by this node's clock.
    pub fn expire_local_step(&mut self, now_ms: i64, mut should_continue: impl FnMut() -> bool) -> bool {
        loop {
            let (db, last) = &mut self.local_expiry_position;
            let after = last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let mut remaining =
                self.databases[*db].local_expiries.range::<[u8], _>((after, Bound::Unbounded));
            let Some(key) = remaining.next().cloned() else {
                let next = self.databases.next_allocated_number(*db);
                self.local_expiry_position = (next, None);
                if next == 0 {
                    return false;
                }
                continue;
            };
            let db = *db;
            if !self.expire_local_key(db, &key, now_ms, &mut should_continue) {
                self.databases[db].local_expiries.remove(&key);
            }
            self.local_expiry_position = (db, Some(key));
            if !should_continue() {
                return true;
            }
        }
    }

    /// Stops tracking local TTLs, because a promotion has made their keys part of the replicated data.
    pub fn forget_local_expiries(&mut self) {
        let numbers: Vec<usize> = self.database_numbers().collect();
        numbers.into_iter().for_each(|db| self.databases[db].local_expiries.clear());
    }

    /// Removes the key or its fields if they have expired. Returns whether the key or any field still has a
    /// TTL.
    fn expire_local_key(
        &mut self,
        db: usize,
        key: &[u8],
        now_ms: i64,
        should_continue: &mut impl FnMut() -> bool,
    ) -> bool {
        let hashed = self.hasher().hash_key(key);
        let deadline_ms = self.database(db).find(&hashed).and_then(|entry| entry.expiry_ms());
        if deadline_ms.is_some_and(|deadline_ms| deadline_ms <= now_ms) {
            self.expire(db, &hashed, now_ms);
            return false;
        }
        let fields = self.expire_fields(db, key, now_ms, should_continue);
        deadline_ms.is_some() || !matches!(fields, FieldExpiryOutcome::NoVolatileFields)
    }
}
