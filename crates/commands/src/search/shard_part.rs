//! The internal commands that run one shard's part of a search command for a coordinator.
//!
//! Each takes the protocol version and the ACL rules of the coordinator's client, followed by its command.
//!
//! FT._SHARDREAD is a read without keys, so in acknowledged mode it waits as KEYS does. The key of
//! FT._SHARDCHANGE is in slot 0, so the usual redirects and pauses apply.

use std::sync::Arc;

use pycluster_protocol::{Category, CommandError, Entry, Flags, KeyFlags, KeySpec};
use pycluster_resp::Protocol;
use pycluster_server::acl::{RuleContext, User};
use pycluster_server::clients::{SessionFlags, WaitReason};
use pycluster_server::cluster::search_coordinator::{ShardReply, join_list};

use super::sharded::parse_query;
use super::{local, queries, row};
use crate::call::{Call, CommandResult};
use crate::{Command, handler};

const NOT_INTERNAL_ERROR: CommandError =
    CommandError::from_static("NOPERM This command is for the cluster's own nodes");
const NOT_PRIMARY_ERROR: CommandError =
    CommandError::from_static("TRYAGAIN This node is not a serving primary");

type Payload = Result<Vec<u8>, CommandError>;

/// FT._SHARDREAD protocol rules command [arg ...]
fn read(call: &mut Call<'_>) -> CommandResult {
    reply_with_state(call, Flags::READONLY, |call, entry| {
        match call.spec.name {
            "ft._catalog" => Ok(call.keys.keyspace.search.catalog().encode()),
            "ft._list" | "ft.explain" | "ft.explaincli" | "ft.syndump" => run_handler(call, entry),
            // The coordinator has the cursor, and needs only the permission check.
            "ft.cursor" => queries::check_cursor_access(call).map(|()| Vec::new()),
            _ => read_index(call),
        }
    })
}

fn read_index(call: &mut Call<'_>) -> Payload {
    let given_name = call.args.get(1);
    let (name, definition) = call.keys.keyspace.search.catalog().resolve(given_name)?;
    local::check_access(call, definition)?;
    if call.spec.name == "ft.info" {
        let stats = local::stats(call, name)?.encode();
        return Ok(join_list(&[vec![stats, name.to_vec()], definition.to_args()].concat()));
    }
    if local::must_wait(call, given_name)? {
        return Ok(Vec::new());
    }
    match parse_query(call)? {
        Some(request) => Ok(local::run_request(call, given_name, &request, local::protocol(call))?.encode()),
        None => Ok(join_list(&local::tag_values(call, given_name, call.args.get(2))?)),
    }
}

/// FT._SHARDDELETE protocol rules FT.DROPINDEX index DD: deletes this shard's documents, but not the index.
fn delete(call: &mut Call<'_>) -> CommandResult {
    reply_with_state(call, Flags::WRITE, |call, _| {
        let (_, change) = local::check_change(call, &call.args.iter_from(0).collect::<Vec<_>>())?;
        local::delete_documents(call, &change.documents_of.ok_or(CommandError::SYNTAX)?)?;
        Ok(Vec::new())
    })
}

/// FT._SHARDCHANGE key protocol rules command [arg ...]: changes the catalog. The key selects the slot.
fn change(call: &mut Call<'_>) -> CommandResult {
    check_internal(call)?;
    run_for_client(call, 2, Flags::WRITE, run_handler)??;
    call.reply.ok();
    Ok(())
}

/// Runs the wrapped command, and replies with a [`ShardReply`].
fn reply_with_state(
    call: &mut Call<'_>,
    kind: Flags,
    run: fn(&mut Call<'_>, Entry) -> Payload,
) -> CommandResult {
    check_internal(call)?;
    let ownership = &call.server.ownership;
    if !ownership.topology.is_serving_primary() || call.server.replication.is_replica() {
        return Err(NOT_PRIMARY_ERROR);
    }
    // Another node may have been promoted. The coordinator can find it, so no consistency mode reads here.
    if ownership.lease.is_expired() {
        return Err(ownership.lease.error());
    }
    let result = match run_for_client(call, 1, kind, run)? {
        Err(error) if error.code() == b"LOADING" => return Err(error),
        result => result.map_err(|error| error.as_bytes().to_vec()),
    };
    if call.session.waiting == WaitReason::No {
        let topology = &call.server.ownership.topology;
        let reply = ShardReply {
            catalog_digest: call.keys.keyspace.search.catalog().digest(),
            slots: topology.shard_slots().clone(),
            has_open_slots: topology.has_open_slots(),
            result,
        };
        call.reply.bulk(&reply.encode());
    }
    Ok(())
}

/// Calls `run` as if the coordinator's client had sent the wrapped command to a standalone node. The protocol
/// version is argument `first`, and the command must have the flag `kind`.
fn run_for_client(
    call: &mut Call<'_>,
    first: usize,
    kind: Flags,
    run: fn(&mut Call<'_>, Entry) -> Payload,
) -> Result<Payload, CommandError> {
    check_internal(call)?;
    local::check_database(call)?;
    let (registry, args) = (call.server.commands.registry, call.args.skip(first + 2));
    let is_supported = |Entry { spec, .. }: &Entry| {
        let is_for_clients =
            spec.categories().contains(Category::SEARCH) && !spec.flags.contains(Flags::ADMIN);
        (is_for_clients || spec.name == "ft._catalog")
            && spec.flags.contains(kind)
            && spec.accepts_arg_count(args.len())
    };
    let entry = registry.find(args.get(0)).filter(is_supported).ok_or(CommandError::SYNTAX)?;
    let protocol = if call.args.get(first) == b"3" { Protocol::Resp3 } else { Protocol::Resp2 };
    let user = match call.args.get(first + 1) {
        b"" => Arc::clone(&call.session.user),
        rules => {
            let user =
                User::from_permission_rules(rules, RuleContext { commands: registry, all_channels: false });
            Arc::new(user.ok_or(CommandError::SYNTAX)?)
        }
    };
    let outer = (call.spec, call.args, call.slot, call.first_key, call.reply.protocol);
    (call.spec, call.args, call.slot, call.first_key, call.reply.protocol) =
        (entry.spec, args, None, None, protocol);
    let own_user = std::mem::replace(&mut call.session.user, user);
    call.session.flags.insert(SessionFlags::SEARCH_SHARD);
    let payload = run(call, entry);
    call.session.flags.remove(SessionFlags::SEARCH_SHARD);
    call.session.user = own_user;
    (call.spec, call.args, call.slot, call.first_key, call.reply.protocol) = outer;
    Ok(payload)
}

/// Runs a command's own handler, and returns its encoded reply.
fn run_handler(call: &mut Call<'_>, entry: Entry) -> Payload {
    let mark = call.reply.mark();
    let result = handler(entry.id)(call);
    let reply = call.reply.take_since(mark);
    result.map(|()| reply)
}

fn check_internal(call: &Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::INTERNAL) { Ok(()) } else { Err(NOT_INTERNAL_ERROR) }
}

const INTERNAL: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::NO_MULTI);

pub(super) const TABLE: &[Command] = &[
    row("ft._shardread", -4, INTERNAL.union(Flags::READONLY), read)
        .with_categories(Category::empty())
        .usage("protocol rules command [arg [arg ...]]")
        .with_docs("8.0.0", "Internal: run this shard's part of a search command."),
    row("ft._sharddelete", -4, INTERNAL.union(Flags::WRITE), delete)
        .with_categories(Category::empty())
        .usage("protocol rules command [arg [arg ...]]")
        .with_docs("8.0.0", "Internal: delete this shard's documents of a search index."),
    row("ft._shardchange", -5, INTERNAL.union(Flags::WRITE), change)
        .with_categories(Category::empty())
        .keys(&[KeySpec::one(1, KeyFlags::NOT_KEY)])
        .usage("key protocol rules command [arg [arg ...]]")
        .with_docs("8.0.0", "Internal: change the cluster's index definitions."),
];
