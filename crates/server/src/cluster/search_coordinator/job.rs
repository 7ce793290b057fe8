//! The steps of each search command that involves all shards.
//!
//! For BM25STD.NORM, the shards return plain BM25STD scores and their highest score, and the merge divides by
//! the highest of all.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use pycluster_protocol::{CommandError, error_code};
use pycluster_resp::parse_i64;
use pycluster_search::{Budget, Catalog, IndexStats, Output, Partial, Protocol, Reply, Request, info_reply};
use pycluster_store::once::session_id;
use pycluster_store::search::MERGE_CATALOG_COMMAND;
use pycluster_system::clock::seeded_rng;

use super::connection::{Credentials, encode_command};
use super::shards::{Failure, Shards};
use super::{JobResult, OVERLOADED_ERROR};

/// The key of FT._SHARDCHANGE, which is in slot 0.
const CHANGE_KEY: &[u8] = b"{3560}upgraded";

/// A client's command, with everything that a background thread needs to run it.
pub struct Job {
    pub task: Task,
    /// The client's command.
    pub args: Vec<Vec<u8>>,
    /// The ACL rules that the shards apply to the command. Empty for an unrestricted user.
    pub user_rules: Vec<u8>,
    pub protocol: Protocol,
    pub credentials: Credentials,
    /// When the retries end.
    pub deadline: Instant,
    /// The client is a proxy, which repeats the command until its own timeout and then reports the latest error.
    /// An open slot can outlast that timeout, so it fails the job at once.
    pub is_retried_by_proxy: bool,
}

/// Omits the credentials.
impl fmt::Debug for Job {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Job").field("args", &self.args).finish_non_exhaustive()
    }
}

pub enum Task {
    /// Merge the shards' partial results within a time limit.
    Query(Box<Request>, Duration),
    Info,
    TagValues,
    /// Return the reply of any shard, because it depends only on the catalog.
    Describe,
    /// Give all primaries the same catalog.
    Synchronize,
    /// Change the catalog, with this session ID in the idempotency token.
    Change([u8; 16]),
}

#[derive(Debug)]
pub enum Outcome {
    Output(Output),
    /// A complete RESP reply.
    Encoded(Vec<u8>),
    Synchronized,
}

impl Job {
    pub(super) fn len_bytes(&self) -> usize {
        self.args.iter().map(|arg| size_of_val(arg) + arg.len()).sum::<usize>() + self.user_rules.len()
    }

    pub(super) fn run(mut self, shards: &mut Shards<'_>) -> JobResult {
        if Instant::now() >= self.deadline {
            return Err(OVERLOADED_ERROR);
        }
        shards.begin_job(std::mem::take(&mut self.credentials), self.deadline);
        self.run_task(shards).map_err(|failure| match failure {
            Failure::Transient(cause) => unavailable_error(&cause),
            Failure::Final(error) => error,
        })
    }

    fn run_task(&self, shards: &mut Shards<'_>) -> Result<Outcome, Failure> {
        let mut read = || self.run_on_all(shards, b"FT._SHARDREAD", &[]);
        let reply = match &self.task {
            Task::Query(request, time_limit) => {
                let partials = self.collect_partials(shards, request)?;
                let output = request.merge(partials, self.protocol, &mut Budget::new(*time_limit))?;
                return Ok(Outcome::Output(output));
            }
            Task::Info => self.merge_info(&read()?)?,
            Task::TagValues => {
                let payloads = read()?;
                let values: BTreeSet<&[u8]> = payloads.iter().flat_map(|bytes| split_list(bytes)).collect();
                Reply::Set(values.into_iter().map(Reply::bulk).collect())
            }
            Task::Describe => return Ok(Outcome::Encoded(read()?.pop().unwrap_or_default())),
            Task::Synchronize => {
                shards.retry(|shards| synchronize(shards, Catalog::default()))?;
                return Ok(Outcome::Synchronized);
            }
            Task::Change(session) => {
                self.change(shards, *session)?;
                Reply::Simple("OK")
            }
        };
        Ok(Outcome::Output(Output::Reply(reply)))
    }

    fn collect_partials(&self, shards: &mut Shards<'_>, request: &Request) -> Result<Vec<Partial>, Failure> {
        request.collect(&mut Budget::unlimited(), |options| {
            let payloads = self.run_on_all(shards, b"FT._SHARDREAD", options)?;
            Ok(payloads.into_iter().map(|bytes| Partial::decode(&bytes)).collect::<Result<_, _>>()?)
        })
    }

    /// Runs the client's command and further `options` on all primaries, wrapped in an internal command. Returns
    /// the payloads of an attempt in which the shards had the same catalog and every key was on exactly one shard.
    fn run_on_all(
        &self,
        shards: &mut Shards<'_>,
        wrapper: &[u8],
        options: &[Vec<u8>],
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let request = self.wrap(&[wrapper], self.args.iter().chain(options));
        let needs_keys = !matches!(self.task, Task::Describe);
        shards.retry(|shards| {
            let replies = shards.ask_all(&request)?;
            if replies.windows(2).any(|pair| pair[0].catalog_digest != pair[1].catalog_digest) {
                synchronize(shards, Catalog::default())?;
                return Err(Failure::Transient("the index definitions keep changing".to_owned()));
            }
            if needs_keys && replies.iter().any(|reply| reply.has_open_slots) {
                let cause = "a slot is being migrated key by key (CLUSTER SETSLOT)";
                return Err(if self.is_retried_by_proxy {
                    Failure::Final(unavailable_error(cause))
                } else {
                    Failure::Transient(cause.to_owned())
                });
            }
            replies.into_iter().map(|reply| Ok(reply.result.map_err(CommandError::new)?)).collect()
        })
    }

    /// Adds up the shards' stats. Each payload lists the stats, the index's name and its definition.
    fn merge_info(&self, payloads: &[Vec<u8>]) -> Result<Reply, Failure> {
        let mut total = None::<IndexStats>;
        for payload in payloads {
            let stats = IndexStats::decode(split_list(payload).next().unwrap_or_default())?;
            match &mut total {
                Some(total) => total.add(&stats),
                None => total = Some(stats),
            }
        }
        let mut items = split_list(payloads.first().map_or(&[], Vec::as_slice)).skip(1);
        let name = items.next().unwrap_or_default();
        let definition = pycluster_search::Definition::parse(&items.collect::<Vec<_>>())?;
        Ok(info_reply(name, &definition, &total.unwrap_or_default(), self.protocol))
    }

    fn change(&self, shards: &mut Shards<'_>, session: [u8; 16]) -> Result<(), Failure> {
        let mut args = self.args.as_slice();
        if let [command, _, option, ..] = args
            && command.eq_ignore_ascii_case(b"FT.DROPINDEX")
            && option.eq_ignore_ascii_case(b"DD")
        {
            // The documents go first, because a shard cannot find them without the index.
            match self.run_on_all(shards, b"FT._SHARDDELETE", &[]) {
                // An earlier attempt of the client may have dropped the index. The token resolves that.
                Err(Failure::Final(error)) if error.as_bytes().ends_with(b"no such index") => {}
                Err(failure @ Failure::Transient(_)) => return Err(unconfirmed(failure)),
                result => drop(result?),
            }
            args = &args[..2];
        }
        let catalog = self.apply_change(shards, session, args).map_err(|failure| match failure {
            Failure::Transient(_) => unconfirmed(failure),
            Failure::Final(_) => failure,
        })?;
        shards.retry(|shards| synchronize(shards, catalog.clone())).map_err(unconfirmed)
    }

    /// Runs a change at most once on the primary that owns slot 0, and returns that primary's new catalog.
    fn apply_change(
        &self,
        shards: &mut Shards<'_>,
        mut session: [u8; 16],
        args: &[Vec<u8>],
    ) -> Result<Catalog, Failure> {
        shards.retry(|shards| {
            // The catalog is read in the same attempt, so that the change can be
            // distributed even if a failover loses it afterwards.
            let mut request =
                self.wrap(&[b"ONCE", &session, b"0", b"0", b"FT._SHARDCHANGE", CHANGE_KEY], args.iter());
            request.extend(encode_command(&[b"FT._CATALOG"]));
            let mut last = Vec::new();
            for response in shards.exchange(&[0], &request, 2)? {
                match response {
                    Ok(bytes) => last = bytes,
                    // The error contains the time on the primary's clock.
                    Err(error) if error_code(&error) == b"TOKENEXPIRED" => {
                        let time_ms = error.split(|byte| *byte == b' ').nth(1).and_then(parse_i64);
                        session = session_id(time_ms.unwrap_or(0), seeded_rng().next_u64().into());
                        return Err(Failure::Transient("the clocks of the hosts differ".to_owned()));
                    }
                    Err(error) => return Err(CommandError::new(error).into()),
                }
            }
            Ok(Catalog::decode(&last)?)
        })
    }

    /// Encodes an internal command that runs `args` with the client's protocol version and permissions.
    fn wrap<'a>(&self, wrapper: &[&[u8]], args: impl Iterator<Item = &'a Vec<u8>>) -> Vec<u8> {
        let version: &[u8] = if self.protocol == Protocol::Resp3 { b"3" } else { b"2" };
        let args: Vec<&[u8]> = args.map(Vec::as_slice).collect();
        encode_command(&[wrapper, &[version, &self.user_rules], &args].concat())
    }
}

/// Merges the catalogs of all primaries into `merged`, and sends the result to the primaries that lack it.
fn synchronize(shards: &mut Shards<'_>, mut merged: Catalog) -> Result<(), Failure> {
    let replies = shards.ask_all(&encode_command(&[b"FT._SHARDREAD", b"2", b"", b"FT._CATALOG"]))?;
    let digests: Vec<u64> = replies.iter().map(|reply| reply.catalog_digest).collect();
    for reply in replies {
        if reply.catalog_digest != merged.digest() {
            merged.merge(&merged.decode_newer(&reply.result.map_err(CommandError::new)?)?);
        }
    }
    let outdated: Vec<usize> =
        (0..digests.len()).filter(|index| digests[*index] != merged.digest()).collect();
    let request = encode_command(&[MERGE_CATALOG_COMMAND, &merged.encode()]);
    for response in shards.exchange(&outdated, &request, 1)? {
        response.map_err(CommandError::new)?;
    }
    Ok(())
}

/// Returns the error for a change that may have reached only some shards.
fn unconfirmed(failure: Failure) -> Failure {
    let cause = match failure {
        Failure::Transient(cause) => cause,
        Failure::Final(error) => String::from_utf8_lossy(error.as_bytes()).into_owned(),
    };
    CommandError::new(format!("NOACK The index change may have been applied, but is not confirmed: {cause}"))
        .into()
}

/// Encodes byte strings as a payload, each after its length.
pub fn join_list(items: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for item in items {
        bytes.extend((item.len() as u64).to_le_bytes());
        bytes.extend_from_slice(item);
    }
    bytes
}

fn split_list(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let (item, rest) = rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?)?;
        bytes = rest;
        Some(item)
    })
}

fn unavailable_error(cause: &str) -> CommandError {
    CommandError::new(format!("CLUSTERDOWN Search commands need all shards, but {cause}"))
}
