//! GETORLOCK is GET, and stores a lock under a key that is missing: of all clients that miss it, one is told to load the value.
//!
//! It is a read, and so is never refused or kept waiting for being a write. The lock is stored only where the client's own
//! SET would be run and answered at once. Elsewhere the answer is a plain miss, and the client's SET finds out why.

use super::READ;
use super::set::{replicate_set, store};
use crate::acl::Request;
use crate::command_table::{Entry, Flags, Group, KeySpec};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::commands::expiry::{TimeForm, positive_deadline};
use crate::commands::text::reply_value;
use crate::keyspace::NewExpiry;
use crate::memory_limit;
use crate::ownership::cluster_slot;

/// GETORLOCK key lock milliseconds
fn getorlock(call: &mut Call<'_>) -> CommandResult {
    let expiry = NewExpiry::At(positive_deadline(call, 3, TimeForm::MILLISECONDS)?);
    let key = call.key(1);
    if let Some(entry) = call.keys.read(&key) {
        return reply_value(call.reply, &entry);
    }
    // SET may have been renamed, or another command to it.
    let set = call.server.command(call.session, b"set").filter(|set| set.spec.name == "set");
    if set.is_some_and(|set| is_allowed(call, set) && is_prompt(call, set)) {
        store(call, 1, 2, expiry);
        replicate_set(call, 2, expiry, b"PXAT");
        call.reply.integer(1);
    } else {
        call.reply.null();
    }
    Ok(())
}

/// Whether the dispatcher would neither refuse nor redirect the client's SET. Nothing is counted or logged if it would, as
/// the client has sent none. Our arguments stand for SET's: key and value are in the same places.
fn is_allowed(call: &Call<'_>, set: Entry) -> bool {
    let (server, session, keyspace) = (&*call.server, &*call.session, &*call.keys.keyspace);
    let is_served = || {
        cluster_slot(&server.topology, call.now, keyspace, session, set.spec, call.args, call.first_key)
            .is_ok()
    };
    session.user.check(&Request::new(set, call.args, session.db, keyspace.database_count())).is_ok()
        && (!server.identity.cluster || is_served())
        // What could be evicted was, before this command.
        && !memory_limit::is_exceeded(keyspace, server)
        && server.permit_now::<false>(session, call.reply.protocol, set.spec, set.spec.flags).is_ok()
}

/// Whether neither the client's SET nor its reply would wait. An image keeps no SET waiting: it needs no key that is new.
fn is_prompt(call: &Call<'_>, set: Entry) -> bool {
    let server = &*call.server;
    !(server.is_paused_for(set.spec.flags, call.slot)
        || server.migrations.may_hold()
        || server.defers_writes(call.session))
}

/// Scripts and transactions are checked as a whole, by the flags of their commands: one that only reads must stay so.
const ALONE: Flags = Flags::NOSCRIPT.union(Flags::NO_MULTI);

/// The rows of this file.
pub(super) const TABLE: &[Command] = &[Command::new("getorlock", 4, Group::String, getorlock)
    .flags(Flags::READONLY.union(Flags::FAST).union(ALONE))
    .keys(&[KeySpec::one(1, READ).notes("The lock is stored only for who may SET the key.")])
    .usage("key lock milliseconds")
    .about("9.1.0", "Give the string that a key holds; if there is none, try to store a lock that expires.")];
