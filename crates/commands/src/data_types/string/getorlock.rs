//! GETORLOCK: a GET that stores a lock on a miss, so that only one of the clients that miss the key loads the
//! value.
//!
//! It is a read command, so it is never rejected or delayed as a write would be. The lock is stored only if a
//! SET from the same client would be executed and answered immediately. Otherwise the reply is a plain miss,
//! and the client learns the reason from its own SET.

use pycluster_protocol::{Entry, Flags, Group, KeySpec};
use pycluster_server::acl::Request;
use pycluster_server::cluster::ownership::cluster_slot;
use pycluster_server::limits::memory as memory_limit;
use pycluster_server::limits::write_priority::{WritePriority, refusal};
use pycluster_store::keyspace::NewExpiry;

use super::READ_KEY_FLAGS;
use super::set::{replicate_set, store};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::expiry::{TimeFormat, parse_positive_deadline};
use crate::shared::string_value::reply_value;

/// GETORLOCK key lock milliseconds
fn getorlock(call: &mut Call<'_>) -> CommandResult {
    let expiry = NewExpiry::At(parse_positive_deadline(call, 3, TimeFormat::MILLISECONDS)?);
    let key = call.key(1);
    if let Some(entry) = call.keys.read(&key) {
        return reply_value(call.reply, &entry);
    }
    // SET may have been renamed, or another command may have been renamed to SET.
    let set = call.server.commands.find(call.session, b"set").filter(|set| set.spec.name == "set");
    if set.is_some_and(|set| is_set_allowed(call, set) && would_run_immediately(call, set)) {
        store(call, 1, 2, expiry);
        replicate_set(call, 2, expiry, b"PXAT");
        call.reply.integer(1);
    } else {
        call.reply.null();
    }
    Ok(())
}

/// Returns whether the dispatcher would accept a SET from this client without an error or redirect. A denial
/// is not counted or logged, because the client sent no SET. The GETORLOCK arguments stand in for those of
/// SET, since the key and value have the same positions.
fn is_set_allowed(call: &Call<'_>, set: Entry) -> bool {
    let (server, session, keyspace) = (&*call.server, &*call.session, &*call.keys.keyspace);
    let owns_slot = || {
        cluster_slot(
            &server.ownership.topology,
            call.now,
            keyspace,
            session,
            set.spec,
            call.args,
            call.first_key,
        )
        .is_ok()
    };
    session.user.check(&Request::new(set, call.args, session.db, keyspace.database_count())).is_ok()
        && (!server.identity.cluster || owns_slot())
        // Eviction has already run before this command.
        && !memory_limit::is_exceeded(keyspace, server)
        && refusal(keyspace, server, WritePriority::Normal).is_none()
        && server.check_node_state::<false>(session, call.reply.protocol, set.spec, set.spec.flags).is_ok()
}

/// Returns whether a SET from this client would run and be answered without delay. A snapshot never delays
/// this SET, because it does not include new keys.
fn would_run_immediately(call: &Call<'_>, set: Entry) -> bool {
    let server = &*call.server;
    !(server.is_paused_for(set.spec.flags, call.slot)
        || server.ownership.migrations.may_block_writes()
        || server.defers_write_replies(call.session))
}

/// Not allowed in scripts or transactions. Both are checked up front by their commands' flags, so a read-only
/// script or transaction must never write.
const NO_SCRIPT_OR_MULTI_FLAGS: Flags = Flags::NOSCRIPT.union(Flags::NO_MULTI);

pub(super) const TABLE: &[Command] = &[Command::new("getorlock", 4, Group::String, getorlock)
    .flags(Flags::READONLY.union(Flags::FAST).union(NO_SCRIPT_OR_MULTI_FLAGS))
    .keys(&[KeySpec::one(1, READ_KEY_FLAGS)
        .notes("The lock is stored only if the client is allowed to SET the key.")])
    .usage("key lock milliseconds")
    .with_docs("9.1.0", "Return a key's string value; on a miss, try to store a lock with a time to live.")];
