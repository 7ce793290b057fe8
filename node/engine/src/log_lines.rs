//! What the engine has to say in the log of its process: kept until the process writes it there.
//!
//! Only the process knows the form of its log, and where it is by now. Threads of all engines add lines.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::text::escape_controls;

/// Lines kept where nobody writes a log; the oldest go first.
const LINES_MAX: usize = 1_000;
const LINE_CHARACTERS_MAX: usize = 4_096;

static LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());
/// Whether there are any, which is asked after each turn.
static ANY: AtomicBool = AtomicBool::new(false);

/// Add a line. `text` may come from a client, so it is truncated and cannot begin another line.
pub fn add(text: &str) {
    let line = escape_controls(text.chars().take(LINE_CHARACTERS_MAX).collect());
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.len() == LINES_MAX {
        lines.pop_front();
    }
    lines.push_back(line);
    ANY.store(true, Ordering::Release);
}

/// Whether [`take`] has something to give.
pub fn any() -> bool {
    ANY.load(Ordering::Acquire)
}

/// The lines since the last call.
pub fn take() -> Vec<String> {
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    ANY.store(false, Ordering::Release);
    lines.drain(..).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_cannot_forge_a_log_line_or_fill_the_log_buffer() {
        let mut node = crate::testing::Node::alone();
        for message in ["'first\\nforged\\27[2J'", "string.rep('x', 1000000)"] {
            node.run_words(&[b"EVAL", format!("redis.log(redis.LOG_WARNING, {message})").as_bytes(), b"0"]);
        }
        assert!(take().ends_with(&["first\\x0aforged\\x1b[2J".to_owned(), "x".repeat(LINE_CHARACTERS_MAX)]));
    }

    #[test]
    fn lines_are_given_once_and_the_latest_are_kept() {
        for number in 0..=LINES_MAX {
            add(&format!("line {number} of this test"));
        }
        assert!(any());
        let lines = take();
        assert!(lines.len() <= LINES_MAX);
        assert!(lines.contains(&format!("line {LINES_MAX} of this test")));
        assert!(!take().contains(&format!("line {LINES_MAX} of this test")));
    }
}
