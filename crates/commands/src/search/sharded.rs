//! The client's side of a search command in a cluster with several shards. The command blocks while the
//! [coordinator](pycluster_server::cluster::search_coordinator) runs it on the primaries, where `shard_part.rs` handles it.

use std::time::{Duration, Instant};

use pycluster_protocol::{CommandError, Flags};
use pycluster_search::{self as search, Request};
use pycluster_server::changes::Wait;
use pycluster_server::clients::{SessionFlags, WaitReason, WakeCondition};
use pycluster_server::cluster::search_coordinator::{Credentials, Job, Outcome, Task};
use pycluster_store::keyspace::ValueType;
use pycluster_store::once::session_id;

use super::{local, queries};
use crate::call::{Call, CommandResult};

/// How long a command waits for an unavailable shard, in addition to its `TIMEOUT` or `search-timeout`.
/// On several hosts, a longer node timeout extends it.
const RETRY_PERIOD: Duration = Duration::from_secs(5);

const IN_TRANSACTION_ERROR: CommandError = CommandError::from_static(
    "ERR Search commands cover all shards, so they are not allowed in a transaction or script; use --redis-port",
);
const NO_SHARDS_ERROR: CommandError =
    CommandError::from_static("CLUSTERDOWN Search commands need all shards, but no shard owns slots");

/// Returns whether the running command must involve other nodes.
pub(super) fn is_needed(call: &Call<'_>) -> bool {
    // The topology may have changed since the command blocked.
    if call.session.blocked.is_some() {
        return true;
    }
    let topology = &call.server.ownership.topology;
    call.server.identity.cluster
        && !call.session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SEARCH_SHARD)
        && !call.server.persistence.loading.is_active()
        && (!topology.shard_slots().is_full() || topology.has_open_slots())
}

/// Starts the running command on all shards, or continues it after a job has ended.
pub(super) fn coordinate(call: &mut Call<'_>) -> CommandResult {
    let Some(&[id]) = call.saved_blocking_state() else {
        if !call.may_block() || call.session.is_script {
            return Err(IN_TRANSACTION_ERROR);
        }
        let task = first_task(call)?;
        return start(call, task);
    };
    match call.server.ownership.search.take_result(id).transpose()? {
        None => call.session.waiting = WaitReason::Keys,
        Some(Outcome::Synchronized) => {
            let task = Task::Change(change_session(call));
            start(call, task)?;
        }
        Some(Outcome::Output(output)) => local::write_output(call, call.args.get(1), output)?,
        Some(Outcome::Encoded(_)) if call.spec.name == "ft.cursor" => queries::use_cursor(call)?,
        Some(Outcome::Encoded(reply)) => call.reply.raw(&reply),
    }
    Ok(())
}

/// Parses the running command if it is a query.
pub(super) fn parse_query(call: &Call<'_>) -> Result<Option<Request>, CommandError> {
    let command = match call.spec.name {
        "ft.search" => search::Command::Search,
        "ft.aggregate" => search::Command::Aggregate,
        "ft.hybrid" => search::Command::Hybrid,
        "ft.profile" => search::Command::Profile,
        _ => return Ok(None),
    };
    queries::parse_request(call, command, &[]).map(Some)
}

fn first_task(call: &Call<'_>) -> Result<Task, CommandError> {
    if let Some(request) = parse_query(call)? {
        let time_limit = local::time_limit(call, request.timeout());
        return Ok(Task::Query(Box::new(request), time_limit));
    }
    Ok(match call.spec.name {
        "ft.info" => Task::Info,
        "ft.tagvals" => Task::TagValues,
        // The primary that applies a change must have all earlier changes, even if it has just taken over.
        _ if call.spec.flags.contains(Flags::WRITE) => Task::Synchronize,
        _ => Task::Describe,
    })
}

/// Returns the session ID for the token of a change. If the client has sent a token, every node derives the
/// same ID from it, so the client's retry at another coordinator does not repeat the change.
fn change_session(call: &mut Call<'_>) -> [u8; 16] {
    match call.session.blocked.as_ref().and_then(|blocked| blocked.token) {
        Some(request) => request.token.derive_session_id(),
        None => session_id(call.now.unix_ms(), call.server.rng.next_u64().into()),
    }
}

/// Queues a job, and blocks the client until it has ended.
fn start(call: &mut Call<'_>, task: Task) -> CommandResult {
    if !call.server.ownership.search.knows_primaries() {
        return Err(NO_SHARDS_ERROR);
    }
    let time_limit = if let Task::Query(_, limit) = &task { *limit } else { local::time_limit(call, None) };
    let user = &call.session.user;
    let retry_period = RETRY_PERIOD.max(Duration::from_micros(call.server.remote_delay_us()));
    let job = Job {
        task,
        args: call.args.to_vec(),
        user_rules: if user.is_unrestricted() { Vec::new() } else { user.permission_rules() },
        protocol: local::protocol(call),
        credentials: Credentials {
            secrets: call.server.access.internal_secret.clone(),
            tls: call.server.link_tls_config(),
        },
        deadline: Instant::now() + retry_period + time_limit,
        is_retried_by_proxy: call.session.flags.contains(SessionFlags::PROXY_LINK)
            && call.spec.flags.contains(Flags::READONLY),
    };
    let memo = [call.server.ownership.search.start(call.session.key, job)?].into();
    if let Some(blocked) = &mut call.session.blocked {
        blocked.memo = memo;
        call.session.waiting = WaitReason::Keys;
    } else {
        let waited_for = WakeCondition { value_type: ValueType::String, wake_on_delete: false };
        let wait = Wait { db: call.keys.db, keys: Vec::new(), waited_for, deadline_us: None, memo };
        call.server.waiting.blocking.block(&mut call.server.changes, call.session, wait);
    }
    Ok(())
}
