//! Timestamp annotations (`aof-timestamp-enabled`): one line per second, so that a file can be truncated to a
//! point in time.

/// The current timestamp, if timestamps are enabled, and whether it has been written to the current file.
#[derive(Debug, Default)]
pub(super) struct Timestamps {
    unix_s: Option<i64>,
    is_written: bool,
}

impl Timestamps {
    /// Returns true if `unix_s` is later than the current timestamp. Timestamps never decrease: if the clock
    /// is set back, no new timestamp is written until the clock has caught up.
    #[inline]
    pub(crate) fn is_outdated(&self, unix_s: i64) -> bool {
        self.unix_s.is_none_or(|current_s| current_s < unix_s)
    }

    /// Sets the timestamp for subsequent commands.
    pub(super) fn set(&mut self, unix_s: i64) {
        *self = Self { unix_s: Some(unix_s), is_written: false };
    }

    /// Marks the timestamp as unwritten, because a new file has been started.
    pub(crate) fn begin_file(&mut self) {
        self.is_written = false;
    }

    /// Disables timestamps.
    pub(super) fn stop(&mut self) {
        *self = Self::default();
    }

    /// Returns the annotation to write before the next chunk, unless it has already been written.
    pub(crate) fn take_annotation(&mut self) -> Option<String> {
        if std::mem::replace(&mut self.is_written, true) { None } else { self.format_annotation() }
    }

    /// Returns the annotation for the current timestamp.
    pub(crate) fn format_annotation(&self) -> Option<String> {
        self.unix_s.map(|unix_s| format!("#TS:{unix_s}\r\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamp_is_written_lazily_and_once_per_file() {
        let mut timestamps = Timestamps::default();
        assert!(timestamps.is_outdated(0) && timestamps.take_annotation().is_none());
        timestamps.set(7);
        assert!(!timestamps.is_outdated(7) && !timestamps.is_outdated(6) && timestamps.is_outdated(8));
        timestamps.set(8);
        assert_eq!(timestamps.take_annotation().as_deref(), Some("#TS:8\r\n"));
        assert_eq!(timestamps.take_annotation(), None);
        timestamps.begin_file();
        assert_eq!(timestamps.take_annotation().as_deref(), Some("#TS:8\r\n"));
        timestamps.stop();
        assert_eq!(timestamps.take_annotation(), None);
    }
}
