//! Settings of the append-only file.

/// Settings of the append-only file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AofSettings {
    pub enabled: bool,
    /// The AOF directory inside the node's directory (`appenddirname`), and the prefix of its file names
    /// (`appendfilename`).
    pub dir_name: String,
    pub prefix: String,
    pub fsync: FsyncPolicy,
    /// Skip fsync while a snapshot is being written (`no-appendfsync-on-rewrite`).
    pub no_fsync_on_rewrite: bool,
    /// A rewrite starts when the AOF has grown by this percentage since the last rewrite and has reached
    /// `rewrite_min_bytes`. 0 disables automatic rewrites.
    pub rewrite_percentage: i64,
    pub rewrite_min_bytes: u64,
    /// At startup, truncate an incomplete command at the end of the last file.
    pub load_truncated: bool,
    /// A rewrite produces an RDB snapshot as the base file instead of commands.
    pub use_rdb_preamble: bool,
    /// Write timestamp annotations between commands.
    pub timestamps: bool,
}

impl Default for AofSettings {
    fn default() -> Self {
        Self {
            enabled: false,
            dir_name: "appendonlydir".to_owned(),
            prefix: "appendonly.aof".to_owned(),
            fsync: FsyncPolicy::EverySecond,
            no_fsync_on_rewrite: false,
            rewrite_percentage: 100,
            rewrite_min_bytes: 64 << 20,
            load_truncated: true,
            use_rdb_preamble: true,
            timestamps: false,
        }
    }
}

/// The `appendfsync` policy: when written data is made durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FsyncPolicy {
    /// Before the command's reply is sent.
    Always,
    /// About once a second.
    #[default]
    EverySecond,
    /// Whenever the operating system flushes its buffers.
    No,
}
