//! Combines the replies of several nodes into the reply of a single server.

use std::ops::Range;

use pycluster_protocol::CommandSpec;
use pycluster_resp::frames::{elements, error_text, integer, is_null, string};
use pycluster_resp::{Args, Reply};

use super::reports::{command_log, info, reset_counters};
use crate::backend::Backend;
use crate::cache_port;
use crate::client::{Client, NOT_EXECUTED};

/// How replies are combined. An error in any of them is the result, unless stated otherwise.
#[derive(Debug)]
pub(crate) enum Merge {
    /// The first reply.
    AllSucceeded,
    /// The first reply that is not an error.
    OneSucceeded,
    Sum,
    /// The minimum of integers, or of each element of arrays. For 0 and 1, that is their logical AND.
    Minimum,
    Maximum,
    Concatenate,
    /// Arrays of the same names, each followed by a count.
    SumPairs,
    /// One of the replies that are not null.
    Random,
    /// One element per key, taken from the reply with the given index.
    ByKey(Vec<u16>),
    /// INFO. Clients send it when they connect, so a failed shard is an error only if a sum was requested by name.
    Info {
        has_proxy_section: bool,
        needs_sums: bool,
    },
    /// GET or LEN of SLOWLOG or COMMANDLOG.
    CommandLog(command_log::Query),
    /// CONFIG RESETSTAT, which also resets the proxy's counters.
    StatsReset,
    /// CONFIG GET, with the number of this port instead of the node's.
    Settings,
    /// A cache port handles the replies itself. Never used within a transaction.
    CachePort(cache_port::Completion),
}

impl Merge {
    /// Returns the merge that a command's response policy names, if it names one.
    pub(super) fn from_policy(spec: &CommandSpec) -> Option<Self> {
        match spec.tips.iter().find_map(|tip| tip.strip_prefix("response_policy:"))? {
            "all_succeeded" => Some(Self::AllSucceeded),
            "one_succeeded" => Some(Self::OneSucceeded),
            "agg_sum" => Some(Self::Sum),
            "agg_min" | "agg_logical_and" => Some(Self::Minimum),
            _ => None,
        }
    }

    pub(super) fn for_info(args: Args<'_>) -> Self {
        let is_included = |section: &[u8]| {
            ["proxy", "default", "all", "everything"]
                .iter()
                .any(|name| section.eq_ignore_ascii_case(name.as_bytes()))
        };
        Self::Info {
            has_proxy_section: args.len() == 1 || args.iter_from(1).any(is_included),
            needs_sums: args.iter_from(1).any(info::needs_all_shards),
        }
    }

    /// Writes the error of a command whose parts have these replies. Returns false if no part has failed.
    pub(crate) fn write_error(replies: &[&[u8]], out: &mut Reply) -> bool {
        let errors = || replies.iter().filter_map(|reply| error_text(reply));
        // An uncertain outcome matters most. For KILL, a node without a script matters least.
        let Some(error) =
            errors().min_by_key(|error| (!error.starts_with(b"NOACK"), error.starts_with(b"NOTBUSY")))
        else {
            return false;
        };
        let cause =
            error.strip_prefix(b"CLUSTERDOWN").and_then(|rest| rest.strip_suffix(NOT_EXECUTED.as_bytes()));
        match cause.filter(|_| errors().count() < replies.len()) {
            Some(cause) => out
                .error_bytes(&[b"NOACK", cause, b"; the command was executed only on other shards"].concat()),
            None => out.error_bytes(error),
        }
        true
    }

    /// Writes the combination of `replies`.
    pub(super) fn write(&self, replies: &[&[u8]], backend: &mut Backend, out: &mut Reply) {
        let succeeded = || replies.iter().copied().filter(|reply| error_text(reply).is_none());
        let tolerates_errors = matches!(self, Self::OneSucceeded | Self::Info { needs_sums: false, .. })
            && succeeded().next().is_some();
        let own_replies =
            if let Self::CommandLog(query) = self { query.own_replies(replies) } else { replies };
        if !tolerates_errors && Self::write_error(own_replies, out) {
            return;
        }
        let Some(first) = succeeded().next() else {
            return out.error("TRYAGAIN All shards were replaced during the command");
        };
        match self {
            Self::AllSucceeded | Self::OneSucceeded | Self::CachePort(_) => out.raw(first),
            Self::Sum => out.integer(succeeded().filter_map(integer).sum()),
            Self::Minimum if integer(first).is_some() => {
                out.integer(succeeded().filter_map(integer).min().unwrap_or(0))
            }
            Self::Minimum => write_columns(replies, out, i64::min),
            Self::Maximum => out.integer(succeeded().filter_map(integer).max().unwrap_or(0)),
            Self::SumPairs => write_columns(replies, out, i64::saturating_add),
            Self::Concatenate => {
                out.array(succeeded().flat_map(elements).count());
                succeeded().flat_map(elements).for_each(|element| out.raw(element));
            }
            Self::Random => {
                let found: Vec<_> = succeeded().filter(|reply| !is_null(reply)).collect();
                out.raw(
                    found.get(backend.rng.next_below(found.len().max(1) as u64) as usize).unwrap_or(&first),
                );
            }
            Self::ByKey(part_of_key) => {
                let mut parts: Vec<_> = succeeded().map(elements).collect();
                out.array(part_of_key.len());
                for part in part_of_key {
                    match parts.get_mut(usize::from(*part)).and_then(Iterator::next) {
                        Some(element) => out.raw(element),
                        None => out.null(),
                    }
                }
            }
            Self::Info { has_proxy_section, .. } => {
                out.verbatim(&info::merge(replies, backend, *has_proxy_section))
            }
            Self::CommandLog(query) => query.write(replies, backend.options.commands.registry, out),
            Self::StatsReset => {
                reset_counters(&backend.shared);
                out.raw(first);
            }
            Self::Settings => write_settings(first, backend.options.port, out),
        }
    }
}

/// Writes the combination of a group's replies. An operation whose shard has left the cluster has no reply.
pub(super) fn complete(client: &mut Client, backend: &mut Backend, operations: Range<usize>, merge: &Merge) {
    if let Merge::CachePort(completion) = merge {
        return cache_port::complete(client, backend, operations, completion);
    }
    let replies: Vec<_> =
        operations.map(|index| client.batch.reply(index)).filter(|reply| !reply.is_empty()).collect();
    merge.write(&replies, backend, &mut client.output);
}

/// Writes a reply to CONFIG GET with another value for `port`.
fn write_settings(reply: &[u8], port: u16, out: &mut Reply) {
    let fields: Vec<_> = elements(reply).collect();
    out.map(fields.len() / 2);
    for field in fields.as_chunks::<2>().0 {
        out.raw(field[0]);
        if string(field[0]).is_some_and(|name| name.eq_ignore_ascii_case(b"port")) {
            out.bulk(port.to_string().as_bytes());
        } else {
            out.raw(field[1]);
        }
    }
}

/// Writes an aggregate like the first reply, with each integer combined with those at its position in the others.
fn write_columns(replies: &[&[u8]], out: &mut Reply, combine: fn(i64, i64) -> i64) {
    let mut rows: Vec<_> = replies.iter().map(|reply| elements(reply)).collect();
    let Some((first, others)) = rows.split_first_mut() else { return };
    out.raw(replies[0].split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default());
    for element in first {
        let column: Vec<_> = others.iter_mut().filter_map(|row| row.next().and_then(integer)).collect();
        match integer(element) {
            Some(value) => out.integer(column.into_iter().fold(value, combine)),
            None => out.raw(element),
        }
    }
}
