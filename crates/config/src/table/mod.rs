//! The settings table: one row per setting, grouped into files by topic.

macro_rules! integer {
    ($name:literal, $($field:ident).+, $min:expr, $max:expr) => {
        row($name, Kind::Integer { get: |c| c.$($field).+, field: |c| &mut c.$($field).+, min: $min, max: $max })
    };
}
macro_rules! memory {
    ($name:literal, $($field:ident).+, $min:expr, $max:expr) => {
        row($name, Kind::Memory { get: |c| c.$($field).+, field: |c| &mut c.$($field).+, min: $min, max: $max })
    };
}
macro_rules! flag {
    ($name:literal, $($field:ident).+) => {
        row($name, Kind::Flag { get: |c| c.$($field).+, field: |c| &mut c.$($field).+ })
    };
}
macro_rules! secret {
    ($name:literal, $($field:ident).+) => {
        row($name, Kind::Secret { get: |c| &c.$($field).+, field: |c| &mut c.$($field).+ }).secret()
    };
}
macro_rules! text {
    ($name:literal, $($field:ident).+) => {
        row($name, Kind::Text { get: |c| &c.$($field).+, field: |c| &mut c.$($field).+ })
    };
}

mod append_only;
mod clients;
mod cluster;
mod memory;
mod observability;
mod packed;
mod persistence;
mod process;
mod replication;
mod scope;
mod tls;

pub use scope::{Scope, Tag};

use super::Config;
use super::kinds::{AllowedValues, Kind, Reason, parse_in_range};

/// The definition of a setting.
#[derive(Debug)]
pub struct Setting {
    pub name: &'static str,
    /// A legacy name, which older clients use.
    alias: Option<&'static str>,
    /// Can only be set at startup.
    pub(crate) immutable: bool,
    /// Immutable here although Valkey can change it at run time. CONFIG SET accepts only the current value.
    pub(crate) accepts_current_value: bool,
    /// CONFIG GET returns the setting only for its exact name, not for a pattern.
    pub hidden: bool,
    /// Accepted only at startup, and unknown to CONFIG.
    pub(crate) unlisted: bool,
    /// Clients may not change it.
    pub(crate) protected: bool,
    /// The value is a secret.
    pub sensitive: bool,
    /// Where in a cluster the setting has one value.
    pub scope: Scope,
    /// The properties that matter outside the engine.
    pub tags: &'static [Tag],
    /// The setting is inert in `Config`, but Python or a command reads its value.
    read_elsewhere: bool,
    /// The unit of a numeric value. Empty if it has none, or if `kind` implies it.
    unit: &'static str,
    kind: Kind,
}

impl Setting {
    /// Parses `value` and stores it in the configuration.
    ///
    /// # Errors
    /// The reason the value is invalid, worded as in Redis.
    pub fn set(&self, config: &mut Config, value: &[u8]) -> Result<(), Reason> {
        if let Kind::Secret { field, .. } = self.kind {
            value.clone_into(field(config));
            return Ok(());
        }
        // Redis parses numbers over their full length, and truncates everything else at the first NUL.
        let is_numeric =
            matches!(self.kind, Kind::Integer { .. } | Kind::Inert { allowed: AllowedValues::Range(..), .. });
        let value =
            if is_numeric { value } else { value.split(|byte| *byte == 0).next().unwrap_or_default() };
        let text = String::from_utf8_lossy(value);
        if text.as_bytes() != value && self.has_effect() {
            // If Redis rejects the value too, its error takes precedence.
            self.kind.set(self.name, &mut config.clone(), &text)?;
            return Err("argument is not valid UTF-8".into());
        }
        self.kind.set(self.name, config, &text)
    }

    /// Returns the current value as CONFIG GET reports it.
    pub fn get_bytes(&self, config: &Config) -> Vec<u8> {
        match self.kind {
            Kind::Secret { get, .. } => get(config).to_vec(),
            _ => self.get(config).into_bytes(),
        }
    }

    /// Returns the current value as a string, with invalid UTF-8 replaced.
    pub fn get(&self, config: &Config) -> String {
        self.kind.get(self.name, config)
    }

    /// Returns whether the setting accepts its current value (see `accepts_current_value`) and `value` is
    /// equivalent to the current value.
    pub(crate) fn is_noop_change(&self, config: &Config, value: &[u8]) -> bool {
        let mut changed = config.clone();
        self.accepts_current_value
            && self.set(&mut changed, value).is_ok()
            && self.get(&changed) == self.get(config)
    }

    /// Returns whether a non-default value is either honoured or rejected, as opposed to silently ignored.
    pub fn has_effect(&self) -> bool {
        self.read_elsewhere
            || !matches!(self.kind, Kind::Inert { allowed, .. } if !matches!(allowed, AllowedValues::DefaultOnly(_)))
    }

    /// Returns the unit of a numeric value, such as `ms`.
    pub const fn unit(&self) -> &'static str {
        match self.kind {
            Kind::Memory { .. } => "bytes",
            _ => self.unit,
        }
    }

    /// Returns a human-readable description of the valid values, or an empty string for a custom format.
    pub fn describe_values(&self) -> String {
        self.kind.describe_values()
    }

    /// Returns whether the setting can be changed at run time.
    pub const fn is_mutable(&self) -> bool {
        !self.immutable && !self.protected && !self.unlisted
    }

    /// Returns whether the setting is meant to end with the process: a debugging setting, or the credentials for
    /// an import with REPLICAOF, which a failover ends too.
    pub fn is_process_state(&self) -> bool {
        self.hidden || matches!(self.name, "primaryauth" | "primaryuser")
    }

    /// Returns the setting's name and its alias, if any.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.alias)
    }

    const fn startup_only(self) -> Self {
        Self { immutable: true, ..self }
    }

    const fn accepts_current_value(self) -> Self {
        Self { accepts_current_value: true, ..self.startup_only() }
    }

    const fn hidden(self) -> Self {
        Self { hidden: true, ..self }
    }

    const fn unlisted(self) -> Self {
        Self { unlisted: true, ..self }
    }

    const fn protected(self) -> Self {
        Self { protected: true, ..self }
    }

    const fn secret(self) -> Self {
        Self { sensitive: true, ..self }
    }

    const fn scope(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    const fn tags(self, tags: &'static [Tag]) -> Self {
        Self { tags, ..self }
    }

    const fn read_elsewhere(self) -> Self {
        Self { read_elsewhere: true, ..self }
    }

    const fn with_unit(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }

    const fn alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }
}

/// Returns all settings.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    let tables = [
        append_only::TABLE,
        clients::TABLE,
        cluster::TABLE,
        memory::TABLE,
        observability::TABLE,
        packed::TABLE,
        persistence::TABLE,
        process::TABLE,
        replication::TABLE,
        tls::TABLE,
    ];
    tables.into_iter().flatten()
}

const fn row(name: &'static str, kind: Kind) -> Setting {
    Setting {
        name,
        alias: None,
        immutable: false,
        accepts_current_value: false,
        hidden: false,
        unlisted: false,
        protected: false,
        sensitive: false,
        scope: Scope::Cluster,
        tags: &[],
        read_elsewhere: false,
        unit: "",
        kind,
    }
}

const fn noop_setting(name: &'static str, default: &'static str, allowed: AllowedValues) -> Setting {
    row(name, Kind::Inert { default, allowed })
}

/// The maximum values of Redis's 32-bit and 64-bit integer settings.
const INT_MAX: i64 = i32::MAX as i64;
const LONG_MAX: i64 = i64::MAX;
const SIZE_MAX: u64 = i64::MAX as u64;
