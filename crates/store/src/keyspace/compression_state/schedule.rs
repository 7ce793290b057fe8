//! Decides when to train a dictionary, and when to compress the values that edits have built.

/// The first training follows this many written bytes, and the interval then doubles up to its maximum.
const INTERVAL_BYTES_MIN: u64 = 64 << 10;
/// A training takes about a millisecond, which is under 1 % of the time that this many bytes take to write.
const INTERVAL_BYTES_MAX: u64 = 1 << 30;
/// The additional growth of the interval after a training on incompressible values.
const FUTILE_INTERVAL_FACTOR: u64 = 8;
/// During a load or an import, an unsuitable dictionary may be used for at most this many bytes, or for a
/// quarter of the keyspace's size.
const BULK_INTERVAL_BYTES_MAX: u64 = 32 << 20;
/// After this time, `INTERVAL_BYTES_MIN` is enough for the next training.
const INTERVAL_US: u64 = 5_000_000;
/// A dictionary is replaced at this age if the data has changed, because it holds parts of deleted values.
const ROTATION_US: u64 = 3_600_000_000;
/// Values that edits have built are compressed once they take this fraction of the keyspace.
const EDITED_SHARE_DIVISOR: u64 = 16;
/// The passes for such values are one microsecond apart per this many stored bytes, which bounds their share of the CPU.
const STORED_BYTES_PER_US: u64 = 16;

/// Differs after any change to the data: the number of changes by commands, and the number of keys.
pub(in crate::keyspace) type DataVersion = (u64, u64);

/// The conditions for the next training. Times are on the monotonic clock.
pub(in crate::keyspace) struct Schedule {
    interval_bytes: u64,
    /// The time of the last call of `advance`.
    now_us: u64,
    trained_us: u64,
    caught_up_us: u64,
    /// The version of the data when the last training began.
    trained_version: DataVersion,
    /// When the training of the current dictionary began, and on which data. `None` for the empty dictionary.
    origin: Option<(u64, DataVersion)>,
    is_requested: bool,
    /// Whether the next candidate is adopted even if it is not better.
    pub is_rotation_due: bool,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            interval_bytes: INTERVAL_BYTES_MIN,
            now_us: 0,
            trained_us: 0,
            caught_up_us: 0,
            trained_version: (0, 0),
            origin: None,
            is_requested: false,
            is_rotation_due: false,
        }
    }
}

impl Schedule {
    /// Whether a training should begin, after `written_bytes` since the last one.
    #[inline]
    pub(in crate::keyspace) fn is_due(&self, written_bytes: u64) -> bool {
        self.is_requested || self.is_rotation_due || written_bytes >= self.interval_bytes
    }

    pub(in crate::keyspace) fn request_training(&mut self) {
        self.is_requested = true;
    }

    /// Whether edits have added enough uncompressed bytes to a keyspace of `stored_bytes` to justify a pass.
    pub(in crate::keyspace) fn is_pass_for_edits_due(
        &self,
        now_us: u64,
        grown_bytes: u64,
        stored_bytes: u64,
    ) -> bool {
        grown_bytes >= INTERVAL_BYTES_MIN.max(stored_bytes / EDITED_SHARE_DIVISOR)
            && now_us >= self.caught_up_us + stored_bytes / STORED_BYTES_PER_US
    }

    /// Records that a pass over all uncompressed values has been scheduled.
    pub(in crate::keyspace) fn record_catch_up(&mut self) {
        self.caught_up_us = self.now_us;
    }

    /// Applies the conditions that depend on time.
    pub(in crate::keyspace) fn advance(
        &mut self,
        now_us: u64,
        written_bytes: u64,
        version: impl FnOnce() -> DataVersion,
    ) {
        if self.now_us == 0 {
            // A dictionary from a load was trained before the first tick.
            self.origin = self.origin.map(|(_, version)| (now_us, version));
        }
        self.now_us = now_us;
        self.is_requested |= written_bytes >= INTERVAL_BYTES_MIN && now_us >= self.trained_us + INTERVAL_US;
        self.is_rotation_due |=
            self.origin.is_some_and(|(since_us, old)| now_us >= since_us + ROTATION_US && version() != old);
    }

    /// Shortens the interval while data arrives in bulk at a keyspace of `stored_bytes`. Values that the dictionary
    /// does not suit then take only a part of `free_bytes`, unless the node is full anyway.
    pub(in crate::keyspace) fn expect_bulk(&mut self, stored_bytes: u64, free_bytes: u64) {
        let share_bytes = (free_bytes / 4).clamp(stored_bytes / 32, stored_bytes / 4);
        let bytes_max = share_bytes.clamp(4 * INTERVAL_BYTES_MIN, BULK_INTERVAL_BYTES_MAX);
        self.interval_bytes = self.interval_bytes.min(bytes_max);
    }

    /// Records that a training begins. Returns whether it is a rotation.
    pub(in crate::keyspace) fn begin_training(&mut self, written_bytes: u64, version: DataVersion) -> bool {
        if written_bytes >= self.interval_bytes {
            self.interval_bytes = (2 * self.interval_bytes).min(INTERVAL_BYTES_MAX);
        }
        (self.trained_us, self.trained_version, self.is_requested) = (self.now_us, version, false);
        let is_rotation = std::mem::take(&mut self.is_rotation_due);
        if is_rotation {
            self.origin = Some((self.now_us, version));
        }
        is_rotation
    }

    /// Records that the last training found nothing to compress, which is unlikely to change soon.
    pub(in crate::keyspace) fn record_no_saving(&mut self) {
        self.interval_bytes = (FUTILE_INTERVAL_FACTOR * self.interval_bytes).min(INTERVAL_BYTES_MAX);
    }

    /// Records that the result of the last training was adopted.
    pub(in crate::keyspace) fn record_adoption(&mut self, is_empty: bool) {
        self.origin = (!is_empty).then_some((self.trained_us, self.trained_version));
    }
}
