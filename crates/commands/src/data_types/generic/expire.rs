//! Commands that set, remove and query key expiry.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_resp::truncate_at_nul;

use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::expiry::{TimeFormat, parse_any_deadline, remove_as_expired};

/// The NX, XX, GT and LT conditions on the current expiry.
#[derive(Clone, Copy, Default)]
pub(crate) struct ExpireConditions {
    /// NX: only if there is no expiry.
    nx: bool,
    /// XX: only if there is an expiry.
    xx: bool,
    /// GT: only if the new expiry is later.
    gt: bool,
    /// LT: only if the new expiry is earlier.
    lt: bool,
}

impl ExpireConditions {
    /// Parses the conditions in arguments `3..end`.
    ///
    /// # Errors
    /// Fails if an option is unknown or conflicts with another.
    pub(crate) fn parse(call: &Call<'_>, end: usize) -> Result<Self, CommandError> {
        let mut conditions = Self::default();
        for index in 3..end {
            let flag = match index {
                index if call.is_keyword(index, "NX") => &mut conditions.nx,
                index if call.is_keyword(index, "XX") => &mut conditions.xx,
                index if call.is_keyword(index, "GT") => &mut conditions.gt,
                index if call.is_keyword(index, "LT") => &mut conditions.lt,
                _ => {
                    let option = truncate_at_nul(call.args.get(index));
                    return Err(CommandError::new([b"ERR Unsupported option ", option].concat()));
                }
            };
            *flag = true;
        }
        if conditions.nx && (conditions.xx || conditions.gt || conditions.lt) {
            return Err(CommandError::from_static(
                "ERR NX and XX, GT or LT options at the same time are not compatible",
            ));
        }
        if conditions.gt && conditions.lt {
            return Err(CommandError::from_static(
                "ERR GT and LT options at the same time are not compatible",
            ));
        }
        Ok(conditions)
    }

    /// Returns whether a key or field with expiry `current_ms` may get expiry `new_ms`. A missing expiry
    /// counts as infinitely late.
    pub(crate) fn are_met(self, current_ms: Option<i64>, new_ms: i64) -> bool {
        !(self.nx && current_ms.is_some()
            || self.xx && current_ms.is_none()
            || self.gt && current_ms.is_none_or(|current_ms| new_ms <= current_ms)
            || self.lt && current_ms.is_some_and(|current_ms| new_ms >= current_ms))
    }
}

/// EXPIRE key seconds [NX | XX | GT | LT]
fn expire(call: &mut Call<'_>) -> CommandResult {
    set_deadline(call, TimeFormat::SECONDS)
}

/// PEXPIRE key milliseconds [NX | XX | GT | LT]
fn pexpire(call: &mut Call<'_>) -> CommandResult {
    set_deadline(call, TimeFormat::MILLISECONDS)
}

/// EXPIREAT key unix-seconds [NX | XX | GT | LT]
fn expireat(call: &mut Call<'_>) -> CommandResult {
    set_deadline(call, TimeFormat::UNIX_SECONDS)
}

/// PEXPIREAT key unix-milliseconds [NX | XX | GT | LT]
fn pexpireat(call: &mut Call<'_>) -> CommandResult {
    set_deadline(call, TimeFormat::UNIX_MILLISECONDS)
}

fn set_deadline(call: &mut Call<'_>, form: TimeFormat) -> CommandResult {
    let conditions = ExpireConditions::parse(call, call.args.len())?;
    let deadline_ms = parse_any_deadline(call, 2, form)?;
    let key = call.key(1);
    let applies = match call.keys.read_for_write(&key) {
        Some(entry) => conditions.are_met(entry.expiry_ms(), deadline_ms),
        None => false,
    };
    let is_deletion = call.keys.is_already_expired(deadline_ms);
    if is_deletion {
        call.server.await_deletion(call.session);
    }
    if applies && is_deletion {
        remove_as_expired(call, &key);
    } else if applies {
        call.keys.set_expiry(&key, Some(deadline_ms));
        call.record_change(EventClass::GENERIC, "expire", &key);
        call.replicate_expiry(&key, deadline_ms);
    }
    call.reply.integer(i64::from(applies));
    Ok(())
}

/// PERSIST key
fn persist(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let expires = call.keys.read_for_write(&key).is_some_and(|entry| entry.expiry_ms().is_some());
    if expires {
        call.keys.set_expiry(&key, None);
        call.record_change(EventClass::GENERIC, "persist", &key);
    }
    call.reply.integer(i64::from(expires));
    Ok(())
}

/// TTL key
fn ttl(call: &mut Call<'_>) -> CommandResult {
    reply_deadline(call, TimeFormat::SECONDS)
}

/// PTTL key
fn pttl(call: &mut Call<'_>) -> CommandResult {
    reply_deadline(call, TimeFormat::MILLISECONDS)
}

/// EXPIRETIME key
fn expiretime(call: &mut Call<'_>) -> CommandResult {
    reply_deadline(call, TimeFormat::UNIX_SECONDS)
}

/// PEXPIRETIME key
fn pexpiretime(call: &mut Call<'_>) -> CommandResult {
    reply_deadline(call, TimeFormat::UNIX_MILLISECONDS)
}

/// Replies with the key's expiry in the given `form`: -1 if it has no expiry, -2 if the key does not exist.
fn reply_deadline(call: &mut Call<'_>, form: TimeFormat) -> CommandResult {
    // Count a keyspace hit or miss, but do not update the key's LRU/LFU data.
    call.keys.touch = false;
    let key = call.key(1);
    let answer = match call.keys.read(&key).map(|entry| entry.expiry_ms()) {
        None => -2,
        Some(None) => -1,
        Some(Some(deadline_ms)) => form.convert_deadline(deadline_ms, call.now.unix_ms()),
    };
    call.reply.integer(answer);
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::FAST);
const READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);
const UPDATE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))];
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
const NONDETERMINISTIC_TIPS: &[&str] = &["nondeterministic_output"];

pub(super) const TABLE: &[Command] = &[
    Command::new("expire", -3, Group::Generic, expire)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key seconds [NX | XX | GT | LT]")
        .with_docs("1.0.0", "Set a key's time to live in seconds."),
    Command::new("pexpire", -3, Group::Generic, pexpire)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key milliseconds [NX | XX | GT | LT]")
        .with_docs("2.6.0", "Set a key's time to live in milliseconds."),
    Command::new("expireat", -3, Group::Generic, expireat)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key unix-time-seconds [NX | XX | GT | LT]")
        .with_docs("1.2.0", "Expire a key at a Unix time given in seconds."),
    Command::new("pexpireat", -3, Group::Generic, pexpireat)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key unix-time-milliseconds [NX | XX | GT | LT]")
        .with_docs("2.6.0", "Expire a key at a Unix time given in milliseconds."),
    Command::new("persist", 2, Group::Generic, persist)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key")
        .with_docs("2.2.0", "Clear a key's time to live."),
    Command::new("ttl", 2, Group::Generic, ttl)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .tips(NONDETERMINISTIC_TIPS)
        .usage("key")
        .with_docs("1.0.0", "Return a key's remaining time to live in seconds."),
    Command::new("pttl", 2, Group::Generic, pttl)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .tips(NONDETERMINISTIC_TIPS)
        .usage("key")
        .with_docs("2.6.0", "Return a key's remaining time to live in milliseconds."),
    Command::new("expiretime", 2, Group::Generic, expiretime)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage("key")
        .with_docs("7.0.0", "Return a key's expiry as a Unix time in seconds."),
    Command::new("pexpiretime", 2, Group::Generic, pexpiretime)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage("key")
        .with_docs("7.0.0", "Return a key's expiry as a Unix time in milliseconds."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn gt_and_lt_treat_a_missing_expiry_as_infinite() {
        Node::standalone().expect(&[
            ("SET k v", "+OK\r\n"),
            ("EXPIRE k 10 GT", ":0\r\n"),
            ("EXPIRE k 10 XX", ":0\r\n"),
            ("EXPIRE k 10 LT", ":1\r\n"),
            ("EXPIRE k 20 NX", ":0\r\n"),
            ("EXPIRE k 20 LT XX", ":0\r\n"),
            ("EXPIRE k 20 GT XX", ":1\r\n"),
            ("EXPIRE k 30 GT LT", "-ERR GT and LT options at the same time are not compatible\r\n"),
            ("EXPIRE k x NX XX", "-ERR NX and XX, GT or LT options at the same time are not compatible\r\n"),
            ("EXPIRE k 9223372036854775807", "-ERR invalid expire time in 'expire' command\r\n"),
            ("PEXPIRE k 9223372036854775807", "-ERR invalid expire time in 'pexpire' command\r\n"),
            ("TTL k", ":20\r\n"),
            ("EXPIRE k -1", ":1\r\n"),
            ("TTL k", ":-2\r\n"),
        ]);
    }

    #[test]
    fn key_is_removed_once_its_ttl_elapses() {
        let mut node = Node::standalone();
        node.expect(&[("SET k v PX 1499", "+OK\r\n"), ("TTL k", ":1\r\n")]);
        node.advance_ms(1_498);
        node.expect(&[("PTTL k", ":1\r\n"), ("TTL k", ":0\r\n"), ("GET k", "$1\r\nv\r\n")]);
        node.advance_ms(2);
        node.expect(&[("PERSIST k", ":0\r\n"), ("GET k", "$-1\r\n"), ("DBSIZE", ":0\r\n")]);
    }
}
