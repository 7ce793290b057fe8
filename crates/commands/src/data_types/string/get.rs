//! GET, GETEX and GETDEL.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::{HashedKey, NewExpiry};

use super::{READ_AND_UPDATE_KEY_FLAGS, READ_KEY_FLAGS};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::expiry::{ExpiryOption, remove_as_expired};
use crate::shared::options::{Options, OptionsCommand};
use crate::shared::string_value::reply_value;

/// GET key
pub(super) fn get(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    reply_key_value(call, &key)
}

/// Replies with the string value of `key`, or null if the key does not exist.
#[inline]
pub(super) fn reply_key_value(call: &mut Call<'_>, key: &HashedKey<'_>) -> CommandResult {
    match call.keys.read(key) {
        Some(entry) => reply_value(call.reply, &entry),
        None => {
            call.reply.null();
            Ok(())
        }
    }
}

/// GETEX key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]
fn getex(call: &mut Call<'_>) -> CommandResult {
    let options = Options::parse(call.args, 2, call.args.len(), OptionsCommand::GetEx)?;
    let expiry = options.expiry.for_new_value(call)?;
    let key = call.key(1);
    let Some(entry) = call.keys.read(&key) else {
        call.reply.null();
        return Ok(());
    };
    reply_value(call.reply, &entry)?;
    let expires = entry.expiry_ms().is_some();
    match expiry {
        NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms) => {
            remove_as_expired(call, &key)
        }
        NewExpiry::At(deadline_ms) => {
            call.keys.set_expiry(&key, Some(deadline_ms));
            call.record_change(EventClass::GENERIC, "expire", &key);
            call.replicate_expiry(&key, deadline_ms);
        }
        NewExpiry::None if options.expiry == ExpiryOption::Persist && expires => {
            call.keys.set_expiry(&key, None);
            call.record_change(EventClass::GENERIC, "persist", &key);
            call.replicate(&[b"PERSIST", key.bytes]);
        }
        NewExpiry::None | NewExpiry::Keep => {}
    }
    Ok(())
}

/// GETDEL key
fn getdel(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    reply_key_value(call, &key)?;
    call.server.await_deletion(call.session);
    if call.keys.remove(&key) {
        call.record_change(EventClass::GENERIC, "del", &key);
        call.replicate(&[b"DEL", key.bytes]);
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("get", 2, Group::String, get)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_KEY_FLAGS)])
        .usage("key")
        .with_docs("1.0.0", "Return a key's string value."),
    Command::new("getex", -2, Group::String, getex)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_AND_UPDATE_KEY_FLAGS).notes("The command can change the key's expiry.")])
        .usage(
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT \
             unix-time-milliseconds | PERSIST]",
        )
        .with_docs("6.2.0", "Return a key's string value and optionally set or clear its expiry."),
    Command::new("getdel", 2, Group::String, getdel)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::DELETE))])
        .usage("key")
        .with_docs("6.2.0", "Delete a key and return its string value."),
];

#[cfg(test)]
mod tests {
    use crate::testing::{Node, START_MS};

    #[test]
    fn getex_updates_the_ttl_or_expires_the_key() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SET k v", "+OK\r\n"),
            ("GETEX k PX 1500", "$1\r\nv\r\n"),
            ("PTTL k", ":1500\r\n"),
            ("GETEX k PERSIST", "$1\r\nv\r\n"),
            ("PTTL k", ":-1\r\n"),
            ("GETEX k NX", "-ERR syntax error\r\n"),
        ]);
        let past_expiry = format!("GETEX k PXAT {}", START_MS - 1);
        node.expect(&[(past_expiry.as_str(), "$1\r\nv\r\n"), ("GET k", "$-1\r\n")]);
    }
}
