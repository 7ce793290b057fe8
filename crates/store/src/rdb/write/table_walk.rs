//! Incremental iteration over the records of a hash table.

use crate::rdb::Encoder;

/// The position of an iteration. The table must not change meanwhile, or a record could be visited twice.
#[derive(Debug)]
pub(super) struct TableWalk {
    started: bool,
    /// The cursor of the next batch, or `None` at the end.
    next: Option<u64>,
}

impl TableWalk {
    /// Creates an iteration that has not started.
    pub(super) fn new() -> Self {
        Self { started: false, next: Some(0) }
    }

    /// Returns true on the first call only, when the caller must write the header that precedes the records.
    pub(crate) fn take_first_step(&mut self) -> bool {
        !std::mem::replace(&mut self.started, true)
    }

    /// Calls `batch` until `out` holds `until` bytes. `batch` receives a cursor and returns the next one, or
    /// 0 at the end. Returns true when the iteration is complete.
    pub(super) fn step(
        &mut self,
        out: &mut Encoder,
        until: usize,
        mut batch: impl FnMut(u64, &mut Encoder) -> u64,
    ) -> bool {
        while let Some(cursor) = self.next {
            let next = batch(cursor, out);
            self.next = (next != 0).then_some(next);
            // Check the limit only after a batch, so that every step makes progress even if the header alone
            // reached the limit.
            if self.next.is_some() && out.bytes_pending() >= until {
                return false;
            }
        }
        true
    }
}
