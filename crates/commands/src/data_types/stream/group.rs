//! XGROUP and XACK.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group as CommandGroup, KeyFlags, KeySpec};
use pycluster_store::collections::Object;
use pycluster_store::collections::stream::{Group, Stream, StreamId};

use super::access::{
    error_from_pieces, lookup_group_as_read, lookup_stream_mut, no_group_error, parse_id_or_min_max,
    parse_strict_id,
};
use super::{new_stream, store};
use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

/// CREATE and SETID accept each option once. Extra arguments are rejected only after the other checks have
/// passed.
const CREATE_ARGS_MAX: usize = 8;
const SETID_ARGS_MAX: usize = 7;

/// The options of CREATE and SETID.
#[derive(Default)]
struct Options {
    create_stream: bool,
    entries_read: Option<u64>,
}

impl Options {
    fn parse(call: &Call<'_>, is_create: bool) -> Result<Self, CommandError> {
        let mut options = Self::default();
        let mut index = 5;
        while index < call.args.len() {
            if is_create && call.is_keyword(index, "mkstream") {
                options.create_stream = true;
                index += 1;
            } else if index + 1 < call.args.len() && call.is_keyword(index, "entriesread") {
                options.entries_read = match call.parse_integer(index + 1)? {
                    -1 => None,
                    count => Some(u64::try_from(count).map_err(|_| {
                        CommandError::from_static("ERR value for ENTRIESREAD must be positive or -1")
                    })?),
                };
                index += 2;
            } else {
                return Err(unknown_subcommand_error(call));
            }
        }
        Ok(options)
    }
}

/// Returns the error for a subcommand that was given unrecognized arguments.
pub(super) fn unknown_subcommand_error(call: &Call<'_>) -> CommandError {
    let container = call.spec.name.split('|').next().unwrap_or_default().to_ascii_uppercase();
    let name = call.args.get(1);
    error_from_pieces(&[
        b"ERR unknown subcommand or wrong number of arguments for '",
        &name[..name.len().min(128)],
        b"'. Try ",
        container.as_bytes(),
        b" HELP.",
    ])
}

const NO_KEY_ERROR: CommandError = CommandError::from_static(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option \
     to create an empty stream automatically.",
);

/// XGROUP CREATE key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]
fn create(call: &mut Call<'_>) -> CommandResult {
    let options = Options::parse(call, true)?;
    let is_too_long = call.args.len() > CREATE_ARGS_MAX;
    let key = call.key(2);
    let (name, text) = (call.args.get(3), call.args.get(4));
    let found = lookup_stream_mut(&mut call.keys, &key)?;
    if found.is_none() && !options.create_stream {
        return Err(NO_KEY_ERROR);
    }
    if is_too_long {
        return Err(unknown_subcommand_error(call));
    }
    let last_id = match text {
        b"$" => found.as_ref().map_or(StreamId::MIN, |stream| stream.log.last_id),
        _ => parse_strict_id(text, 0)?,
    };
    let group = Group::new(last_id, options.entries_read);
    match found {
        Some(stream) => {
            if !stream.groups.add(name, group) {
                return Err(CommandError::from_static("BUSYGROUP Consumer Group name already exists"));
            }
            call.record_change_without_signal(EventClass::STREAM, "xgroup-create", &key);
        }
        None => {
            let mut stream = new_stream(call);
            stream.groups.add(name, group);
            store(call, &key, stream);
            call.record_change(EventClass::STREAM, "xgroup-create", &key);
        }
    }
    call.reply.ok();
    Ok(())
}

/// XGROUP SETID key group <id | $> [ENTRIESREAD entries-read]
fn setid(call: &mut Call<'_>) -> CommandResult {
    let options = Options::parse(call, false)?;
    let key = call.key(2);
    let text = call.args.get(4);
    let too_long = (call.args.len() > SETID_ARGS_MAX).then(|| unknown_subcommand_error(call));
    with_group(call, |log_last_id, group| {
        too_long.map_or(Ok(()), Err)?;
        group.last_id = match text {
            b"$" => log_last_id,
            _ => parse_id_or_min_max(text, 0)?,
        };
        group.entries_read = options.entries_read;
        Ok(())
    })?;
    call.record_change_without_signal(EventClass::STREAM, "xgroup-setid", &key);
    call.reply.ok();
    Ok(())
}

/// Calls `change` with the stream's last ID and the consumer group named by the arguments.
///
/// # Errors
/// Returns Redis's error if the stream or the group does not exist.
fn with_group<T>(
    call: &mut Call<'_>,
    change: impl FnOnce(StreamId, &mut Group) -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let key = call.key(2);
    let name = call.args.get(3);
    let Stream { log, groups, .. } = lookup_stream_mut(&mut call.keys, &key)?.ok_or(NO_KEY_ERROR)?;
    match groups.get_mut(name) {
        Some(group) => change(log.last_id, group),
        None => Err(no_group_error(key.bytes, name)),
    }
}

/// XGROUP DESTROY key group
fn destroy(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let name = call.args.get(3);
    let removed = lookup_stream_mut(&mut call.keys, &key)?.ok_or(NO_KEY_ERROR)?.groups.remove(name);
    call.reply.integer(i64::from(removed.is_some()));
    if let Some(group) = removed {
        call.keys.dispose(Object::Stream(Box::new(Stream::from_group(group))));
        call.record_change_without_signal(EventClass::STREAM, "xgroup-destroy", &key);
        // Wake the clients blocked on this group, so that they get an error.
        call.server.waiting.blocking.signal_key_ready(call.keys.db, &key);
    }
    Ok(())
}

/// XGROUP CREATECONSUMER key group consumer
fn createconsumer(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let (name, now_ms) = (call.args.get(4), call.now.unix_ms());
    let created = with_group(call, |_, group| {
        let created = group.find_consumer(name).is_none();
        if created {
            group.add_consumer(name, now_ms);
        }
        Ok(created)
    })?;
    if created {
        call.record_change_without_signal(EventClass::STREAM, "xgroup-createconsumer", &key);
    }
    call.reply.integer(i64::from(created));
    Ok(())
}

/// XGROUP DELCONSUMER key group consumer
fn delconsumer(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(2);
    let name = call.args.get(4);
    let pending = with_group(call, |_, group| {
        Ok(group.find_consumer(name).map(|consumer| group.remove_consumer(consumer)))
    })?;
    if pending.is_some() {
        call.record_change_without_signal(EventClass::STREAM, "xgroup-delconsumer", &key);
    }
    call.reply.integer(pending.unwrap_or(0) as i64);
    Ok(())
}

/// XACK key group id [id ...]
fn xack(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let args = call.args;
    let Some((_, group)) = lookup_group_as_read(&mut call.keys, &key, args.get(2))? else {
        call.reply.integer(0);
        return Ok(());
    };
    // Validate all IDs first, so that an error leaves the group unchanged.
    for text in args.iter_from(3) {
        parse_strict_id(text, 0)?;
    }
    let mut acknowledged = 0;
    for text in args.iter_from(3) {
        acknowledged += u64::from(group.acknowledge(parse_strict_id(text, 0)?));
    }
    call.dirty += acknowledged;
    call.reply.integer(acknowledged as i64);
    Ok(())
}

const fn subcommand(
    name: &'static str,
    arity: i32,
    handler: Handler,
    flags: Flags,
    keys: &'static [KeySpec],
) -> Command {
    Command::new(name, arity, CommandGroup::Stream, handler).flags(Flags::WRITE.union(flags)).keys(keys)
}

const INSERT_KEY: &[KeySpec] = &[KeySpec::one(2, KeyFlags::RW.union(KeyFlags::INSERT))];
const DELETE_KEY: &[KeySpec] = &[KeySpec::one(2, KeyFlags::RW.union(KeyFlags::DELETE))];
const UPDATE_KEY: &[KeySpec] = &[KeySpec::one(2, KeyFlags::RW.union(KeyFlags::UPDATE))];
const NO_FLAGS: Flags = Flags::empty();

pub(super) const TABLE: &[Command] = &[
    Command::container(
        "xgroup",
        CommandGroup::Stream,
        &[
            subcommand("xgroup|create", -5, create, Flags::DENYOOM, INSERT_KEY)
                .usage("key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]")
                .with_docs("5.0.0", "Create a consumer group that starts reading after the given ID."),
            subcommand("xgroup|createconsumer", 5, createconsumer, Flags::DENYOOM, INSERT_KEY)
                .usage("key group consumer")
                .with_docs("6.2.0", "Add a consumer to a group."),
            subcommand("xgroup|delconsumer", 5, delconsumer, NO_FLAGS, DELETE_KEY)
                .usage("key group consumer")
                .with_docs("5.0.0", "Remove a consumer from a group and discard its pending entries."),
            subcommand("xgroup|destroy", 4, destroy, NO_FLAGS, DELETE_KEY)
                .usage("key group")
                .with_docs("5.0.0", "Delete a consumer group."),
            help::row("xgroup|help", CommandGroup::Stream, "5.0.0"),
            subcommand("xgroup|setid", -5, setid, NO_FLAGS, UPDATE_KEY)
                .usage("key group <id | $> [ENTRIESREAD entries-read]")
                .with_docs("5.0.0", "Set the ID after which a consumer group continues reading."),
        ],
    )
    .with_docs("5.0.0", "Manage the consumer groups of a stream."),
    Command::new("xack", -4, CommandGroup::Stream, xack)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
        .usage("key group id [id ...]")
        .with_docs("5.0.0", "Acknowledge entries and return how many were pending."),
];
