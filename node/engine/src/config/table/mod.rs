//! The table of settings: one row each, in files by what they are about.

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
mod observation;
mod packed;
mod persistence;
mod process;
mod replication;
mod tls;

use super::Config;
use super::kinds::{Allowed, Kind, Reason, parse_in};

/// Settings about one node's identity, host, files or role in failover. They are never replicated.
const NODE_LOCAL: &[&str] = &[
    "ack-replicas",
    "appendonly",
    "availability-zone",
    "consistency",
    "huge-pages",
    "import-mode",
    "protected-mode",
    "save",
];
const NODE_LOCAL_PREFIXES: &[&str] = &["cluster-", "replica-", "shutdown-", "tls-"];

/// A setting's row.
#[derive(Debug)]
pub struct Setting {
    pub name: &'static str,
    /// Another name for it, which older clients use.
    alias: Option<&'static str>,
    /// Only given at the start.
    pub immutable: bool,
    /// Left as it is, though Valkey can change it while it serves: the value that it has is taken, no other.
    pub kept: bool,
    /// Shown only when asked for by name.
    pub hidden: bool,
    /// Only for the start, and nothing that CONFIG knows.
    pub unlisted: bool,
    /// Not to be changed by clients.
    pub protected: bool,
    /// The value is a secret.
    pub sensitive: bool,
    /// Its kind does nothing with it, but somebody reads its value: Python, or a command.
    followed: bool,
    /// What a number counts; empty if it is no amount of anything, or if its kind says it.
    unit: &'static str,
    kind: Kind,
}

impl Setting {
    /// Read `value` into the configuration.
    ///
    /// # Errors
    /// The reason, in Redis's words.
    pub fn set(&self, config: &mut Config, value: &[u8]) -> Result<(), Reason> {
        if let Kind::Secret { field, .. } = self.kind {
            value.clone_into(field(config));
            return Ok(());
        }
        let value = &*String::from_utf8_lossy(value);
        // Redis reads numbers to their last byte, and everything else up to the first NUL.
        let whole =
            matches!(self.kind, Kind::Integer { .. } | Kind::Inert { allowed: Allowed::Range(..), .. });
        let value = if whole { value } else { value.split('\0').next().unwrap_or_default() };
        self.kind.set(self.name, config, value)
    }

    /// The present value, as CONFIG GET shows it.
    pub fn get_bytes(&self, config: &Config) -> Vec<u8> {
        match self.kind {
            Kind::Secret { get, .. } => get(config).to_vec(),
            _ => self.get(config).into_bytes(),
        }
    }

    /// The same as text; what is none is replaced.
    pub fn get(&self, config: &Config) -> String {
        self.kind.get(self.name, config)
    }

    /// Whether it stays as it is and these words mean the value that it has.
    pub fn is_set_to(&self, config: &Config, value: &[u8]) -> bool {
        let mut changed = config.clone();
        self.kept && self.set(&mut changed, value).is_ok() && self.get(&changed) == self.get(config)
    }

    /// Whether a value other than the default changes anything, or is refused because it would not.
    pub fn has_effect(&self) -> bool {
        self.followed
            || !matches!(self.kind, Kind::Inert { allowed, .. } if !matches!(allowed, Allowed::Default(_)))
    }

    /// What a number counts, such as `ms`.
    pub const fn unit(&self) -> &'static str {
        match self.kind {
            Kind::Memory { .. } => "bytes",
            _ => self.unit,
        }
    }

    /// The values that it takes, for people; empty if they have a shape of their own.
    pub fn range(&self) -> String {
        self.kind.range()
    }

    /// Whether it can be changed while the node serves.
    pub const fn changes_live(&self) -> bool {
        !self.immutable && !self.protected && !self.unlisted
    }

    /// Whether CONFIG SET at a plain port also changes it on the port's replicas.
    pub fn is_replicated(&self) -> bool {
        let is_node_local = NODE_LOCAL.contains(&self.name)
            || NODE_LOCAL_PREFIXES.iter().any(|prefix| self.name.starts_with(prefix));
        self.changes_live() && self.has_effect() && !self.sensitive && !self.hidden && !is_node_local
    }

    /// Its name, and the older one.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.alias)
    }

    const fn fixed(self) -> Self {
        Self { immutable: true, ..self }
    }

    const fn kept(self) -> Self {
        Self { kept: true, ..self.fixed() }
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

    const fn followed(self) -> Self {
        Self { followed: true, ..self }
    }

    const fn counts(self, unit: &'static str) -> Self {
        Self { unit, ..self }
    }

    const fn alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }
}

/// All rows.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    let tables = [
        append_only::TABLE,
        clients::TABLE,
        cluster::TABLE,
        memory::TABLE,
        observation::TABLE,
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
        kept: false,
        hidden: false,
        unlisted: false,
        protected: false,
        sensitive: false,
        followed: false,
        unit: "",
        kind,
    }
}

const fn inert(name: &'static str, default: &'static str, allowed: Allowed) -> Setting {
    row(name, Kind::Inert { default, allowed })
}

/// The largest value of Redis's numbers of 32 and of 64 bits.
const INT: i64 = i32::MAX as i64;
const LONG: i64 = i64::MAX;
const SIZE: u64 = i64::MAX as u64;
