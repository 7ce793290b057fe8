//! The sessions of all clients, with their expiry and memory limit.

use std::collections::BTreeMap;
use std::ops::Bound;

use pycluster_resp::slot::SlotSet;

use super::session::{Record, SESSION_BYTES, TokenSession};
use super::slot_horizons::SlotHorizons;
use super::token::{SessionKey, Token};

/// How far a session may be dated after a horizon that is itself in the future, in milliseconds.
const LEAD_MS: i64 = 1_000;

/// The limits that the settings impose.
#[derive(Clone, Copy, Debug)]
pub struct OnceLimits {
    /// The lifetime of a session.
    pub ttl_ms: i64,
    pub bytes_max: usize,
}

impl OnceLimits {
    /// The limits for loading a snapshot, whose size was limited when it was written.
    pub const NONE: Self = Self { ttl_ms: i64::MAX, bytes_max: usize::MAX };

    /// Returns the limit for the records of one session, and therefore for one reply.
    pub fn session_bytes_max(self) -> usize {
        self.bytes_max / 4
    }
}

/// The state of a token in the table.
#[derive(Debug)]
pub enum TokenState<'a> {
    /// It has not been executed.
    New,
    Executed(&'a Record),
    /// It may have been executed, but its record was acknowledged or dropped.
    Dropped,
    /// Its session is too old to tell, or is dated too far in the future.
    SessionExpired,
}

/// The records of executed tokens.
#[derive(Debug, Default)]
pub struct OnceTable {
    pub(super) sessions: BTreeMap<SessionKey, TokenSession>,
    /// Sessions that were created at or before this Unix time in milliseconds may have been dropped.
    pub(super) horizon_ms: i64,
    pub slot_horizons: SlotHorizons,
    record_bytes: usize,
    /// The last session whose records were dropped to free memory.
    trim_position: SessionKey,
}

impl OnceTable {
    pub fn sessions_len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns an estimate of the memory in use.
    #[inline]
    pub fn used_bytes(&self) -> usize {
        self.sessions.len() * SESSION_BYTES + self.record_bytes
    }

    /// Returns whether the table and one of its sessions use less than half of their limits.
    #[inline]
    pub fn is_half_empty(&self, key: SessionKey, limits: OnceLimits) -> bool {
        let session_bytes = || self.sessions.get(&key).map_or(0, TokenSession::record_bytes);
        let half_bytes = limits.session_bytes_max() / 2;
        self.used_bytes() < limits.bytes_max / 2
            && (self.record_bytes < half_bytes || session_bytes() < half_bytes)
    }

    /// Returns the creation time that a new session should have. It differs from `now_ms` only if the clock
    /// has been set back, sessions from the future were dropped, or a slot has just arrived.
    pub fn session_time_ms(&self, now_ms: i64) -> i64 {
        now_ms.max(self.horizon_ms.max(self.slot_horizons.latest_ms()).saturating_add(1))
    }

    #[inline]
    pub fn state_of(&self, token: Token, now_ms: i64, limits: OnceLimits) -> TokenState<'_> {
        if let Some(session) = self.sessions.get(&token.session) {
            if let Some(record) = session.find(token.sequence) {
                return TokenState::Executed(record);
            }
            if token.sequence < session.floor() {
                return TokenState::Dropped;
            }
        }
        // A session that is in the table may still have been dropped, and then added again by another node.
        let created_ms = token.session.created_ms();
        // Sessions from the future raise the horizon when they are dropped, so their lead must be small.
        let newest_ms = now_ms.saturating_add(limits.ttl_ms / 5).max(self.horizon_ms.saturating_add(LEAD_MS));
        let is_current =
            created_ms > self.horizon_ms.max(now_ms.saturating_sub(limits.ttl_ms)) && created_ms <= newest_ms;
        if is_current { TokenState::New } else { TokenState::SessionExpired }
    }

    /// Raises a session's floor, and adds a record if there is one.
    #[inline]
    pub fn update(&mut self, key: SessionKey, floor: u64, record: Option<Record>, limits: OnceLimits) {
        let session = self.sessions.entry(key).or_default();
        self.record_bytes -= session.record_bytes();
        session.raise_floor(floor);
        if let Some(record) = record {
            session.insert(record, limits.session_bytes_max());
        }
        self.record_bytes += session.record_bytes();
        if self.used_bytes() > limits.bytes_max {
            self.trim(limits.bytes_max);
        }
    }

    /// Frees memory. Dropping records affects only their retries, whereas dropping a session also makes its
    /// client create a new one, so sessions may use up to half of the limit.
    #[cold]
    fn trim(&mut self, bytes_max: usize) {
        while self.used_bytes() > bytes_max {
            if self.sessions.len() * SESSION_BYTES > bytes_max / 2 {
                self.drop_oldest_session();
                continue;
            }
            // Visit the sessions in rounds, from the oldest to the newest.
            let mut rest = self.sessions.range_mut((Bound::Excluded(self.trim_position), Bound::Unbounded));
            let Some((key, session)) = rest.find(|(_, session)| session.record_bytes() > 0) else {
                self.trim_position = SessionKey::default();
                continue;
            };
            self.record_bytes -= session.record_bytes();
            session.drop_records();
            self.trim_position = *key;
        }
    }

    fn drop_oldest_session(&mut self) {
        if let Some((key, session)) = self.sessions.pop_first() {
            self.record_bytes -= session.record_bytes();
            self.horizon_ms = self.horizon_ms.max(key.created_ms());
        }
    }

    /// Drops up to `count_max` expired sessions. Returns true if there may be more.
    pub fn expire(&mut self, now_ms: i64, limits: OnceLimits, count_max: usize) -> bool {
        self.trim(limits.bytes_max);
        let expired_ms = now_ms.saturating_sub(limits.ttl_ms);
        self.horizon_ms = self.horizon_ms.max(self.slot_horizons.expire(expired_ms));
        for _ in 0..count_max {
            if self.sessions.first_key_value().is_none_or(|(key, _)| key.created_ms() > expired_ms) {
                return false;
            }
            self.drop_oldest_session();
        }
        true
    }

    /// Removes the records of `slots` as if their commands had never run. Returns whether there were any.
    pub(super) fn undo_slots(&mut self, slots: &SlotSet) -> bool {
        let mut has_changed = false;
        for session in self.sessions.values_mut() {
            self.record_bytes -= session.record_bytes();
            has_changed |= session.undo(|record| record.slot.is_some_and(|slot| slots.contains(slot)));
            self.record_bytes += session.record_bytes();
        }
        has_changed
    }
}
