//! The node's settings, named as in Redis.

mod append_only;
mod defragmentation;
mod error;
mod kinds;
mod loading;
mod memory_size;
mod notify;
mod output_limits;
mod packed;
mod percentiles;
mod persistence_default;
mod protected_mode;
mod replication;
mod save_points;
mod table;

pub(crate) use append_only::AofSettings;
pub use append_only::FsyncPolicy;
pub use error::ConfigError;
pub(crate) use memory_size::MemoryShare;
pub use memory_size::format_memory;
pub use notify::EventClass;
pub use output_limits::OutputLimit;
pub(crate) use output_limits::OutputLimits;
pub(crate) use packed::PackedLimits;
pub(crate) use percentiles::Percentiles;
pub use persistence_default::PersistenceDefault;
pub use replication::Consistency;
pub(crate) use replication::ReplicationSettings;
pub(crate) use save_points::SavePoints;
pub use table::{Scope, Setting, Tag, settings};

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(crate) use defragmentation::DefragmentationSettings;

use pycluster_resp::glob;
use pycluster_store::evict::{AccessClock, Policy, ProtectedPatterns};
use pycluster_store::once::OnceLimits;
use pycluster_system::version::{REDIS_VERSION, Version};
use pycluster_tls::TlsSettings;

/// The settings of a node. The rows in [`settings`] define their names, types and ranges.
#[derive(Clone, Debug)]
pub struct Config {
    /// The memory limit in effect: the smaller of `configured_maxmemory` and `peer_maxmemory`. 0 means no limit.
    pub maxmemory: u64,
    /// The setting `maxmemory`, as CONFIG GET reports it.
    pub configured_maxmemory: u64,
    /// The smallest `maxmemory` of the shard's other nodes; 0 if none of them has a limit.
    pub(crate) peer_maxmemory: u64,
    /// The memory limit for all clients combined.
    pub maxmemory_clients: MemoryShare,
    /// The memory limit for the keys that are protected from eviction by default.
    pub maxmemory_coordination: MemoryShare,
    pub maxmemory_policy: Policy,
    /// Keys that are never evicted.
    pub eviction_protect: ProtectedPatterns,
    pub maxmemory_samples: i64,
    /// Whether shadow caches estimate the effect of other eviction settings.
    pub eviction_advice: bool,
    /// Whether new keyspace memory is requested as huge pages.
    pub huge_pages: bool,
    pub maxmemory_eviction_tenacity: i64,
    pub lfu_log_factor: i64,
    pub lfu_decay_time: i64,
    pub maxclients: i64,
    /// The default user's password; empty if none is required.
    pub requirepass: Vec<u8>,
    /// The `user` directives, one per line. Held only until the node has created the users.
    pub users: Vec<u8>,
    /// The path of the ACL file; empty if there is none.
    pub aclfile: String,
    pub acllog_max_len: i64,
    /// Whether a new user may access all Pub/Sub channels (`acl-pubsub-default`).
    pub acl_all_channels: bool,
    /// The credentials with which this node authenticates to its primary.
    pub(crate) primary_user: Vec<u8>,
    pub(crate) primary_auth: Vec<u8>,
    /// Idle clients are closed after this many seconds; 0 means never.
    pub timeout: i64,
    /// In seconds; 0 disables keepalive.
    pub tcp_keepalive: i64,
    pub tcp_backlog: i64,
    /// The first listening address. Like `port`, it is set once the node is listening.
    pub bind: String,
    /// The PID file. Like `logfile`, it is written by the process that hosts the engine.
    pub(crate) pidfile: String,
    pub(crate) logfile: String,
    pub port: i64,
    /// The path of an additional Unix socket; empty if there is none. The next two fields control who may
    /// connect.
    pub unixsocket: String,
    pub(crate) unixsocketgroup: String,
    pub(crate) unixsocketperm: u32,
    /// See [`Config::needs_credentials`].
    pub protected_mode: bool,
    /// The data directory. Defaults to the working directory at startup.
    pub dir: String,
    startup_dir: String,
    /// Timer ticks per second.
    pub hz: i64,
    /// The number of databases. In cluster mode, the engine replaces it with `cluster_databases`.
    pub databases: i64,
    pub cluster_databases: i64,
    /// Maximum number of bytes that a client may send without completing a command.
    pub client_query_buffer_limit: u64,
    /// Backpressure: a client's next command waits while at least this many reply bytes are unsent.
    pub client_output_pause_bytes: u64,
    /// A client that holds buffers counts as stalled after this many seconds without progress; 0 means never.
    pub client_stall_timeout: i64,
    /// The lifetime in seconds of a session of idempotency tokens.
    pub(crate) once_ttl: i64,
    /// The memory limit for the records of idempotency tokens; see [`Config::once_limits`].
    pub(crate) once_max_memory: u64,
    /// The time limit in milliseconds for a search query that has no `TIMEOUT` argument.
    pub search_timeout: i64,
    /// Maximum number of bytes queued for one peer node; 0 means [`pycluster_server::cluster::links::QUEUE_BYTES_MAX`].
    pub cluster_link_sendbuf_limit: u64,
    /// Whether a primary serves reads although its host is cut off from the quorum.
    pub cluster_allow_reads_when_down: bool,
    pub output_limits: OutputLimits,
    pub replication: ReplicationSettings,
    /// The address that this node announces to its primary as a replica; if empty, the connection's source
    /// address is used.
    pub(crate) replica_announce_ip: String,
    pub active_expire_effort: i64,
    pub defragmentation: DefragmentationSettings,
    /// Whether string values are compressed in memory.
    pub value_compression: bool,
    /// Data is being imported from another server, which controls expiry. Expired keys are hidden but not
    /// removed.
    pub import_mode: bool,
    /// Whether evictions, expiries and implicit deletions, respectively, are replicated as UNLINK instead of
    /// DEL. Locally, memory is always freed lazily.
    pub lazyfree_lazy_eviction: bool,
    pub lazyfree_lazy_expire: bool,
    pub lazyfree_lazy_server_del: bool,
    pub proto_max_bulk_len: u64,
    /// Maximum size of a value stored through the memcached protocol.
    pub item_size_max: u64,
    /// Whether memcached clients may shut the server down.
    pub memcached_shutdown: bool,
    /// The size limits of the packed encodings.
    pub packed: PackedLimits,
    /// The idempotency defaults of a new stream: how many seconds the stream remembers its producers'
    /// entries, and how many entries it remembers per producer.
    pub stream_idmp_duration: i64,
    pub stream_idmp_maxsize: i64,
    /// The save points, which trigger automatic snapshots.
    pub save: SavePoints,
    /// The cluster's default that has determined `aof.enabled`.
    pub persistence_default: PersistenceDefault,
    /// Whether the user has set `save` at run time.
    is_save_chosen: bool,
    /// The name of the dump file in `dir`.
    pub dbfilename: String,
    /// Whether strings in dumps are compressed.
    pub rdb_compression: bool,
    /// Whether dumps have a checksum.
    pub rdb_checksum: bool,
    /// A delay per key while a snapshot is written, in microseconds, to simulate a slow disk. A negative
    /// value -n means one microsecond per n keys.
    pub rdb_key_save_delay: i64,
    /// The same delay for each key that is loaded from a file.
    pub key_load_delay: i64,
    /// Whether dumps and payloads with an unknown RDB version are loaded on a best-effort basis.
    pub rdb_later_versions: bool,
    /// Whether a dump is fsynced while it is being written, not only at the end.
    pub rdb_save_incremental_fsync: bool,
    /// Whether writes are rejected if save points are configured and the last save failed.
    pub stop_writes_on_bgsave_error: bool,
    /// The percentage of the main thread's time that a snapshot may use while clients are being served.
    pub snapshot_cpu_share: i64,
    /// The keyspace events to publish, and the channels to publish them on.
    pub notify_keyspace_events: EventClass,
    pub aof: AofSettings,
    pub tls: TlsSettings,
    pub slow_log: LogLimits,
    pub large_request_log: LogLimits,
    pub large_reply_log: LogLimits,
    /// In milliseconds; 0 disables the latency monitor.
    pub latency_monitor_threshold: i64,
    pub latency_tracking: bool,
    /// Maximum number of keys tracked for client-side caching; 0 means no limit.
    pub tracking_table_max_keys: i64,
    /// The percentiles that INFO latencystats reports.
    pub latency_percentiles: Percentiles,
    /// The clients that may use DEBUG.
    pub enable_debug_command: DebugAccess,
    /// One of `debug`, `verbose`, `notice`, `warning` and `nothing`.
    pub(crate) log_level: &'static str,
    /// Milliseconds that a script may run before other clients get BUSY errors.
    pub busy_reply_threshold: i64,
    /// The Lua memory limit, applied separately to scripts and to functions; 0 means no limit.
    pub script_memory_max: u64,
    /// The Redis version that INFO, HELLO and scripts report.
    pub redis_version: Version,
    /// Incremented on every change, so that code that caches settings can detect that they are stale.
    pub change_count: u64,
    /// The values of settings that are accepted for compatibility but have no effect.
    pub(crate) inert: Vec<(&'static str, String)>,
}

/// The threshold and maximum length of a command log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLimits {
    /// A command is logged if it reaches this many microseconds or bytes. A negative value disables the log.
    pub threshold: i64,
    pub max_len: i64,
}

/// The clients that may use DEBUG (`enable-debug-command`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DebugAccess {
    Disabled,
    Enabled,
    /// Only connections from this host.
    Local,
}

/// Returns the working directory, or `.` if its path is not valid UTF-8. A setting must be valid UTF-8.
fn current_dir() -> String {
    let path = std::env::current_dir().ok();
    path.and_then(|path| path.into_os_string().into_string().ok()).unwrap_or_else(|| ".".to_owned())
}

impl Default for Config {
    fn default() -> Self {
        Self {
            maxmemory: 0,
            configured_maxmemory: 0,
            peer_maxmemory: 0,
            maxmemory_clients: MemoryShare::Bytes(0),
            maxmemory_coordination: MemoryShare::Percent(50),
            maxmemory_policy: Policy::NoEviction,
            eviction_protect: ProtectedPatterns::default(),
            maxmemory_samples: 5,
            eviction_advice: true,
            huge_pages: true,
            maxmemory_eviction_tenacity: 10,
            lfu_log_factor: 10,
            lfu_decay_time: 1,
            maxclients: 10_000,
            requirepass: Vec::new(),
            users: Vec::new(),
            aclfile: String::new(),
            acllog_max_len: 128,
            acl_all_channels: false,
            primary_user: Vec::new(),
            primary_auth: Vec::new(),
            timeout: 0,
            tcp_keepalive: 300,
            tcp_backlog: 511,
            bind: String::new(),
            pidfile: String::new(),
            logfile: String::new(),
            port: 0,
            unixsocket: String::new(),
            unixsocketgroup: String::new(),
            unixsocketperm: 0,
            protected_mode: false,
            dir: current_dir(),
            startup_dir: current_dir(),
            hz: 10,
            databases: 16,
            cluster_databases: 1,
            client_query_buffer_limit: 1 << 30,
            client_output_pause_bytes: 1 << 20,
            client_stall_timeout: 30,
            once_ttl: 300,
            once_max_memory: 32 << 20,
            search_timeout: 500,
            cluster_link_sendbuf_limit: 0,
            cluster_allow_reads_when_down: false,
            output_limits: OutputLimits::default(),
            replication: ReplicationSettings::default(),
            replica_announce_ip: String::new(),
            active_expire_effort: 1,
            defragmentation: DefragmentationSettings::default(),
            value_compression: false,
            import_mode: false,
            lazyfree_lazy_eviction: true,
            lazyfree_lazy_expire: true,
            lazyfree_lazy_server_del: true,
            proto_max_bulk_len: 512 << 20,
            item_size_max: 1 << 20,
            memcached_shutdown: false,
            packed: PackedLimits::default(),
            stream_idmp_duration: 100,
            stream_idmp_maxsize: 100,
            save: SavePoints::default(),
            persistence_default: PersistenceDefault::None,
            is_save_chosen: false,
            dbfilename: "dump.rdb".to_owned(),
            rdb_compression: true,
            rdb_checksum: true,
            rdb_key_save_delay: 0,
            key_load_delay: 0,
            rdb_later_versions: false,
            rdb_save_incremental_fsync: true,
            stop_writes_on_bgsave_error: true,
            snapshot_cpu_share: 25,
            notify_keyspace_events: EventClass::empty(),
            aof: AofSettings::default(),
            tls: TlsSettings::default(),
            slow_log: LogLimits { threshold: 10_000, max_len: 128 },
            large_request_log: LogLimits { threshold: 1 << 20, max_len: 128 },
            large_reply_log: LogLimits { threshold: 1 << 20, max_len: 128 },
            latency_monitor_threshold: 0,
            latency_tracking: true,
            tracking_table_max_keys: 1_000_000,
            latency_percentiles: Percentiles::default(),
            enable_debug_command: DebugAccess::Disabled,
            log_level: "notice",
            busy_reply_threshold: 5_000,
            script_memory_max: 512 << 20,
            redis_version: REDIS_VERSION,
            change_count: 0,
            inert: Vec::new(),
        }
    }
}

impl Config {
    /// Returns the limits for idempotency tokens. Their records never displace more than an eighth of the
    /// data.
    #[inline]
    pub fn once_limits(&self) -> OnceLimits {
        let share = if self.maxmemory == 0 { u64::MAX } else { self.maxmemory / 8 };
        OnceLimits { ttl_ms: self.once_ttl * 1_000, bytes_max: self.once_max_memory.min(share) as usize }
    }

    /// Returns the path of the data directory. If that is the working directory and it has been moved since
    /// startup, returns `.`.
    pub fn directory(&self) -> &Path {
        let identity = |path: &str| fs::metadata(path).ok().map(|found| (found.dev(), found.ino()));
        let is_moved = self.dir == self.startup_dir && identity(&self.dir) != identity(".");
        Path::new(if is_moved { "." } else { &self.dir })
    }

    /// Changes settings at run time, all or nothing.
    ///
    /// # Errors
    /// The first setting that cannot be changed. Nothing is changed in that case.
    pub fn set_all<T: AsRef<[u8]>>(
        &mut self,
        changes: impl IntoIterator<Item = (T, T)>,
    ) -> Result<(), ConfigError> {
        self.apply_changes(changes, false)
    }

    /// Applies settings at startup, when immutable settings are allowed too.
    ///
    /// # Errors
    /// The first setting that is unknown or has an invalid value.
    pub fn set_at_start<T: AsRef<[u8]>>(
        &mut self,
        changes: impl IntoIterator<Item = (T, T)>,
    ) -> Result<(), ConfigError> {
        self.apply_changes(changes, true)
    }

    /// Applies the changes. As in Redis, all names are validated before any value.
    fn apply_changes<T: AsRef<[u8]>>(
        &mut self,
        changes: impl IntoIterator<Item = (T, T)>,
        at_start: bool,
    ) -> Result<(), ConfigError> {
        let mut found: Vec<(&Setting, &'static str, T)> = Vec::new();
        for (given, value) in changes {
            let given = given.as_ref();
            let known = find(given).filter(|(row, _)| at_start || !row.unlisted);
            let (row, name) = known.ok_or_else(|| ConfigError::Unknown(given.to_vec()))?;
            if row.immutable && !at_start && !row.is_noop_change(self, value.as_ref()) {
                return Err(ConfigError::Immutable(given.to_vec()));
            }
            if row.protected && !at_start {
                return Err(ConfigError::Protected(given.to_vec()));
            }
            if found.iter().any(|(_, other, _)| *other == name) {
                return Err(ConfigError::Duplicate(given.to_vec()));
            }
            found.push((row, name, value));
        }
        let mut changed = self.clone();
        if !at_start {
            changed.yield_persistence_default(&found.iter().map(|(row, ..)| row.name).collect::<Vec<_>>());
        }
        for (row, name, value) in found {
            row.set(&mut changed, value.as_ref()).map_err(|reason| ConfigError::Invalid { name, reason })?;
        }
        changed.change_count += 1;
        changed.set_peer_maxmemory(self.peer_maxmemory);
        *self = changed;
        Ok(())
    }

    /// Sets the smallest `maxmemory` of the shard's other nodes, and updates the limit in effect.
    pub fn set_peer_maxmemory(&mut self, bytes: u64) {
        self.peer_maxmemory = bytes;
        let limits = [self.configured_maxmemory, bytes];
        self.maxmemory = limits.into_iter().filter(|&limit| limit > 0).min().unwrap_or(0);
    }

    /// Returns the settings whose names match a glob pattern, with their values.
    pub fn get_matching(&self, pattern: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
        let is_glob = pattern.iter().any(|byte| matches!(byte, b'[' | b'*' | b'?'));
        let matches = |name: &str| {
            if is_glob {
                glob::matches(pattern, name.as_bytes(), true)
            } else {
                name.as_bytes().eq_ignore_ascii_case(pattern)
            }
        };
        let listed = settings().filter(|row| !row.unlisted);
        let named = listed.flat_map(|row| row.names().map(move |name| (row, name)));
        let matched = named.filter(|(row, name)| matches(name) && !(is_glob && row.hidden));
        matched.map(|(row, name)| (name, row.get_bytes(self))).collect()
    }

    /// Returns the current value of a setting as CONFIG GET reports it.
    pub fn get(&self, name: &str) -> Option<String> {
        find(name.as_bytes()).map(|(row, _)| row.get(self))
    }

    /// Returns `cluster-node-timeout`.
    pub fn node_timeout_ms(&self) -> u64 {
        let value = self.get("cluster-node-timeout").and_then(|text| text.parse().ok());
        value.expect("the setting has a default, and accepts only non-negative integers")
    }

    /// Configures the access clock with the eviction policy, the LFU settings and `maxmemory`.
    pub fn configure_access_clock(&self, clock: &mut AccessClock) {
        let factor = |value: i64| u32::try_from(value).unwrap_or(u32::MAX);
        clock.configure(self.maxmemory_policy, factor(self.lfu_log_factor), factor(self.lfu_decay_time));
        clock.set_limit(self.maxmemory);
    }
}

/// Looks up a setting by name or alias.
pub fn find_setting(name: &[u8]) -> Option<&'static Setting> {
    find(name).map(|(row, _)| row)
}

/// Looks up a setting by name or alias, and also returns the name that matched.
fn find(name: &[u8]) -> Option<(&'static Setting, &'static str)> {
    let named = settings().flat_map(|row| row.names().map(move |name| (row, name)));
    named.into_iter().find(|(_, known)| known.as_bytes().eq_ignore_ascii_case(name))
}

/// Returns whether a setting's value is a secret. An unknown name counts as a secret, because it may be a
/// typo.
pub fn is_sensitive(name: &[u8]) -> bool {
    find(name).is_none_or(|(row, _)| row.sensitive)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(config: &mut Config, pairs: &[(&str, &str)]) -> Result<(), String> {
        config.set_all(pairs.iter().copied()).map_err(|error| error.to_string())
    }

    #[test]
    fn every_setting_has_a_unique_name_and_a_valid_default() {
        let mut names = std::collections::HashSet::new();
        let config = Config::default();
        for row in settings() {
            let mut changed = config.clone();
            let value = row.get(&config);
            assert_eq!(row.set(&mut changed, value.as_bytes()), Ok(()), "{}", row.name);
            assert_eq!(row.get(&changed), value, "{}", row.name);
            for name in row.names() {
                assert!(names.insert(name), "{name} is defined twice");
                assert_eq!(find(name.to_ascii_uppercase().as_bytes()).unwrap().1, name);
            }
        }
    }

    #[test]
    fn string_settings_end_at_nul_except_passwords() {
        let mut config = Config::default();
        let password = b"\0s\xffcret\0".as_slice();
        for name in ["requirepass", "primaryauth", "primaryuser"] {
            assert_eq!(config.set_all([(name.as_bytes(), password)]), Ok(()));
            assert_eq!(config.get_matching(name.as_bytes()), [(name, password.to_vec())]);
        }
        assert_eq!(set(&mut config, &[("replica-announce-ip", "there\0not")]), Ok(()));
        assert_eq!(config.replica_announce_ip, "there");
    }

    #[test]
    fn one_invalid_value_rejects_the_whole_change() {
        let mut config = Config::default();
        let error = set(&mut config, &[("maxmemory", "1mb"), ("hz", "abc")]).unwrap_err();
        assert_eq!(
            error,
            "CONFIG SET failed (possibly related to argument 'hz') - argument couldn't be parsed into an integer"
        );
        assert_eq!(config.maxmemory, 0);
        assert_eq!(set(&mut config, &[("maxmemory", "1mb"), ("hz", "1000")]), Ok(()));
        assert_eq!((config.maxmemory, config.hz), (1 << 20, 500));
    }

    #[test]
    fn config_set_validates_names_before_values() {
        let mut config = Config::default();
        let assert_rejected =
            |error: Result<(), String>, text: &str| assert!(error.unwrap_err().contains(text));
        assert_rejected(set(&mut config, &[("hz", "abc"), ("No\0such", "1")]), "CONFIG SET - 'No'");
        assert_rejected(set(&mut config, &[("hz", "1"), ("HZ", "2")]), "'HZ') - duplicate parameter");
        assert_rejected(set(&mut config, &[("Databases", "1")]), "'Databases') - can't set immutable config");
        assert_rejected(set(&mut config, &[("dir", "/")]), "'dir') - can't set protected config");
        assert_rejected(set(&mut config, &[("HZ", "abc")]), "'hz') - argument couldn't be parsed");
        assert_eq!(config.set_at_start([("databases", "1"), ("dir", "/")]), Ok(()));
    }

    #[test]
    fn port_and_bind_accept_only_their_current_value() {
        let mut config = Config::default();
        assert_eq!(config.set_at_start([("port", "7000")]), Ok(()));
        assert_eq!(set(&mut config, &[("port", "7000"), ("bind", "")]), Ok(()));
        assert!(set(&mut config, &[("port", "7001")]).unwrap_err().contains("immutable"));
        // Settings that are also immutable in Valkey reject even their current value.
        assert!(set(&mut config, &[("databases", "16")]).unwrap_err().contains("immutable"));
    }

    #[test]
    fn hidden_settings_match_only_their_exact_name() {
        let config = Config::default();
        assert_eq!(config.get_matching(b"use-exit-on-panic").len(), 1);
        assert_eq!(config.get_matching(b"use-exit-on-*"), []);
    }

    #[test]
    fn alias_is_listed_separately_and_shares_the_value() {
        let mut config = Config::default();
        let both = [("hash-max-ziplist-entries", "5"), ("hash-max-listpack-entries", "6")];
        assert_eq!(set(&mut config, &both), Ok(()));
        let matched = config.get_matching(b"HASH-max-*-entries");
        assert_eq!(matched.len(), 2);
        assert!(matched.iter().all(|(_, value)| value == b"6"));
        assert_eq!(config.get_matching(b"nosuch"), []);
        assert_eq!(config.get_matching(b"").len(), 0);
    }
}
