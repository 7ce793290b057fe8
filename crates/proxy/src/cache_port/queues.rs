//! Recognises job queues, which a cache port must refuse before it has accepted a job: their workers need atomic
//! operations on unrelated keys, and a cache may evict their jobs.
//!
//! Lists and blocking pops alone prove nothing, because caches and rate limiters use them too.

use memchr::memmem;
use pycluster_protocol::{CommandError, CommandSpec, Flags, Group, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::slot::key_slot;

/// The starts of key names that only one library uses.
const KEY_PREFIXES: [(&str, &str); 12] = [
    ("_kombu.binding", "Celery"),
    ("rq:queue", "RQ"),
    ("rq:job:", "RQ"),
    ("rq:worker", "RQ"),
    ("asgi:group:", "channels_redis"),
    ("asgispecific.", "channels_redis"),
    ("resque:queue", "Resque"),
    ("resque:worker", "Resque"),
    ("resque:delayed", "Resque"),
    ("arq:queue", "arq"),
    ("asynq:{", "asynq"),
    ("asynq:queues", "asynq"),
];
/// The libraries whose key names are ordinary words: a part of the key, and two fields of the JSON of each job.
const JOB_FORMATS: [(&str, [&str; 2], &str); 3] = [
    ("queue:", ["\"jid\":", "\"class\":"], "Sidekiq"),
    ("schedule", ["\"jid\":", "\"class\":"], "Sidekiq"),
    ("queues:", ["\"displayName\":", "\"maxTries\":"], "Laravel's queue"),
];
/// The ending of a key in Bull's scripts, whatever its prefix is.
const BULL_KEY_SUFFIX: &[u8] = b":meta-paused";
/// A script that has a key with each of these endings belongs to BullMQ, whatever its prefix is.
const BULLMQ_KEY_SUFFIXES: [&str; 3] = [":meta", ":events", ":delayed"];
/// A part of Dramatiq's script, which builds its keys from a configurable namespace.
const DRAMATIQ_SCRIPT_PART: &[u8] = b":__acks__.";

/// A part of each key of a Celery chord, and the endings of the keys of its size and of its claim on the callback.
const CHORD_KEY_PART: &[u8] = b"celery-taskset-meta-";
const CHORD_SIZE_SUFFIX: &[u8] = b".s";
const CHORD_CLAIM_SUFFIX: &[u8] = b".c";
const CHORD_ERROR: CommandError = CommandError::from_static(
    "CROSSSLOT A Celery chord combines keys in different slots, so it cannot finish at a cache port. Set result_backend \
     to a port that was opened with --redis-port",
);

/// The end of the error for a job queue, after the name of its library.
const QUEUE_ERROR_END: &str = "cannot use a cache port, which splits transactions and may evict queued messages. \
     Connect it to a port that was opened with --redis-port";

const MOVE_ERROR: CommandError = CommandError::from_static(
    "CROSSSLOT The transaction takes elements from a list or a stream and writes to another slot, which a cache port \
     cannot do atomically. Use --redis-port, where any keys combine",
);

/// Refuses a command that only a job queue sends. Reads, string commands and generic commands can still use its keys.
pub(crate) fn check_command(spec: &CommandSpec, args: Args<'_>) -> Result<(), CommandError> {
    if matches!(spec.group, Group::Generic | Group::String) {
        return Ok(());
    }
    library_of(spec, args).map_or(Ok(()), |library| Err(queue_error(library)))
}

/// Refuses the script of a job queue.
pub(crate) fn check_script(source: &[u8]) -> Result<(), CommandError> {
    memmem::find(source, DRAMATIQ_SCRIPT_PART).map_or(Ok(()), |_| Err(queue_error("Dramatiq")))
}

/// Returns false for nearly all keys that [`check_chord`] accepts in a string command.
#[inline]
pub(crate) fn may_be_chord_size(key: &[u8]) -> bool {
    key.ends_with(CHORD_SIZE_SUFFIX)
}

/// Refuses the SET or DEL with which Celery starts a chord, so that the caller gets an error. The workers would only log
/// theirs, and the caller would wait forever.
///
/// Every release sets the size. Since 5.7, Celery first deletes the claim, and uses a script. Earlier releases use a
/// transaction, which `transactions=per-shard` splits.
pub(crate) fn check_chord(
    spec: &CommandSpec,
    args: Args<'_>,
    splits_transactions: bool,
) -> Result<(), CommandError> {
    let key = args.get(1);
    let group_key = match spec.name {
        "del" if args.len() == 2 => key.strip_suffix(CHORD_CLAIM_SUFFIX),
        "del" => None,
        _ => key.strip_suffix(CHORD_SIZE_SUFFIX).filter(|_| !splits_transactions),
    };
    // A `global_keyprefix` with a hash tag keeps all keys in one slot.
    let is_refused = |group_key: &[u8]| {
        memmem::find(group_key, CHORD_KEY_PART).is_some() && key_slot(group_key) != key_slot(key)
    };
    if group_key.is_some_and(is_refused) { Err(CHORD_ERROR) } else { Ok(()) }
}

/// Refuses, even with `transactions=per-shard`, to split a transaction that consumes an element in one slot and writes in
/// another, because a partial failure would lose or duplicate the element. Each command comes with its slots.
pub(crate) fn check_split_transaction<'a>(
    commands: impl Iterator<Item = (&'a CommandSpec, &'a [u16])>,
) -> Result<(), CommandError> {
    let (mut consuming_slots, mut writing_slots) = (Vec::<u16>::new(), Vec::<u16>::new());
    for (spec, slots) in commands {
        if is_consuming(spec) {
            consuming_slots.extend(slots);
        } else if spec.flags.contains(Flags::WRITE) && spec.group != Group::Generic {
            writing_slots.extend(slots);
        }
    }
    consuming_slots.sort_unstable();
    let is_move = !consuming_slots.is_empty()
        && writing_slots.iter().any(|slot| consuming_slots.binary_search(slot).is_err());
    if is_move { Err(MOVE_ERROR) } else { Ok(()) }
}

fn is_consuming(spec: &CommandSpec) -> bool {
    match spec.group {
        Group::List => spec.name.contains("pop") || spec.name.contains("move"),
        Group::Stream => matches!(spec.name, "xreadgroup" | "xack" | "xclaim" | "xautoclaim"),
        _ => false,
    }
}

fn library_of(spec: &CommandSpec, args: Args<'_>) -> Option<&'static str> {
    let contains = |text: &[u8], part: &[u8]| memmem::find(text, part).is_some();
    match spec.name {
        // A producer that declares no queue sends only its messages.
        "lpush" if args.get(2).starts_with(b"{\"body\":") && contains(args.get(2), b"\"delivery_tag\":") => {
            return Some("Celery");
        }
        // Kombu's keys can have a prefix.
        "sadd" if contains(args.get(1), b"_kombu.binding.") => return Some("Celery"),
        // The capacity check that precedes each message to a named channel.
        "zcount" if args.get(1).starts_with(b"asgi") && args.get(2) == b"-inf" && args.get(3) == b"+inf" => {
            return Some("channels_redis");
        }
        // The script may have been loaded at another port.
        "evalsha" if args.get(2) == b"1" && args.len() > 3 && args.get(3) == b"dramatiq" => {
            return Some("Dramatiq");
        }
        _ if spec.flags.contains(Flags::READONLY) => return None,
        _ => {}
    }
    let may_add_job = matches!(spec.name, "lpush" | "rpush" | "zadd" | "eval");
    let last_arg = args.get(args.len() - 1);
    let (mut library, mut has_suffix) = (None, [false; BULLMQ_KEY_SUFFIXES.len()]);
    for_each_key(spec, args, |_, index| {
        let key = args.get(index);
        let known = KEY_PREFIXES.iter().find(|(prefix, _)| key.starts_with(prefix.as_bytes()));
        library = library.or(known.map(|(_, library)| *library));
        if may_add_job && last_arg.starts_with(b"{\"") {
            let format = JOB_FORMATS.iter().find(|(part, fields, _)| {
                contains(key, part.as_bytes())
                    && fields.iter().all(|field| contains(last_arg, field.as_bytes()))
            });
            library = library.or(format.map(|(.., library)| *library));
        }
        if spec.group == Group::Scripting {
            library = library.or(key.ends_with(BULL_KEY_SUFFIX).then_some("Bull"));
            for (found, suffix) in has_suffix.iter_mut().zip(BULLMQ_KEY_SUFFIXES) {
                *found |= key.ends_with(suffix.as_bytes());
            }
        }
    })
    .ok()?;
    library.or((!has_suffix.contains(&false)).then_some("BullMQ"))
}

#[cold]
fn queue_error(library: &str) -> CommandError {
    CommandError::new(format!("ERR {library} {QUEUE_ERROR_END}"))
}

/// Returns whether an error refuses a job queue.
pub(super) fn is_queue_error(error: &CommandError) -> bool {
    *error == CHORD_ERROR || error.as_bytes().ends_with(QUEUE_ERROR_END.as_bytes())
}
