//! `client-output-buffer-limit`: the output buffer limits of each client class.

use std::borrow::Cow;

use super::memory_size::parse_memory;

/// The limits of one client class; 0 means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimit {
    pub hard_bytes: u64,
    pub soft_bytes: u64,
    /// How long the soft limit may be exceeded.
    pub soft_seconds: u64,
}

/// The limits of all client classes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimits {
    pub normal: OutputLimit,
    pub replica: OutputLimit,
    pub pubsub: OutputLimit,
}

impl Default for OutputLimits {
    fn default() -> Self {
        let limit = |hard_mb: u64, soft_mb: u64, soft_seconds| OutputLimit {
            hard_bytes: hard_mb << 20,
            soft_bytes: soft_mb << 20,
            soft_seconds,
        };
        Self { normal: limit(0, 0, 0), replica: limit(256, 64, 60), pubsub: limit(32, 8, 60) }
    }
}

impl OutputLimits {
    /// Returns these limits updated from `text`, which holds any number of `class hard soft seconds` groups.
    ///
    /// # Errors
    /// The reason the value is invalid, worded as in Redis.
    pub fn updated_from(mut self, text: &str) -> Result<Self, Cow<'static, str>> {
        let fields: Vec<&str> = text.split(' ').filter(|field| !field.is_empty()).collect();
        if !fields.len().is_multiple_of(4) {
            return Err("Wrong number of arguments in buffer limit configuration.".into());
        }
        for class in fields.as_chunks::<4>().0 {
            let limit = match class[0].to_ascii_lowercase().as_str() {
                "normal" => &mut self.normal,
                "slave" | "replica" => &mut self.replica,
                "pubsub" => &mut self.pubsub,
                _ => return Err("Invalid client class specified in buffer limit configuration.".into()),
            };
            let read = || {
                Some(OutputLimit {
                    hard_bytes: parse_memory(class[1])?,
                    soft_bytes: parse_memory(class[2])?,
                    soft_seconds: class[3].parse().ok()?,
                })
            };
            *limit =
                read().ok_or("Error in hard, soft or soft_seconds setting in buffer limit configuration.")?;
        }
        Ok(self)
    }

    /// Formats all limits as CONFIG GET does.
    pub(crate) fn to_config_string(self) -> String {
        let classes = [("normal", self.normal), ("slave", self.replica), ("pubsub", self.pubsub)];
        let parts = classes.map(|(name, limit)| {
            format!("{name} {} {} {}", limit.hard_bytes, limit.soft_bytes, limit.soft_seconds)
        });
        parts.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changing_one_client_class_keeps_the_other_output_limits() {
        let limits = OutputLimits::default().updated_from("Replica 1mb 2kb 3").unwrap();
        assert_eq!(limits.to_config_string(), "normal 0 0 0 slave 1048576 2048 3 pubsub 33554432 8388608 60");
        assert_eq!(limits.updated_from(""), Ok(limits));
        for wrong in ["normal 1 2", "master 1 2 3", "normal a 2 3", "normal 1 2 -3"] {
            assert!(limits.updated_from(wrong).is_err(), "{wrong}");
        }
    }
}
