//! Active expiry of hash fields: removes expired fields that no command accesses.

use super::effects::Effect;
use super::space::Keyspace;
use crate::collections::{Object, ObjectMut};

/// Fields examined between two checks of the time budget.
const BATCH_FIELDS: usize = 64;

/// Delay before a hash in a hidden slot is checked again, since the slot may be visible by then.
const HIDDEN_RETRY_MS: i64 = 1_000;

/// The result of expiring the fields of one hash.
pub(super) enum FieldExpiryOutcome {
    /// The key is not a hash, or has no fields with a TTL.
    NoVolatileFields,
    /// Fields with a TTL remain, but none is due for removal.
    NoneDue,
    /// The time budget ran out before all fields were examined.
    Unfinished,
}

impl Keyspace {
    /// Removes expired hash fields, and hashes that become empty, until no expired fields are left or
    /// `should_continue` returns false. `should_continue` is called after each batch. Returns true if it
    /// stopped early.
    pub fn expire_fields_step(&mut self, now_ms: i64, mut should_continue: impl FnMut() -> bool) -> bool {
        if self.earliest_expiry_ms > now_ms {
            return false;
        }
        let mut db = 0;
        loop {
            while let Some(key) = self.databases[db].field_deadlines.pop_due(now_ms) {
                let hashed = self.hasher().hash_key(&key);
                let outcome = self.expire_fields(db, &key, now_ms, &mut should_continue);
                let is_hidden = self.databases[db].is_hidden(hashed.slot);
                self.database_mut(db)
                    .schedule_field_expiry(&hashed, is_hidden.then_some(now_ms + HIDDEN_RETRY_MS));
                if matches!(outcome, FieldExpiryOutcome::Unfinished) || !should_continue() {
                    return true;
                }
            }
            db = self.databases.next_allocated_number(db);
            if db == 0 {
                break;
            }
        }
        self.update_earliest_expiry();
        false
    }

    pub(super) fn expire_fields(
        &mut self,
        db: usize,
        key: &[u8],
        now_ms: i64,
        should_continue: &mut impl FnMut() -> bool,
    ) -> FieldExpiryOutcome {
        let hashed = self.hasher().hash_key(key);
        if self.databases[db].is_hidden(hashed.slot) {
            // The fields of a hidden key are expired by the node that is migrating it here, or that now owns
            // it.
            return FieldExpiryOutcome::NoneDue;
        }
        let (mut expired, mut outcome) = (Vec::new(), FieldExpiryOutcome::NoneDue);
        let Some(ObjectMut { object: Object::Hash(hash), slabs, .. }) = self.object_mut(db, &hashed) else {
            return FieldExpiryOutcome::NoVolatileFields;
        };
        loop {
            let step = hash.expire_step(slabs, now_ms, BATCH_FIELDS);
            expired.extend(step.expired);
            if step.finished {
                break;
            }
            if !should_continue() {
                outcome = FieldExpiryOutcome::Unfinished;
                break;
            }
        }
        let emptied = hash.is_empty();
        if hash.volatile_len() == 0 {
            outcome = FieldExpiryOutcome::NoVolatileFields;
        }
        if emptied {
            self.database_mut(db).remove(&hashed);
        }
        if !expired.is_empty() {
            self.stats.expired_fields += expired.len() as u64;
            self.reindex(db, key);
            self.effects.record_removal(|| Effect::FieldsExpired {
                db,
                key: key.into(),
                fields: expired,
                emptied,
            });
        }
        outcome
    }
}
