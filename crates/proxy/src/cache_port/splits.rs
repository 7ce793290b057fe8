//! Splits the cross-slot requests of cache libraries that other ports refuse: set operations, and Laravel's flush of
//! a cache tag. Like a split transaction, they are not atomic.

use std::ops::Range;

use indexmap::IndexSet;
use pycluster_hashing::sha1_hex;
use pycluster_protocol::CommandSpec;
use pycluster_resp::frames::{elements, string};
use pycluster_resp::slot::key_slot;
use pycluster_resp::{Arg, Args, Reply, parse_i64};

use super::Completion;
use crate::backend::Backend;
use crate::client::{Batch, Client, Kind, Operation};
use crate::redis::{Merge, check_last_request};
use crate::routes::Route;

/// The SHA-1 digest, without whitespace, of the script with which Laravel 12 flushes a tag. The script deletes its
/// keys. It also removes them, without the prefix that `ARGV[1]` matches, from the sorted sets in the other arguments.
const TAG_FLUSH_DIGEST: &[u8] = b"bf001b5c0e897a7cefcf2342d5236ccd1e90d7b9";
/// The sizes that the script can have with any indentation.
const TAG_FLUSH_BYTES: Range<usize> = 190..600;
/// The part of a tag's flush that concerns one sorted set. The arguments are the Lua pattern and the keys.
const UNTAG_SCRIPT: &[u8] =
    b"for index = 2, #ARGV do redis.call('ZREM', KEYS[1], (ARGV[index]:gsub(ARGV[1], ''))) end";

type Command = Vec<Vec<u8>>;

/// SUNION, SINTER or SDIFF, or their STORE variants.
#[derive(Debug)]
pub(crate) struct SetOperation {
    name: &'static str,
    destination: Option<Vec<u8>>,
}

/// Writes that run in steps. A step starts only after all writes of the previous step have succeeded.
#[derive(Debug)]
pub(crate) struct Steps {
    remaining: Vec<Vec<Write>>,
    response: Vec<u8>,
}

/// The commands for one key. Several commands run as a transaction.
#[derive(Clone, Debug)]
struct Write {
    route: Route,
    commands: Vec<Command>,
}

impl Write {
    fn new(key: &[u8], commands: &[&[&[u8]]]) -> Self {
        let commands = commands.iter().map(|args| args.iter().map(|arg| arg.to_vec()).collect()).collect();
        Self { route: Route::Slot(key_slot(key)), commands }
    }
}

/// Reads each set of a set operation. Returns false if the command is of another kind, or cannot be split.
pub(crate) fn push_set_operation(batch: &mut Batch, spec: &CommandSpec, args: Args<'_>) -> bool {
    let name = spec.name.strip_suffix("store").unwrap_or(spec.name);
    let destination = (name != spec.name).then(|| args.get(1).to_vec());
    let sources = args.iter_from(1 + usize::from(destination.is_some()));
    // Overwriting a source would lose the members that other clients have added since it was read.
    if !matches!(name, "sunion" | "sinter" | "sdiff")
        || sources.clone().any(|key| destination.as_deref() == Some(key))
    {
        return false;
    }
    let first = batch.operations.len();
    for key in sources {
        batch.push_command(Operation::new(Route::Slot(key_slot(key)), Kind::Read), &[name.as_bytes(), key]);
    }
    batch.barrier_from(first, Completion::Sets(Box::new(SetOperation { name, destination })).into());
    true
}

pub(super) fn complete_set_operation(
    client: &mut Client,
    operations: Range<usize>,
    operation: &SetOperation,
) {
    let replies: Vec<_> = operations.map(|index| client.batch.reply(index)).collect();
    if Merge::write_error(&replies, &mut client.output) {
        return;
    }
    let mut sets =
        replies.into_iter().map(|reply| elements(reply).filter_map(string).collect::<IndexSet<_>>());
    let mut members = sets.next().unwrap_or_default();
    for set in sets {
        match operation.name {
            "sunion" => members.extend(set),
            name => members.retain(|member| set.contains(member) == (name == "sinter")),
        }
    }
    let Some(key) = operation.destination.as_deref() else {
        client.output.set(members.len());
        return members.iter().for_each(|member| client.output.bulk(member));
    };
    let delete: &[&[u8]] = &[b"DEL", key];
    let add: Vec<&[u8]> = [b"SADD".as_slice(), key].into_iter().chain(members.iter().copied()).collect();
    let write =
        if members.is_empty() { Write::new(key, &[delete]) } else { Write::new(key, &[delete, &add]) };
    let response = format!(":{}\r\n", members.len()).into_bytes();
    push_steps(&mut client.batch, &[vec![write]], response);
}

/// Adds the operations of an EVAL if it is Laravel's flush of a tag, and returns whether it is.
pub(crate) fn push_tag_flush(client: &mut Client, backend: &Backend, args: Args<'_>) -> bool {
    let source = args.get(1);
    if !TAG_FLUSH_BYTES.contains(&source.len()) || memchr::memmem::find(source, b"ZREM").is_none() {
        return false;
    }
    let compact: Vec<u8> = source.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let key_count = parse_i64(args.get(2)).and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
    if sha1_hex(&compact) != TAG_FLUSH_DIGEST || key_count == 0 || key_count >= args.len().saturating_sub(4) {
        return false;
    }
    let (keys, pattern) = (args.iter_from(3).take(key_count), args.get(3 + key_count));
    let deletions: Vec<_> = keys.clone().map(|key| Write::new(key, &[&[b"DEL", key]])).collect();
    let removals = args.iter_from(4 + key_count).map(|tag| {
        let start: [&[u8]; 5] = [b"EVAL", UNTAG_SCRIPT, b"1", tag, pattern];
        Write::new(tag, &[&start.into_iter().chain(keys.clone()).collect::<Vec<_>>()])
    });
    let mut response = Reply::new(client.output.protocol);
    response.null();
    // An entry must not outlive its place in the tag. The first deletion covers a failure of a later step, and the
    // second one covers an entry that another client has stored in between.
    push_steps(&mut client.batch, &[deletions.clone(), removals.collect(), deletions], response.take_all());
    check_tag_flush(client, backend, args, key_count);
    true
}

/// Checks the permissions for the script, and for the commands that it calls.
fn check_tag_flush(client: &mut Client, backend: &Backend, args: Args<'_>, key_count: usize) {
    let owned = |args: &[&[u8]]| args.iter().map(|arg| Arg::from(arg.to_vec())).collect::<Vec<_>>();
    let removals = args.iter_from(4 + key_count).map(|tag| owned(&[b"ZREM", tag, b""]));
    let called: Vec<_> = removals.chain([owned(&[b"DEL", args.get(3)])]).collect();
    let registry = backend.options.commands.registry;
    let commands = called.iter().map(|command| Args::from_owned(command)).chain([args]);
    let commands = commands.filter_map(|args| Some((registry.find(args.get(0))?.spec, args)));
    check_last_request(client, backend, commands, false);
}

pub(super) fn complete_step(client: &mut Client, operations: Range<usize>, steps: &Steps) {
    let replies: Vec<_> = operations.map(|index| client.batch.reply(index)).collect();
    if Merge::write_error(&replies, &mut client.output) {
        return;
    }
    if steps.remaining.is_empty() {
        return client.output.raw(&steps.response);
    }
    push_steps(&mut client.batch, &steps.remaining, steps.response.clone());
}

fn push_steps(batch: &mut Batch, steps: &[Vec<Write>], response: Vec<u8>) {
    let Some((step, remaining)) = steps.split_first() else { return };
    let first = batch.operations.len();
    for write in step {
        let mut operation = Operation::new(write.route, Kind::Write);
        if let [command] = &write.commands[..] {
            batch.push_command(operation, &command.iter().map(Vec::as_slice).collect::<Vec<_>>());
            continue;
        }
        let start = batch.position();
        for command in [vec![b"MULTI".to_vec()]].iter().chain(&write.commands) {
            batch.write_array(command.len());
            command.iter().for_each(|arg| batch.write_arg(arg));
            operation.prefix_replies += 1;
        }
        operation.prefix = start..batch.position();
        batch.push_command(operation, &[b"EXEC"]);
    }
    batch.barrier_from(
        first,
        Completion::Steps(Box::new(Steps { remaining: remaining.to_vec(), response })).into(),
    );
}
