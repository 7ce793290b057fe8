//! The timer queue for sleeping clients.

use std::collections::BTreeSet;

use super::ClientKey;

/// The clients in DEBUG SLEEP, ordered by wake-up time.
#[derive(Debug, Default)]
pub struct SleepingClients {
    /// Pairs of wake-up time (monotonic clock, in microseconds) and client key.
    due: BTreeSet<(u64, u64)>,
}

impl SleepingClients {
    /// Schedules a client to wake at `until_us`, on the monotonic clock in microseconds.
    pub fn add(&mut self, key: ClientKey, until_us: u64) {
        self.due.insert((until_us, key.to_u64()));
    }

    /// Returns the earliest wake-up time, on the monotonic clock in microseconds.
    #[inline]
    pub fn next_due_us(&self) -> Option<u64> {
        self.due.first().map(|(until_us, _)| *until_us)
    }

    /// Removes and returns the next client that is due. That client may have disconnected.
    #[inline]
    pub fn pop_due(&mut self, now_us: u64) -> Option<ClientKey> {
        let (until_us, key) = *self.due.first()?;
        if until_us > now_us {
            return None;
        }
        self.due.pop_first();
        Some(ClientKey::from_u64(key))
    }
}
