//! PING and ECHO.

use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::Protocol;
use pycluster_server::clients::SessionFlags;

use super::{BASE_FLAGS, row};
use crate::call::{Call, CommandResult};
use crate::memcached::apply_metadata_record;
use crate::{Command, once};

/// PING [message]
fn ping(call: &mut Call<'_>) -> CommandResult {
    let subscribed = call.session.flags.contains(SessionFlags::SUBSCRIBED);
    match call.args.len() {
        // A RESP2 subscriber expects every reply to be an array.
        1 | 2 if subscribed && call.reply.protocol == Protocol::Resp2 => {
            call.reply.array(2);
            call.reply.bulk(b"pong");
            call.reply.bulk(call.args.get(1));
        }
        1 => call.reply.simple("PONG"),
        2 => {
            if call.session.flags.contains(SessionFlags::PRIMARY) {
                call.server.replication.compare_with_sample(call.keys.keyspace, call.args.get(1));
            }
            call.reply.bulk(call.args.get(1));
        }
        _ => return Err(CommandError::wrong_arity(call.spec.name)),
    }
    Ok(())
}

/// ECHO message
fn echo(call: &mut Call<'_>) -> CommandResult {
    if call.keys.is_replaying()
        && !once::apply_message(call, call.args.get(1))
        && !apply_subscriptions_record(call)
        && !call.server.apply_disconnect_record(call.args.get(1))
    {
        apply_metadata_record(call, call.args.get(1));
    }
    match call.args.large_arg(1) {
        Some(message) => call.reply.bulk_shared(message),
        None => call.reply.bulk(call.args.get(1)),
    }
    Ok(())
}

/// Applies a record of moving subscriptions, unless it comes from the AOF. Returns true if it was applied.
fn apply_subscriptions_record(call: &mut Call<'_>) -> bool {
    let flags = call.session.flags;
    let is_applied = flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT)
        && !call.server.persistence.loading.is_active()
        && call.server.apply_subscriptions_record(call.args.get(1));
    if is_applied && flags.contains(SessionFlags::SLOT_IMPORT) && call.server.is_pausing_publishers() {
        // The cutover waits for this link's next reply.
        call.server.defer_subscribe_reply(call.session, call.reply.queue.len());
    }
    is_applied
}

pub(super) const TABLE: &[Command] = &[
    row("ping", -1, ping, Flags::FAST)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .usage("[message]")
        .with_docs("1.0.0", "Check that the server responds. Returns PONG or the message."),
    row("echo", 2, echo, BASE_FLAGS).usage("message").with_docs("1.0.0", "Return the message unchanged."),
];
