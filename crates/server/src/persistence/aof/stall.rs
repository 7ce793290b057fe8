//! Measures how long writes have been waiting for the disk (`write_stall_ms`).

/// The start times of the two kinds of wait, in microseconds on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct WriteStall {
    queue_full_since_us: Option<u64>,
    /// The durable offset that replies are waiting to see advance, and since when.
    fsync_wait: Option<(u64, u64)>,
}

impl WriteStall {
    /// Records the current state. `awaited_offset` is the durable offset if replies wait for a later one.
    #[inline]
    pub(super) fn update(&mut self, is_queue_full: bool, awaited_offset: Option<u64>, now_us: u64) {
        self.queue_full_since_us = is_queue_full.then(|| self.queue_full_since_us.unwrap_or(now_us));
        self.fsync_wait = awaited_offset
            .map(|offset| self.fsync_wait.filter(|wait| wait.0 == offset).unwrap_or((offset, now_us)));
    }

    /// Returns how long replies have been waiting without progress.
    pub(super) fn reply_wait_us(&self, now_us: u64) -> u64 {
        self.fsync_wait.map_or(0, |(_, since_us)| now_us.saturating_sub(since_us))
    }

    /// Returns the duration of the longer wait, or 0 if no write waits.
    pub(super) fn duration_us(&self, now_us: u64) -> u64 {
        let starts = self.queue_full_since_us.into_iter().chain(self.fsync_wait.map(|wait| wait.1));
        starts.min().map_or(0, |since_us| now_us.saturating_sub(since_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_lasts_until_the_disk_makes_progress() {
        let mut stall = WriteStall::default();
        for (is_queue_full, awaited_offset, now_us, duration_us) in [
            (false, Some(7), 10, 0),
            (false, Some(7), 30, 20),
            (true, Some(7), 40, 30),
            (true, Some(8), 50, 10),
            (false, Some(9), 60, 0),
            (false, None, 70, 0),
        ] {
            stall.update(is_queue_full, awaited_offset, now_us);
            assert_eq!(stall.duration_us(now_us), duration_us, "at {now_us}");
        }
    }
}
