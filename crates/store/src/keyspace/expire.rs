//! Active expiry: removes expired keys that no command accesses.

use super::database::Database;
use super::deadlines::NEVER_MS;
use super::space::Keyspace;

/// Keys removed between two checks of the time budget.
const BATCH_KEYS: usize = 32;

impl Keyspace {
    /// Returns a lower bound (Unix milliseconds) on the next expiry of any key or hash field, or `None` if
    /// nothing is scheduled to expire.
    #[inline]
    pub fn earliest_expiry_ms(&self) -> Option<i64> {
        (self.earliest_expiry_ms != NEVER_MS).then_some(self.earliest_expiry_ms)
    }

    /// Removes expired keys until none are left or `should_continue` returns false. `should_continue` is
    /// called after each batch. Returns true if it stopped early.
    ///
    /// Slots are processed round-robin: each step resumes after the slot in which the previous step stopped.
    pub fn expire_step(&mut self, now_ms: i64, mut should_continue: impl FnMut() -> bool) -> bool {
        if self.earliest_expiry_ms > now_ms {
            return false;
        }
        let mut expired_keys: Vec<Box<[u8]>> = Vec::with_capacity(BATCH_KEYS);
        let (mut db, mut from) = self.expiry_position;
        // The starting database is visited twice: once from the resume position, and once more for the slots
        // before it.
        let mut databases_left = self.databases.allocated_numbers().count() + 1;
        while databases_left > 0 {
            let Some(slot) = self.databases[db].next_due_slot(from, now_ms) else {
                (db, from) = (self.databases.next_allocated_number(db), 0);
                databases_left -= 1;
                continue;
            };
            self.databases[db]
                .visit_expired(slot, now_ms, BATCH_KEYS, |entry| expired_keys.push(entry.key().into()));
            for key in expired_keys.drain(..) {
                let key = self.hasher().hash_key_in_slot(&key, slot);
                self.expire(db, &key, now_ms);
            }
            from = slot.index();
            if !should_continue() {
                self.expiry_position = (db, from + 1);
                return true;
            }
        }
        self.update_earliest_expiry();
        self.expiry_position = (db, from);
        false
    }

    /// Recomputes the lower bound on the next expiry time.
    pub(super) fn update_earliest_expiry(&mut self) {
        let earliest = self.databases.iter().map(Database::earliest_expiry_ms).min();
        self.earliest_expiry_ms = earliest.unwrap_or(NEVER_MS);
    }
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;
    use pycluster_resp::slot::SlotSet;

    use super::*;
    use crate::keyspace::{Keys, NewExpiry, NewValue};

    const NOW_MS: i64 = 1_000_000;

    fn set(keyspace: &mut Keyspace, db: usize, name: &str, expiry_ms: i64) {
        let key = keyspace.hash_key(name.as_bytes());
        keyspace.database_mut(db).set(&key, NewValue::Int(1), NewExpiry::At(expiry_ms));
    }

    /// Removes all expired keys and returns the number of remaining keys.
    fn expire_and_count(keyspace: &mut Keyspace, now_ms: i64) -> u64 {
        assert!(!keyspace.expire_step(now_ms, || true));
        keyspace.total_len()
    }

    #[test]
    fn keys_in_a_large_table_expire_on_time() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let mut rng = Rng::from_seed(3);
        let mut deadlines = Vec::new();
        // A common hash tag puts all keys in one table, which is large enough for two levels of segment
        // splits.
        for index in 0..20_000 {
            let expiry_ms = NOW_MS + rng.next_below(1_000) as i64;
            set(&mut keyspace, 0, &format!("{{tag}}:{index}"), expiry_ms);
            deadlines.push(expiry_ms);
        }
        let key = keyspace.hash_key(b"{tag}:0");
        keyspace.database_mut(0).set_expiry(&key, None);
        deadlines[0] = i64::MAX;
        for now_ms in (NOW_MS..NOW_MS + 1_010).step_by(7) {
            deadlines.retain(|expiry_ms| *expiry_ms > now_ms);
            assert_eq!(expire_and_count(&mut keyspace, now_ms), deadlines.len() as u64);
        }
        assert_eq!((keyspace.total_len(), keyspace.earliest_expiry_ms()), (1, None));
    }

    #[test]
    fn interrupted_expiry_cycle_resumes_where_it_stopped() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
        for index in 0..500 {
            set(&mut keyspace, index % 2, &format!("{{tag{}}}:{index}", index % 5), NOW_MS);
        }
        let steps = (1..).find(|_| !keyspace.expire_step(NOW_MS, || false)).unwrap();
        assert_eq!(keyspace.total_len(), 0);
        assert!((500 / BATCH_KEYS..50).contains(&steps), "{steps} steps");
    }

    #[test]
    fn keys_still_expire_after_rename_move_copy_and_swapdb() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 4);
        for (db, name) in [(0, "renamed"), (0, "moved"), (0, "copied"), (1, "swapped"), (0, "loaded")] {
            set(&mut keyspace, db, name, NOW_MS);
        }
        let [renamed, moved, copied, loaded] =
            ["renamed", "moved", "copied", "loaded"].map(|name| keyspace.hash_key(name.as_bytes()));
        let other = keyspace.hash_key(b"other");
        keyspace.database_mut(0).rename(&renamed, &other);
        keyspace.move_key(0, 2, &moved);
        keyspace.copy_key(0, &copied, 3, &copied);
        keyspace.swap(1, 3);
        // Overwrite the value but keep the TTL, as SET KEEPTTL does.
        let mut keys = Keys::new(&mut keyspace, 0, NOW_MS - 1, true);
        keys.set(&loaded, NewValue::Bytes(b"a value that needs another block"), NewExpiry::Keep);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS - 1), 6);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS), 0);
    }

    #[test]
    fn hidden_keys_do_not_expire_until_they_are_visible() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let hidden: SlotSet = [keyspace.hash_key(b"hidden").slot].into_iter().collect();
        set(&mut keyspace, 0, "hidden", NOW_MS);
        keyspace.hide_slots(Some(&hidden));
        set(&mut keyspace, 0, "{hidden}2", NOW_MS);
        expire_and_count(&mut keyspace, NOW_MS);
        assert_eq!((keyspace.database(0).hidden_len(), keyspace.earliest_expiry_ms()), (2, None));
        keyspace.hide_slots(None);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS), 0);
    }

    #[test]
    fn expiry_follows_backward_and_forward_clock_jumps() {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        const DAY_MS: i64 = 86_400_000;
        set(&mut keyspace, 0, "soon", NOW_MS + 1);
        set(&mut keyspace, 0, "tomorrow", NOW_MS + DAY_MS + 1);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS - DAY_MS), 2);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS + DAY_MS), 1);
        set(&mut keyspace, 0, "soon", NOW_MS + 1);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS), 2);
        assert_eq!(expire_and_count(&mut keyspace, NOW_MS + 1), 1);
    }
}
