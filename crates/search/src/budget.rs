//! The time limit of a query.

use std::time::{Duration, Instant};

use crate::{Error, Result};

/// The clock is read once per this many units of work.
const UNITS_PER_CHECK: usize = 1_024;

/// Stops a query at its deadline. Every loop whose length depends on the data or on the request charges it.
#[derive(Debug)]
pub struct Budget {
    deadline: Option<Instant>,
    unchecked_units: usize,
}

impl Budget {
    pub fn new(limit: Duration) -> Self {
        Self { deadline: Instant::now().checked_add(limit), unchecked_units: 0 }
    }

    pub fn unlimited() -> Self {
        Self { deadline: None, unchecked_units: 0 }
    }

    /// Records `units` of work, each in the order of 100 ns.
    ///
    /// # Errors
    /// [`Error::Timeout`] once the deadline has passed.
    #[inline]
    pub fn charge(&mut self, units: usize) -> Result<()> {
        self.unchecked_units = self.unchecked_units.saturating_add(units);
        if self.unchecked_units < UNITS_PER_CHECK {
            return Ok(());
        }
        self.check()
    }

    /// Reads the clock. It follows work whose cost cannot be estimated.
    ///
    /// # Errors
    /// [`Error::Timeout`] once the deadline has passed.
    pub fn check(&mut self) -> Result<()> {
        if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            return Err(Error::Timeout);
        }
        self.unchecked_units = 0;
        Ok(())
    }
}
