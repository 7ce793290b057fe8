//! The delayed flushes that memcached clients have requested.

/// Delayed flushes, as pairs of database number and Unix time in milliseconds.
#[derive(Clone, Debug, Default)]
pub struct ScheduledFlushes(pub(super) Vec<(usize, i64)>);

impl ScheduledFlushes {
    /// Schedules a flush of `db` at `at_ms`, replacing any earlier schedule; `None` cancels it. Returns
    /// whether a flush was already scheduled.
    pub fn schedule(&mut self, db: usize, at_ms: Option<i64>) -> bool {
        let before = self.0.len();
        self.0.retain(|(other, _)| *other != db);
        let was_scheduled = self.0.len() < before;
        self.0.extend(at_ms.map(|at_ms| (db, at_ms)));
        was_scheduled
    }

    /// Returns a database whose flush is due.
    #[inline]
    pub fn next_due_database(&self, now_ms: i64) -> Option<usize> {
        self.0.iter().find(|(_, at_ms)| *at_ms <= now_ms).map(|(db, _)| *db)
    }
}
