//! The time and memory limits of one request.

use std::time::Duration;

use super::Value;
use crate::{Budget, Error, Result};

/// The memory that the rows and groups of a request may take, on a shard and again in the merge.
pub(super) const RESULT_BYTES_MAX: usize = 256 << 20;

/// Copying or comparing this many bytes costs one unit of the [`Budget`].
const BYTES_PER_UNIT: usize = 128;

pub(crate) struct Meter<'a> {
    pub budget: &'a mut Budget,
    used_bytes: usize,
    /// For `FT.PROFILE`: the time to find and score the matches, and their number.
    pub index_time: Duration,
    pub match_count: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(budget: &'a mut Budget) -> Self {
        Self { budget, used_bytes: 0, index_time: Duration::ZERO, match_count: 0 }
    }

    /// Accounts for `bytes` of memory, and for the time that it takes to fill them.
    pub(crate) fn allocate(&mut self, bytes: usize) -> Result<()> {
        self.check_capacity(bytes)?;
        self.used_bytes += bytes;
        self.budget.charge(1 + bytes / BYTES_PER_UNIT)
    }

    /// Fails if another `bytes` would exceed the limit.
    pub(crate) fn check_capacity(&self, bytes: usize) -> Result<()> {
        if self.used_bytes.saturating_add(bytes) > RESULT_BYTES_MAX {
            return Err(Error::invalid(format!(
                "The result needs more than {} MiB: narrow the query, load fewer fields or add a LIMIT",
                RESULT_BYTES_MAX >> 20
            )));
        }
        Ok(())
    }

    /// Accounts for the time that it takes to read a value.
    pub(crate) fn charge_value(&mut self, value: &Value) -> Result<()> {
        self.budget.charge(1 + value.memory_bytes() / BYTES_PER_UNIT)
    }

    pub(crate) fn release(&mut self, bytes: usize) {
        self.used_bytes = self.used_bytes.saturating_sub(bytes);
    }
}

/// Bounds the time to parse a request, in which each property name is compared with the earlier ones.
#[derive(Default)]
pub(crate) struct NameCount {
    names: usize,
    bytes: usize,
}

impl NameCount {
    pub(crate) fn add(&mut self, name: &[u8]) -> Result<()> {
        const NAMES_MAX: usize = 16_384;
        const BYTES_MAX: usize = 4 << 20;
        self.names += 1;
        self.bytes += name.len();
        if self.names > NAMES_MAX || self.bytes > BYTES_MAX {
            return Err(Error::invalid(format!(
                "A request may refer to properties at most {NAMES_MAX} times, with {} MiB of names in total",
                BYTES_MAX >> 20
            )));
        }
        Ok(())
    }
}
