//! The command logs (COMMANDLOG and SLOWLOG): slow commands, large requests and large replies.

use std::collections::VecDeque;

use pycluster_config::{Config, LogLimits};
use pycluster_protocol::{CommandSpec, Registry};
use pycluster_resp::Args;

use super::redaction;
use crate::clients::Session;

/// Maximum number of arguments per entry, including the "more arguments" marker.
const ARGS_MAX: usize = 32;
/// Arguments are truncated to this many bytes.
const ARG_BYTES_MAX: usize = 128;

/// The metric that a log tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKind {
    /// Execution time in microseconds.
    Slow,
    /// Request size in bytes.
    LargeRequest,
    /// Reply size in bytes.
    LargeReply,
}

impl LogKind {
    /// Parses a COMMANDLOG type name.
    pub fn from_name(name: &[u8]) -> Option<Self> {
        [("slow", Self::Slow), ("large-request", Self::LargeRequest), ("large-reply", Self::LargeReply)]
            .into_iter()
            .find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
            .map(|(_, kind)| kind)
    }

    /// Returns the configured threshold and length of this log.
    pub fn limits(self, config: &Config) -> LogLimits {
        match self {
            Self::Slow => config.slow_log,
            Self::LargeRequest => config.large_request_log,
            Self::LargeReply => config.large_reply_log,
        }
    }
}

/// A logged command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub id: u64,
    /// The ID that a proxy gets: the Unix time in microseconds, made unique. It orders the entries of all shards.
    pub cluster_id: i64,
    pub unix_s: i64,
    /// Microseconds or bytes, depending on the [`LogKind`].
    pub value: u64,
    pub args: Vec<Vec<u8>>,
    pub address: String,
    pub client_name: Vec<u8>,
}

/// A log of bounded length, newest entry first.
#[derive(Debug, Default)]
pub struct CommandLog {
    entries: VecDeque<LogEntry>,
    next_id: u64,
    last_cluster_id: i64,
}

impl CommandLog {
    /// Logs a command and drops the oldest entries beyond `max_len`.
    pub fn push(
        &mut self,
        max_len: i64,
        unix_us: i64,
        value: u64,
        session: &Session,
        (registry, spec): (&Registry, &CommandSpec),
        args: Args<'_>,
    ) {
        self.last_cluster_id = unix_us.max(self.last_cluster_id + 1);
        self.entries.push_front(LogEntry {
            id: self.next_id,
            cluster_id: self.last_cluster_id,
            unix_s: unix_us / 1_000_000,
            value,
            args: loggable_args(registry, spec, args),
            address: session.address.clone(),
            client_name: session.name.clone(),
        });
        self.next_id += 1;
        self.entries.truncate(usize::try_from(max_len).unwrap_or_default());
    }

    /// Iterates over the entries, newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &LogEntry> {
        self.entries.iter()
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Removes all entries without resetting the id counter.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

/// The three command logs of a node.
#[derive(Debug, Default)]
pub struct CommandLogs {
    slow: CommandLog,
    large_request: CommandLog,
    large_reply: CommandLog,
}

impl CommandLogs {
    /// Returns the log of this kind.
    pub fn get(&self, kind: LogKind) -> &CommandLog {
        match kind {
            LogKind::Slow => &self.slow,
            LogKind::LargeRequest => &self.large_request,
            LogKind::LargeReply => &self.large_reply,
        }
    }

    /// Mutable version of [`CommandLogs::get`].
    pub fn get_mut(&mut self, kind: LogKind) -> &mut CommandLog {
        match kind {
            LogKind::Slow => &mut self.slow,
            LogKind::LargeRequest => &mut self.large_request,
            LogKind::LargeReply => &mut self.large_reply,
        }
    }
}

/// Returns the arguments redacted and truncated, with the same truncation markers as Redis.
fn loggable_args(registry: &Registry, spec: &CommandSpec, args: Args<'_>) -> Vec<Vec<u8>> {
    let count = args.len();
    let kept_count = if count > ARGS_MAX { ARGS_MAX - 1 } else { count };
    let mut kept: Vec<Vec<u8>> =
        redaction::redacted_args(registry, spec, args).take(kept_count).map(truncate_arg).collect();
    if kept_count < count {
        kept.push(format!("... ({} more arguments)", count - kept_count).into_bytes());
    }
    kept
}

fn truncate_arg(arg: &[u8]) -> Vec<u8> {
    if arg.len() <= ARG_BYTES_MAX {
        return arg.to_vec();
    }
    let mut kept = arg[..ARG_BYTES_MAX].to_vec();
    kept.extend_from_slice(format!("... ({} more bytes)", arg.len() - ARG_BYTES_MAX).as_bytes());
    kept
}
