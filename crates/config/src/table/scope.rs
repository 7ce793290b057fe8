//! Where in a cluster a setting has its value, and the properties by which the orchestration selects settings.
//!
//! `scripts/generate settings` generates the Python module `runtime/setting_scopes.py` from these declarations.

/// The largest part of a cluster for which a setting has one value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All nodes of all hosts.
    Cluster,
    /// As `Cluster`, but a plain port can override the value for its shard.
    Port,
    /// The nodes of one host. The setting refers to that host's addresses, files or certificates.
    Host,
    /// One node. The cluster assigns the value.
    Node,
}

impl Scope {
    /// Returns the name that the Python binding reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Port => "port",
            Self::Host => "host",
            Self::Node => "node",
        }
    }
}

/// A property of a setting that matters outside the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// A backup from a server's URL stores the value.
    BackedUp,
    /// Repeated lines of a configuration file accumulate.
    Cumulative,
    /// Each bus applies the value to all shards, and reads it only at startup.
    Failover,
    /// The value also configures TLS between hosts.
    HostLink,
    /// A line of a configuration file may have several values.
    MultiValue,
    /// A password, which can also come from a file or an environment variable.
    Password,
    /// A path that is relative to the directory in which the user runs the command.
    Path,
    /// The value must be the same on all hosts, because failover relies on it.
    Uniform,
    /// The value differs on every node.
    Unique,
}

impl Tag {
    /// Returns the name that the Python binding reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::BackedUp => "backed-up",
            Self::Cumulative => "cumulative",
            Self::Failover => "failover",
            Self::HostLink => "host-link",
            Self::MultiValue => "multi-value",
            Self::Password => "password",
            Self::Path => "path",
            Self::Uniform => "uniform",
            Self::Unique => "unique",
        }
    }
}
