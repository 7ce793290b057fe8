//! SLOWLOG and COMMANDLOG: the logs of all primaries as one log.
//!
//! On a proxy's link, a shard reports an entry's time in microseconds as its ID, which orders the entries of all
//! shards. Replicas are not queried, because they log their primary's writes again.

use std::cmp::Reverse;
use std::collections::HashMap;

use pycluster_config::Config;
use pycluster_protocol::{CommandSpec, Registry};
use pycluster_resp::frames::{elements, error_text, integer, string};
use pycluster_resp::{Args, Reply, parse_i64};

use crate::backend::Backend;
use crate::client::{Client, Kind, Operation};
use crate::redis::keyless::fans_out;
use crate::redis::{Completion, Merge};

/// The number of entries that SLOWLOG GET returns by default.
const COUNT_DEFAULT: usize = 10;
/// Equal entries of different shards that are at most this far apart are parts of one fan-out.
const FAN_OUT_SPREAD_US_MAX: u64 = 1_000_000;

/// A request for the entries of a log, or for their number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Query {
    /// The number of entries to return, or `None` for LEN.
    count: Option<usize>,
    /// The configured length of the log.
    max_len: usize,
}

struct Entry<'a> {
    shard: usize,
    id: i64,
    unix_s: i64,
    /// The duration or the size.
    value: i64,
    /// The frames of the arguments, the client's address and the client's name.
    rest: Vec<&'a [u8]>,
}

/// Handles GET and LEN. The nodes validate the arguments.
pub(crate) fn push(client: &mut Client, backend: &Backend, spec: &CommandSpec, args: Args<'_>) {
    let is_length = spec.name.ends_with("|len");
    let kind = spec.name.starts_with("commandlog").then(|| args.get(args.len() - 1));
    let (batch, routes) = (&mut client.batch, backend.routes.all_shards());
    let first = batch.operations.len();
    if is_length {
        // Only the entries show which of them are parts of one command.
        let get: Vec<_> = [args.get(0), b"GET", b"-1"].into_iter().chain(kind).collect();
        routes.iter().for_each(|route| batch.push_command(Operation::new(*route, Kind::Idempotent), &get));
    }
    routes.iter().for_each(|route| batch.push_request(Operation::new(*route, Kind::Idempotent), args));
    let count = parse_i64(args.get(2)).map_or(COUNT_DEFAULT, |count| count.try_into().unwrap_or(usize::MAX));
    let query =
        Query { count: (!is_length).then_some(count), max_len: max_len(&backend.settings.config, kind) };
    batch.barrier_from(first, Completion::Merge(Merge::CommandLog(query)).into());
}

impl Query {
    /// Returns the replies to the client's own command, without those that [`push`] has added.
    pub(crate) fn own_replies<'r, 'a>(self, replies: &'r [&'a [u8]]) -> &'r [&'a [u8]] {
        &replies[if self.count.is_some() { 0 } else { replies.len() / 2 }..]
    }

    /// Writes the response, provided that none of [`Self::own_replies`] is an error.
    pub(crate) fn write(self, replies: &[&[u8]], registry: &Registry, out: &mut Reply) {
        let Some(count) = self.count else {
            let (logs, lengths) = replies.split_at(replies.len() / 2);
            if logs.iter().any(|reply| error_text(reply).is_some()) {
                // The user may run LEN, but not GET.
                let sum: i64 = lengths.iter().copied().filter_map(integer).sum();
                return out.integer(sum.min(self.max_len as i64));
            }
            return out.integer(self.merge(logs, registry).len() as i64);
        };
        let entries = self.merge(replies, registry);
        out.array(entries.len().min(count));
        let mut id = i64::MAX;
        for entry in entries.iter().take(count) {
            // Two shards can log in the same microsecond.
            id = entry.id.min(id - 1).max(0);
            out.array(3 + entry.rest.len());
            [id, entry.unix_s, entry.value].into_iter().for_each(|number| out.integer(number));
            entry.rest.iter().for_each(|frame| out.raw(frame));
        }
    }

    /// Returns the entries of all logs, newest first. The parts of a fan-out become one entry with their maximum.
    fn merge<'a>(self, logs: &[&'a [u8]], registry: &Registry) -> Vec<Entry<'a>> {
        let (mut entries, mut max_len) = (Vec::new(), self.max_len);
        for (shard, log) in logs.iter().enumerate() {
            let start = entries.len();
            entries.extend(elements(log).filter_map(|frame| Entry::parse(shard, frame)));
            // A changed setting reaches the nodes before the proxy.
            max_len = max_len.max(entries.len() - start);
        }
        entries.sort_by_key(|entry| Reverse((entry.unix_s, entry.id)));
        let mut merged: Vec<Entry<'a>> = Vec::new();
        // By arguments: the index of each recent fan-out in `merged`, and the shards whose parts it includes.
        let mut fan_outs: HashMap<&[u8], Vec<(usize, Vec<usize>)>> = HashMap::new();
        for entry in entries {
            if let Some(args) = entry.rest.first().copied().filter(|args| is_fan_out(args, registry)) {
                let recent = fan_outs.entry(args).or_default();
                recent.retain(|(index, shards)| {
                    shards.len() < logs.len() && merged[*index].id.abs_diff(entry.id) <= FAN_OUT_SPREAD_US_MAX
                });
                if let Some((index, shards)) =
                    recent.iter_mut().find(|(_, shards)| !shards.contains(&entry.shard))
                {
                    shards.push(entry.shard);
                    merged[*index].value = merged[*index].value.max(entry.value);
                    continue;
                }
                recent.push((merged.len(), vec![entry.shard]));
            }
            merged.push(entry);
        }
        merged.truncate(max_len);
        merged
    }
}

impl<'a> Entry<'a> {
    fn parse(shard: usize, frame: &'a [u8]) -> Option<Self> {
        let mut fields = elements(frame);
        let (id, unix_s, value) =
            (integer(fields.next()?)?, integer(fields.next()?)?, integer(fields.next()?)?);
        Some(Self { shard, id, unix_s, value, rest: fields.collect() })
    }
}

/// Returns whether the proxy sends the command with the logged `args` to all shards.
fn is_fan_out(args: &[u8], registry: &Registry) -> bool {
    let mut names = elements(args).filter_map(string);
    let Some(entry) = names.next().and_then(|name| registry.find(name)) else { return false };
    fans_out(names.next().and_then(|name| registry.find_subcommand(entry, name)).unwrap_or(entry).spec)
}

fn max_len(config: &Config, kind: Option<&[u8]>) -> usize {
    let limits = match kind.unwrap_or_default().to_ascii_lowercase().as_slice() {
        b"large-request" => config.large_request_log,
        b"large-reply" => config.large_reply_log,
        _ => config.slow_log,
    };
    limits.max_len as usize
}
