//! Hash field expiry: HEXPIRE, HPERSIST, HTTL and their variants.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use super::edit::{HashEdit, read_hash};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::generic::expire::ExpireConditions;
use crate::shared::edit_outcome::finish_edit;
use crate::shared::expiry::{TimeFormat, parse_non_negative_deadline};

/// Reply code for a field that does not exist.
const NO_FIELD_CODE: i64 = -2;
/// Reply code for a field without an expiry.
const NO_EXPIRY_CODE: i64 = -1;

/// Parses `FIELDS numfields`, given the index of the keyword. Returns the index of the first field and
/// `numfields`.
///
/// # Errors
/// Fails if `numfields` is not an integer.
pub(super) fn parse_numfields(call: &Call<'_>, keyword_index: usize) -> Result<(usize, i64), CommandError> {
    Ok((keyword_index + 2, call.parse_integer(keyword_index + 1)?))
}

/// Returns the index of the FIELDS keyword, searching from argument `from`. The last argument is never a
/// match.
pub(super) fn find_fields_keyword(call: &Call<'_>, from: usize) -> Option<usize> {
    (from..call.args.len() - 1).find(|index| call.is_keyword(*index, "FIELDS"))
}

/// The error for a `numfields` that does not match the number of fields given.
pub(super) const NUMFIELDS_MISMATCH_ERROR: CommandError = CommandError::from_static(
    "ERR numfields should be greater than 0 and match the provided number of fields",
);

/// Parses `FIELDS numfields` at arguments 2 and 3 and returns the index of the first field.
///
/// # Errors
/// Fails if the keyword is missing or `numfields` is not an integer. Returns `wrong_count` if `numfields`
/// does not match the number of fields.
pub(super) fn parse_fields_clause(call: &Call<'_>, wrong_count: CommandError) -> Result<usize, CommandError> {
    if !call.is_keyword(2, "FIELDS") {
        return Err(CommandError::SYNTAX);
    }
    let (first, count) = parse_numfields(call, 2)?;
    if count <= 0 || count != (call.args.len() - first) as i64 { Err(wrong_count) } else { Ok(first) }
}

/// HEXPIRE key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
fn hexpire(call: &mut Call<'_>) -> CommandResult {
    set_deadlines(call, TimeFormat::SECONDS)
}

/// HPEXPIRE key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
fn hpexpire(call: &mut Call<'_>) -> CommandResult {
    set_deadlines(call, TimeFormat::MILLISECONDS)
}

/// HEXPIREAT key unix-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
fn hexpireat(call: &mut Call<'_>) -> CommandResult {
    set_deadlines(call, TimeFormat::UNIX_SECONDS)
}

/// HPEXPIREAT key unix-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]
fn hpexpireat(call: &mut Call<'_>) -> CommandResult {
    set_deadlines(call, TimeFormat::UNIX_MILLISECONDS)
}

/// Sets the expiry of fields. Replies per field: 1 if the expiry was set, 2 if it is in the past and the
/// field was deleted, 0 if a condition was not met, -2 if the field does not exist.
fn set_deadlines(call: &mut Call<'_>, form: TimeFormat) -> CommandResult {
    let keyword_index = find_fields_keyword(call, 3).ok_or(NUMFIELDS_MISMATCH_ERROR)?;
    let conditions = ExpireConditions::parse(call, keyword_index)?;
    let (first, count) = parse_numfields(call, keyword_index)?;
    if count <= 0 || count != (call.args.len() - first) as i64 {
        return Err(NUMFIELDS_MISMATCH_ERROR);
    }
    let deadline_ms = parse_non_negative_deadline(call, 2, form)?;
    let is_expired = call.keys.is_already_expired(deadline_ms);
    let key = call.key(1);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    call.reply.array(count as usize);
    let mut changed = Vec::new();
    for name in call.args.iter_from(first) {
        let answer = match hash.field(name).map(|field| field.expiry_ms) {
            None => NO_FIELD_CODE,
            Some(current_ms) if !conditions.are_met(current_ms, deadline_ms) => 0,
            Some(_) if is_expired => {
                hash.remove(name);
                2
            }
            Some(_) => {
                hash.set_expiry(name, Some(deadline_ms));
                1
            }
        };
        if answer > 0 {
            changed.push(name);
        }
        call.reply.integer(answer);
    }
    if !changed.is_empty() {
        let edited = hash.finish();
        if is_expired {
            call.keys.keyspace.stats.expired_fields += changed.len() as u64;
        }
        call.record_change(EventClass::HASH, if is_expired { "hexpired" } else { "hexpire" }, &key);
        replicate_deadline(call, (!is_expired).then_some(deadline_ms), &changed);
        finish_edit(call, &key, edited);
    }
    Ok(())
}

/// Replicates a new expiry for `fields` of the key in argument 1 as HPEXPIREAT. `None` means that the expiry
/// was in the past, which is replicated as HDEL.
pub(super) fn replicate_deadline(call: &mut Call<'_>, deadline_ms: Option<i64>, fields: &[&[u8]]) {
    let key = call.args.get(1);
    match deadline_ms {
        None => call.replicate_fields(&[b"HDEL", key], fields),
        Some(deadline_ms) => {
            let mut digits = itoa::Buffer::new();
            let deadline = digits.format(deadline_ms).as_bytes();
            call.replicate_counted_fields(&[b"HPEXPIREAT", key, deadline], fields);
        }
    }
}

/// HPERSIST key FIELDS numfields field [field ...]
fn hpersist(call: &mut Call<'_>) -> CommandResult {
    let first = parse_fields_clause(call, NUMFIELDS_MISMATCH_ERROR)?;
    let key = call.key(1);
    let mut hash = HashEdit::begin(&mut call.keys, key, &call.server.config)?;
    call.reply.array(call.args.len() - first);
    let mut changed = Vec::new();
    for name in call.args.iter_from(first) {
        let answer = match hash.field(name).map(|field| field.expiry_ms) {
            None => NO_FIELD_CODE,
            Some(None) => NO_EXPIRY_CODE,
            Some(Some(_)) => i64::from(hash.set_expiry(name, None)),
        };
        if answer > 0 {
            changed.push(name);
        }
        call.reply.integer(answer);
    }
    if !changed.is_empty() {
        let edited = hash.finish();
        finish_edit(call, &key, edited);
        call.record_change(EventClass::HASH, "hpersist", &key);
        call.replicate_counted_fields(&[b"HPERSIST", key.bytes], &changed);
    }
    Ok(())
}

/// HTTL key FIELDS numfields field [field ...]
fn httl(call: &mut Call<'_>) -> CommandResult {
    reply_deadlines(call, TimeFormat::SECONDS)
}

/// HPTTL key FIELDS numfields field [field ...]
fn hpttl(call: &mut Call<'_>) -> CommandResult {
    reply_deadlines(call, TimeFormat::MILLISECONDS)
}

/// HEXPIRETIME key FIELDS numfields field [field ...]
fn hexpiretime(call: &mut Call<'_>) -> CommandResult {
    reply_deadlines(call, TimeFormat::UNIX_SECONDS)
}

/// HPEXPIRETIME key FIELDS numfields field [field ...]
fn hpexpiretime(call: &mut Call<'_>) -> CommandResult {
    reply_deadlines(call, TimeFormat::UNIX_MILLISECONDS)
}

fn reply_deadlines(call: &mut Call<'_>, form: TimeFormat) -> CommandResult {
    let first = parse_fields_clause(call, CommandError::SYNTAX)?;
    let key = call.key(1);
    let hash = read_hash(&mut call.keys, &key)?;
    call.reply.array(call.args.len() - first);
    for name in call.args.iter_from(first) {
        call.reply.integer(match hash.and_then(|hash| hash.field(name)) {
            None => NO_FIELD_CODE,
            Some(field) => field
                .expiry_ms
                .map_or(NO_EXPIRY_CODE, |at_ms| form.convert_deadline(at_ms, call.now.unix_ms())),
        });
    }
    Ok(())
}

const WRITE_FLAGS: Flags = Flags::WRITE.union(Flags::FAST);
const READ_FLAGS: Flags = Flags::READONLY.union(Flags::FAST);
const UPDATE_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))];
const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];
const FIELDS_USAGE: &str = "key FIELDS numfields field [field ...]";

pub(super) const TABLE: &[Command] = &[
    Command::new("hexpire", -6, Group::Hash, hexpire)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]")
        .with_docs("9.0.0", "Set the time to live of hash fields in seconds."),
    Command::new("hpexpire", -6, Group::Hash, hpexpire)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]")
        .with_docs("9.0.0", "Set the time to live of hash fields in milliseconds."),
    Command::new("hexpireat", -6, Group::Hash, hexpireat)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]")
        .with_docs("9.0.0", "Expire hash fields at a Unix time given in seconds."),
    Command::new("hpexpireat", -6, Group::Hash, hpexpireat)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage("key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]")
        .with_docs("9.0.0", "Expire hash fields at a Unix time given in milliseconds."),
    Command::new("hpersist", -5, Group::Hash, hpersist)
        .flags(WRITE_FLAGS)
        .keys(UPDATE_KEY)
        .usage(FIELDS_USAGE)
        .with_docs("9.0.0", "Clear the time to live of hash fields."),
    Command::new("httl", -5, Group::Hash, httl)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage(FIELDS_USAGE)
        .with_docs("9.0.0", "Return the remaining time to live of hash fields in seconds."),
    Command::new("hpttl", -5, Group::Hash, hpttl)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage(FIELDS_USAGE)
        .with_docs("9.0.0", "Return the remaining time to live of hash fields in milliseconds."),
    Command::new("hexpiretime", -5, Group::Hash, hexpiretime)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage(FIELDS_USAGE)
        .with_docs("9.0.0", "Return the expiry of hash fields as Unix times in seconds."),
    Command::new("hpexpiretime", -5, Group::Hash, hpexpiretime)
        .flags(READ_FLAGS)
        .keys(READ_KEY)
        .usage(FIELDS_USAGE)
        .with_docs("9.0.0", "Return the expiry of hash fields as Unix times in milliseconds."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn field_is_removed_once_its_ttl_elapses() {
        let mut node = Node::standalone();
        node.expect(&[
            ("HSET h a 1 b 2", ":2\r\n"),
            ("HPEXPIRE h 1499 FIELDS 2 a none", "*2\r\n:1\r\n:-2\r\n"),
            ("OBJECT ENCODING h", "$9\r\nhashtable\r\n"),
            ("HTTL h FIELDS 3 a b none", "*3\r\n:1\r\n:-1\r\n:-2\r\n"),
        ]);
        node.advance_ms(1_498);
        node.expect(&[("HPTTL h FIELDS 1 a", "*1\r\n:1\r\n"), ("HGET h a", "$1\r\n1\r\n")]);
        node.advance_ms(2);
        node.expect(&[
            ("HGET h a", "$-1\r\n"),
            ("HGETALL h", "*2\r\n$1\r\nb\r\n$1\r\n2\r\n"),
            ("HDEL h a", ":0\r\n"),
            ("HPERSIST h FIELDS 1 a", "*1\r\n:-2\r\n"),
            ("HSET h a 3", ":1\r\n"),
            ("HTTL h FIELDS 1 a", "*1\r\n:-1\r\n"),
        ]);
    }

    #[test]
    fn past_expiry_deletes_the_field_and_the_emptied_hash() {
        Node::standalone().expect(&[
            ("HSET h a 1 b 2", ":2\r\n"),
            ("HEXPIRE h 0 XX FIELDS 1 a", "*1\r\n:0\r\n"),
            ("HEXPIRE h 100 FIELDS 1 a", "*1\r\n:1\r\n"),
            ("HINCRBY h a 5", ":6\r\n"),
            ("HTTL h FIELDS 1 a", "*1\r\n:100\r\n"),
            ("HEXPIRE h 200 NX FIELDS 1 a", "*1\r\n:0\r\n"),
            ("HEXPIRE h 200 GT FIELDS 2 a b", "*2\r\n:1\r\n:0\r\n"),
            ("HEXPIREAT h 1 FIELDS 2 a b", "*2\r\n:2\r\n:2\r\n"),
            ("EXISTS h", ":0\r\n"),
            ("HEXPIRE h -1 FIELDS 1 a", "-ERR invalid expire time in 'hexpire' command\r\n"),
            ("HPERSIST h FIELDS 1 a", "*1\r\n:-2\r\n"),
        ]);
    }
}
