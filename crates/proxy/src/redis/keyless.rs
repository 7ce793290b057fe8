//! Routes the commands that have no keys. A command that is not listed here and has no request policy is
//! refused, because it might change the state of a shared link.

use std::ops::Range;

use pycluster_protocol::{CommandError, CommandSpec, Flags, Group, parse_cursor};
use pycluster_resp::Args;
use pycluster_resp::frames::error_text;
use pycluster_resp::slot::{SlotIndex, key_slot};

use super::keyed::{check_for_queue, kind_of, remember_script};
use super::merge::{self, Merge};
use super::reports::command_log;
use super::{Completion, blocking, pubsub, search, session, transaction, unsupported};
use crate::backend::{Backend, Lane, ScriptCache};
use crate::cache_port::refuse;
use crate::client::{Client, Kind, Operation};
use crate::routes::Route;
use crate::shared::{Purpose, lock};

const CLUSTER_DISABLED_ERROR: CommandError =
    CommandError::from_static("ERR This instance has cluster support disabled");

/// Adds the operations of a command that has no keys, or answers it locally.
pub(super) fn push(
    client: &mut Client,
    backend: &mut Backend,
    spec: &'static CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    route(client, backend, spec, args).map_err(|error| {
        if !backend.options.is_sharded || error != unsupported(spec.name) {
            error
        } else if spec.name == "once" {
            let kind = backend.options.purpose.port_kind();
            CommandError::new(format!("ERR 'once' is not supported at a {kind}, which adds its own tokens"))
        } else if is_probe(spec) {
            needs_one_shard(backend, spec.name)
        } else {
            refuse(client, backend, spec.name, needs_one_shard(backend, spec.name))
        }
    })
}

/// Returns whether libraries and monitoring agents send a command unasked, and continue if it fails.
fn is_probe(spec: &CommandSpec) -> bool {
    let container = spec.name.split_once('|').map_or(spec.name, |(container, _)| container);
    matches!(container, "sentinel" | "latency" | "memory" | "hotkeys")
        || matches!(spec.name, "function|stats" | "acl|log")
}

/// Returns the error for a command that a port for all shards does not support.
pub(super) fn needs_one_shard(backend: &Backend, name: &str) -> CommandError {
    CommandError::new(format!(
        "ERR '{name}' is not supported at a {}, which serves all shards; use --redis-port, or connect to a node",
        backend.options.purpose.port_kind()
    ))
}

fn route(
    client: &mut Client,
    backend: &mut Backend,
    spec: &'static CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    if spec.name == "config|get" && backend.options.purpose == Purpose::Cache {
        let first = client.batch.operations.len();
        client.batch.push_request(Operation::new(Route::Any, Kind::Read), args);
        client.batch.group_from(first, Completion::Merge(Merge::Settings).into());
        return Ok(());
    }
    if is_stateless(spec) {
        client.batch.push_request(Operation::new(Route::Any, Kind::Read), args);
        return Ok(());
    }
    match spec.name {
        "publish" => client.batch.push_request(Operation::new(Route::Home, Kind::Publish), args),
        "spublish" => {
            client.batch.push_request(Operation::new(Route::Slot(key_slot(args.get(1))), Kind::Publish), args)
        }
        "scan" => {
            let cursor = parse_cursor(args.get(1)).ok_or(CommandError::INVALID_CURSOR)?;
            push_to(client, &[Route::Slot(SlotIndex::of_cursor(cursor))], spec, args, Merge::AllSucceeded);
        }
        "pubsub|channels" | "pubsub|numpat" | "pubsub|numsub" | "swapdb" => {
            push_to(client, &[Route::Home], spec, args, Merge::AllSucceeded)
        }
        "pubsub|shardchannels" => {
            push_to(client, &backend.routes.all_shards(), spec, args, Merge::Concatenate)
        }
        // Tools use this command to check that every primary holds a lease.
        "sentinel|ckquorum" => push_to(client, &backend.routes.all_shards(), spec, args, Merge::AllSucceeded),
        // Tools use this command to find the replicas that they may log in to.
        "sentinel|replicas" if !backend.options.is_sharded => {
            push_to(client, &[Route::Home], spec, args, Merge::AllSucceeded)
        }
        "pubsub|shardnumsub" => push_to(client, &backend.routes.all_shards(), spec, args, Merge::SumPairs),
        "randomkey" => push_for_keyspace(client, backend, spec, args, Merge::Random),
        "keys" => push_for_keyspace(client, backend, spec, args, Merge::Concatenate),
        "dbsize" => push_for_keyspace(client, backend, spec, args, Merge::Sum),
        "flushdb" | "flushall" => push_for_keyspace(client, backend, spec, args, Merge::AllSucceeded),
        "info" => push_to(client, &backend.routes.all_shards(), spec, args, Merge::for_info(args)),
        "lastsave" => push_to(client, &backend.routes.all_shards(), spec, args, Merge::Minimum),
        "slowlog|get" | "slowlog|len" | "commandlog|get" | "commandlog|len" => {
            command_log::push(client, backend, spec, args)
        }
        // The nodes count the same kinds of event.
        "latency|reset" => push_to(client, &backend.routes.all_nodes(), spec, args, Merge::Maximum),
        "config|resetstat" => push_to(client, &backend.routes.all_nodes(), spec, args, Merge::StatsReset),
        // The proxy loads a script wherever it is used, so a shard that is down must not fail these commands.
        "script|load" | "script|exists" => {
            check_for_queue(client, backend, spec, args)?;
            remember_script(backend, spec, args);
            let mut routes = backend.routes.all_shards();
            routes.retain(|route| backend.is_available(*route));
            routes.extend(routes.is_empty().then_some(Route::Any));
            push_to(
                client,
                &routes,
                spec,
                args,
                if spec.name == "script|load" { Merge::OneSucceeded } else { Merge::Minimum },
            );
        }
        // One node commits the change for all. A second one could apply the rules to the result of the first.
        "acl|setuser" => push_to(client, &[Route::Any], spec, args, Merge::AllSucceeded),
        // Any node may have users of its own. A node that has already applied the commit counts no user.
        "acl|deluser" => push_to(client, &backend.routes.all_nodes(), spec, args, Merge::Maximum),
        "wait" | "waitaof" => blocking::push_wait(client, backend, args),
        "readonly" | "readwrite" => client.respond(|reply| reply.ok()),
        _ => match spec.group {
            Group::Cluster => return Err(CLUSTER_DISABLED_ERROR),
            Group::Connection => session::push(client, backend, spec, args)?,
            Group::Transactions => transaction::push(client, backend, spec, args)?,
            Group::PubSub => pubsub::push(client, backend, spec, args)?,
            _ if search::is_search_command(spec) => search::push(client, backend, spec, args),
            _ => push_by_policy(client, backend, spec, args)?,
        },
    }
    Ok(())
}

/// Returns whether any node can answer a command, and the command changes nothing.
pub(super) fn is_stateless(spec: &CommandSpec) -> bool {
    let (container, name) = spec.name.split_once('|').unwrap_or((spec.name, ""));
    match container {
        "ping" | "echo" | "time" | "lolwut" | "role" | "command" | "module" => true,
        "cluster" => false,
        _ if name == "help" => true,
        "acl" => matches!(name, "cat" | "dryrun" | "genpass" | "getuser" | "list" | "users" | "whoami"),
        _ => matches!(spec.name, "config|get" | "function|dump" | "function|list" | "script|show"),
    }
}

/// Returns whether a command concerns all shards or all nodes. Most such commands have a request policy.
pub(super) fn covers_all_shards(spec: &CommandSpec) -> bool {
    spec.name == "lastsave"
        || spec
            .tips
            .iter()
            .any(|tip| matches!(*tip, "request_policy:all_shards" | "request_policy:all_nodes"))
}

/// Returns whether every primary runs a command once for each call at the port.
pub(super) fn fans_out(spec: &CommandSpec) -> bool {
    match spec.name {
        "pubsub|shardchannels" | "pubsub|shardnumsub" | "sentinel|ckquorum" => true,
        "acl|setuser" => false,
        _ => covers_all_shards(spec) && spec.group != Group::Connection,
    }
}

/// Returns whether a node replies to a command only after it has committed a change to the cluster map.
pub(super) fn awaits_commit(spec: &CommandSpec) -> bool {
    spec.name == "config|set" || changes_users(spec)
}

/// Returns whether a command changes users. It must not be repeated, because its effect or its reply depends on
/// the users that it finds, and its commit can outlive the node.
pub(super) fn changes_users(spec: &CommandSpec) -> bool {
    matches!(spec.name, "acl|setuser" | "acl|deluser")
}

pub(super) fn complete_script_flush(client: &mut Client, backend: &mut Backend, operations: Range<usize>) {
    if operations.clone().all(|index| error_text(client.batch.reply(index)).is_none()) {
        *lock(&backend.shared.scripts) = ScriptCache::default();
        backend.links.values_mut().for_each(|link| link.scripts.clear());
    }
    merge::complete(client, backend, operations, &Merge::AllSucceeded);
}

fn push_by_policy(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    if !covers_all_shards(spec) {
        return Err(unsupported(spec.name));
    }
    let is_special = spec.tips.contains(&"response_policy:special");
    if is_special && backend.options.is_sharded {
        return Err(unsupported(spec.name));
    }
    // A report that cannot be merged describes the primary.
    let covers_replicas = spec.tips.contains(&"request_policy:all_nodes") && !is_special;
    let routes = if covers_replicas { backend.routes.all_nodes() } else { backend.routes.all_shards() };
    let merge =
        if is_special { Merge::AllSucceeded } else { Merge::from_policy(spec).unwrap_or(Merge::Concatenate) };
    push_to(client, &routes, spec, args, merge);
    Ok(())
}

/// Sends a command that must cover every key to all shards.
fn push_for_keyspace(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
    merge: Merge,
) {
    if !backend.options.is_sharded {
        return push_to(client, &backend.routes.all_shards(), spec, args, merge);
    }
    let start = client.batch.position();
    client.batch.copy_args(args);
    client.push_fan_out(backend, (start, args.len()), kind_and_lane(spec), Completion::Merge(merge).into());
}

fn kind_and_lane(spec: &CommandSpec) -> (Kind, Lane) {
    let kind = if changes_users(spec) {
        Kind::Unrepeatable
    } else if spec.flags.intersects(Flags::WRITE | Flags::READONLY) {
        kind_of(spec)
    } else {
        Kind::Idempotent
    };
    // KILL must not wait behind the script that it ends, and FLUSHALL may wait for the disk.
    let is_private = spec.flags.contains(Flags::ALLOW_BUSY) || spec.name == "flushall" || awaits_commit(spec);
    (kind, if is_private { Lane::Private } else { Lane::Shared })
}

/// Sends a command to each route, after the client's earlier commands and before its later ones.
fn push_to(client: &mut Client, routes: &[Route], spec: &CommandSpec, args: Args<'_>, merge: Merge) {
    let (kind, lane) = kind_and_lane(spec);
    let batch = &mut client.batch;
    let (first, start) = (batch.operations.len(), batch.position());
    batch.copy_args(args);
    for route in routes {
        batch.push(Operation { lane, ..Operation::new(*route, kind) }, start, args.len());
    }
    let completion =
        if spec.name == "script|flush" { Completion::ScriptsFlushed } else { Completion::Merge(merge) };
    batch.barrier_from(first, completion.into());
}
