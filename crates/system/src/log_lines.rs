//! Buffers the engine's log messages until the node process writes them to its log.
//!
//! Only the process knows the log's format and current destination. The buffer is shared by the threads of
//! all engines.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::text::escape_controls;

/// Maximum number of buffered lines, in case they are never collected. The oldest are dropped first.
const LINES_MAX: usize = 1_000;
pub const LINE_CHARACTERS_MAX: usize = 4_096;

static LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
/// True if there are buffered lines. Checked after each event-loop iteration.
static HAS_PENDING: AtomicBool = AtomicBool::new(false);

/// Adds a line. `text` may come from a client, so it is truncated and its control characters are escaped.
pub fn add(text: &str) {
    let line = escape_controls(text.chars().take(LINE_CHARACTERS_MAX).collect());
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.len() == LINES_MAX {
        lines.pop_front();
    }
    lines.push_back(line);
    HAS_PENDING.store(true, Ordering::Release);
}

/// Returns true if there are lines for [`take`] to return.
pub fn has_pending() -> bool {
    HAS_PENDING.load(Ordering::Acquire)
}

/// Removes and returns all buffered lines.
pub fn take() -> Vec<String> {
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    HAS_PENDING.store(false, Ordering::Release);
    lines.drain(..).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_buffer_drains_each_line_once_and_keeps_the_newest() {
        for number in 0..=LINES_MAX {
            add(&format!("line {number} of this test"));
        }
        assert!(has_pending());
        let lines = take();
        assert!(lines.len() <= LINES_MAX);
        assert!(lines.contains(&format!("line {LINES_MAX} of this test")));
        assert!(!take().contains(&format!("line {LINES_MAX} of this test")));
    }
}
