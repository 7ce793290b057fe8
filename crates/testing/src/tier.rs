//! Scales seeded tests to the test tier.

/// Returns whether `scripts/test --all` is running.
pub fn runs_all() -> bool {
    std::env::var("PYCLUSTER_TEST_ALL").as_deref() == Ok("1")
}

/// Returns how many cases a seeded test runs: `full` under `scripts/test --all`, and otherwise a fifth.
pub fn case_count(full: u32) -> u32 {
    if runs_all() { full } else { full.div_ceil(5) }
}

/// Returns the step size for a test that visits every offset of a file under `scripts/test --all`.
pub fn offset_step() -> usize {
    if runs_all() { 1 } else { 5 }
}
