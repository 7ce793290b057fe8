//! HSETEX, HGETEX and HGETDEL: set or get fields and, in the same command, change their expiry or delete
//! them.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::keyspace::NewExpiry;

use super::edit::HashEdit;
use super::expire::{
    NUMFIELDS_MISMATCH_ERROR, find_fields_keyword, parse_fields_clause, parse_numfields, replicate_deadline,
};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::shared::edit_outcome::finish_edit;
use crate::shared::expiry::{ExpiryOption, parse_non_negative_deadline};
use crate::shared::options::{Condition, Options, OptionsCommand};

/// Parses the options before FIELDS and returns them with the index of the first field. Each field takes
/// `width` arguments.
///
/// # Errors
/// Fails if an option is unknown or conflicts with another, or if `numfields` is not an integer or does not
/// match the remaining arguments.
fn parse_options_and_fields<'a>(
    call: &Call<'a>,
    command: OptionsCommand,
    width: usize,
) -> Result<(Options<'a>, usize), CommandError> {
    let keyword_index = find_fields_keyword(call, 1).ok_or(NUMFIELDS_MISMATCH_ERROR)?;
    let options = Options::parse(call.args, 2, keyword_index, command)?;
    let (first, count) = parse_numfields(call, keyword_index)?;
    let remaining = i64::try_from(call.args.len() - first).ok().filter(|length| *length > 0);
    if count <= 0 || count.checked_mul(width as i64) != remaining {
        return Err(NUMFIELDS_MISMATCH_ERROR);
    }
    Ok((options, first))
}

/// Converts an expiry option into the new expiry of the affected fields.
///
/// # Errors
/// Fails if the time is not an integer, is negative or overflows.
fn new_expiry(call: &Call<'_>, option: ExpiryOption) -> Result<NewExpiry, CommandError> {
    match option {
        ExpiryOption::Unspecified | ExpiryOption::Persist => Ok(NewExpiry::None),
        ExpiryOption::Keep => Ok(NewExpiry::Keep),
        ExpiryOption::At { format: form, index } => {
            parse_non_negative_deadline(call, index, form).map(NewExpiry::At)
        }
    }
}

/// Returns whether `expiry` is already in the past, so that the field must be deleted instead.
fn is_expired(call: &Call<'_>, expiry: NewExpiry) -> bool {
    matches!(expiry, NewExpiry::At(deadline_ms) if call.keys.is_already_expired(deadline_ms))
}

/// HSETEX key [NX | XX] [FNX | FXX]
/// [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | KEEPTTL]
/// FIELDS numfields field value [field value ...]
fn hsetex(call: &mut Call<'_>) -> CommandResult {
    let (options, first) = parse_options_and_fields(call, OptionsCommand::HSetEx, 2)?;
    let key = call.key(1);
    let exists = call.keys.collection_for_write(&key, pycluster_store::keyspace::ValueType::Hash)?.is_some();
    if !key_condition_holds(options.condition, exists) {
        call.reply.integer(0);
        return Ok(());
    }
    let expiry = new_expiry(call, options.expiry)?;
    let is_expired = is_expired(call, expiry);
    let count = call.args.len();
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    for index in (first..count).step_by(2) {
        let present = hash.field(call.args.get(index)).is_some();
        if !key_condition_holds(options.field_condition, present) {
            call.reply.integer(0);
            return Ok(());
        }
    }
    let mut removed = Vec::new();
    let mut recreated = Vec::new();
    for index in (first..count).step_by(2) {
        let name = call.args.get(index);
        if is_expired {
            if hash.remove(name) {
                removed.push(name);
            }
        } else {
            if expiry == NewExpiry::Keep && hash.has_expired_field(name) {
                recreated.push(name);
            }
            hash.put(name, call.args.get(index + 1), expiry);
        }
    }
    let edited = hash.finish();
    // Even if the fields expire immediately, publish the events as though they had been stored.
    if is_expired && !exists {
        call.record_extra_event(EventClass::NEW, "new", &key);
    }
    call.record_change(EventClass::HASH, "hset", &key);
    if let NewExpiry::At(_) = expiry {
        call.record_extra_event(EventClass::HASH, "hexpire", &key);
    }
    if is_expired {
        call.keys.keyspace.stats.expired_fields += (count - first) as u64 / 2;
        call.record_extra_event(EventClass::HASH, "hexpired", &key);
        if !exists {
            call.record_extra_event(EventClass::GENERIC, "del", &key);
        }
    }
    if is_expired {
        call.replicate_fields(&[b"HDEL", key.bytes], &removed);
    } else {
        replicate_set(call, expiry, options.expiry.replicated_keyword(call.args), first);
        // A replica may still hold fields that have expired here, and KEEPTTL would preserve their old
        // expiry.
        if !recreated.is_empty() {
            call.replicate_counted_fields(&[b"HPERSIST", key.bytes], &recreated);
        }
    }
    finish_edit(call, &key, edited);
    call.reply.integer(1);
    Ok(())
}

/// Replicates the fields from argument `first` on as an HSETEX without conditions, since this node has
/// already checked the conditions. `keyword` is the keyword that precedes the deadline.
fn replicate_set(call: &mut Call<'_>, expiry: NewExpiry, keyword: &[u8], first: usize) {
    if !call.is_replicated {
        return;
    }
    let mut digits = itoa::Buffer::new();
    let mut args: Vec<&[u8]> = vec![b"HSETEX", call.args.get(1)];
    match expiry {
        NewExpiry::None => {}
        NewExpiry::Keep => args.push(b"KEEPTTL"),
        NewExpiry::At(deadline_ms) => args.extend([keyword, digits.format(deadline_ms).as_bytes()]),
    }
    // A key named FIELDS is parsed as the keyword; do not emit it twice.
    args.extend(call.args.iter_from((first - 2).max(2)));
    call.replicate(&args);
}

fn key_condition_holds(condition: Condition<'_>, exists: bool) -> bool {
    match condition {
        Condition::Missing => !exists,
        Condition::Exists => exists,
        Condition::Always | Condition::Compares(_) => true,
    }
}

/// HGETEX key [EX seconds | PX milliseconds | EXAT unix-seconds | PXAT unix-milliseconds | PERSIST]
/// FIELDS numfields field [field ...]
fn hgetex(call: &mut Call<'_>) -> CommandResult {
    let (options, first) = parse_options_and_fields(call, OptionsCommand::HGetEx, 1)?;
    let key = call.key(1);
    call.keys.collection(&key, pycluster_store::keyspace::ValueType::Hash)?;
    let expiry = new_expiry(call, options.expiry)?;
    let is_expired = is_expired(call, expiry);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    call.reply.array(call.args.len() - first);
    let mut changed = Vec::new();
    for name in call.args.iter_from(first) {
        let Some(field) = hash.field(name) else {
            call.reply.null();
            continue;
        };
        call.reply.bulk(field.value);
        let expires = field.expiry_ms.is_some();
        let has_changed = match expiry {
            NewExpiry::At(_) if is_expired => hash.remove(name),
            NewExpiry::At(deadline_ms) => hash.set_expiry(name, Some(deadline_ms)),
            NewExpiry::None if options.expiry == ExpiryOption::Persist && expires => {
                hash.set_expiry(name, None)
            }
            NewExpiry::None | NewExpiry::Keep => false,
        };
        if has_changed {
            changed.push(name);
        }
    }
    if !changed.is_empty() {
        let edited = hash.finish();
        let event = match expiry {
            NewExpiry::At(_) if is_expired => "hexpired",
            NewExpiry::At(_) => "hexpire",
            NewExpiry::None | NewExpiry::Keep => "hpersist",
        };
        if is_expired {
            call.keys.keyspace.stats.expired_fields += changed.len() as u64;
        }
        call.record_change(EventClass::HASH, event, &key);
        match expiry {
            NewExpiry::At(deadline_ms) => {
                replicate_deadline(call, (!is_expired).then_some(deadline_ms), &changed)
            }
            NewExpiry::None | NewExpiry::Keep => {
                call.replicate_counted_fields(&[b"HPERSIST", key.bytes], &changed);
            }
        }
        finish_edit(call, &key, edited);
    }
    Ok(())
}

/// HGETDEL key FIELDS numfields field [field ...]
fn hgetdel(call: &mut Call<'_>) -> CommandResult {
    let first = parse_fields_clause(call, NUMFIELDS_MISMATCH_ERROR)?;
    let key = call.key(1);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    call.reply.array(call.args.len() - first);
    let mut removed = Vec::new();
    for name in call.args.iter_from(first) {
        match hash.field(name) {
            Some(field) => call.reply.bulk(field.value),
            None => call.reply.null(),
        }
        if hash.remove(name) {
            removed.push(name);
        }
    }
    if !removed.is_empty() {
        let edited = hash.finish();
        call.record_change(EventClass::HASH, "hdel", &key);
        call.replicate_fields(&[b"HDEL", key.bytes], &removed);
        finish_edit(call, &key, edited);
    }
    Ok(())
}

const READ_WRITE_KEY_FLAGS: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS);

pub(super) const TABLE: &[Command] = &[
    Command::new("hsetex", -6, Group::Hash, hsetex)
        .flags(Flags::WRITE.union(Flags::DENYOOM).union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage(
            "key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
             PXAT unix-time-milliseconds | KEEPTTL] FIELDS numfields field value [field value ...]",
        )
        .with_docs("9.0.0", "Set hash fields, optionally with conditions and an expiry."),
    Command::new("hgetex", -5, Group::Hash, hgetex)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_WRITE_KEY_FLAGS.union(KeyFlags::UPDATE))])
        .usage(
            "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | \
             PXAT unix-time-milliseconds | PERSIST] FIELDS numfields field [field ...]",
        )
        .with_docs("9.0.0", "Return the values of hash fields and optionally set or clear their expiry."),
    Command::new("hgetdel", -5, Group::Hash, hgetdel)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, READ_WRITE_KEY_FLAGS.union(KeyFlags::DELETE))])
        .usage("key FIELDS numfields field [field ...]")
        .with_docs("9.1.0", "Delete hash fields and return their values."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hsetex_sets_nothing_unless_all_key_and_field_conditions_hold() {
        Node::standalone().expect(&[
            ("HSETEX h XX FIELDS 1 a 1", ":0\r\n"),
            ("HSETEX h FXX FIELDS 1 a 1", ":0\r\n"),
            ("EXISTS h", ":0\r\n"),
            ("HSETEX h FNX EX 100 FIELDS 2 a 1 b 2", ":1\r\n"),
            ("HSETEX h FNX FIELDS 2 c 1 b 2", ":0\r\n"),
            ("HSETEX h FXX KEEPTTL FIELDS 2 a 3 b 4", ":1\r\n"),
            ("HTTL h FIELDS 3 a b c", "*3\r\n:100\r\n:100\r\n:-2\r\n"),
            ("HSETEX h FIELDS 1 a 5", ":1\r\n"),
            ("HGETEX h PERSIST FIELDS 2 a b", "*2\r\n$1\r\n5\r\n$1\r\n4\r\n"),
            ("HTTL h FIELDS 2 a b", "*2\r\n:-1\r\n:-1\r\n"),
            ("HGETDEL h FIELDS 3 a a b", "*3\r\n$1\r\n5\r\n$-1\r\n$1\r\n4\r\n"),
            ("EXISTS h", ":0\r\n"),
            ("HSETEX h EX 0 FIELDS 1 a 1", ":1\r\n"),
            ("EXISTS h", ":0\r\n"),
        ]);
    }
}
