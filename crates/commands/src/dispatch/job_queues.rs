//! Recognises the writes of job queues, to give each its [`WritePriority`].
//!
//! A push to a list is a new job, whichever library sends it. Producers that start with other commands are
//! recognised by their keys and arguments, because their workers send the same commands.

use memchr::memmem;
use pycluster_protocol::{CommandSpec, Flags, Group, for_each_key};
use pycluster_resp::Args;
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, Transaction};
use pycluster_server::limits::write_priority::WritePriority;

/// The header of a Celery message that a task has sent. Other messages have a null parent.
const CELERY_PARENT_HEADER: &[u8] = b"\"parent_id\": \"";
/// The end of the queue for a Celery worker's replies to `inspect` and `control`.
const CELERY_REPLY_SUFFIX: &[u8] = b".pidbox";
const RQ_JOB_PREFIX: &[u8] = b"rq:job:";
/// The option of a Dramatiq message that is being retried.
const DRAMATIQ_RETRY_OPTION: &[u8] = b"\"retries\":";
/// The arguments of Dramatiq's script when it enqueues a message.
const DRAMATIQ_ARGS_LEN: usize = 14;
const DRAMATIQ_NAMESPACE_INDEX: usize = 3;
const DRAMATIQ_OPERATION_INDEX: usize = 4;
const DRAMATIQ_QUEUE_INDEX: usize = 6;
const DRAMATIQ_WORKER_INDEX: usize = 7;
const DRAMATIQ_DELAY_SUFFIX: &[u8] = b".DQ";

/// Returns the priority of a client's request. A transaction is judged as a whole, when EXEC arrives.
#[cold]
pub(super) fn priority(core: &Core, session: &Session, spec: &CommandSpec, args: Args<'_>) -> WritePriority {
    let database = Database { core, db: session.db };
    match session.transaction.as_deref().filter(|_| session.flags.contains(SessionFlags::MULTI)) {
        None => database.command_priority(spec, args),
        Some(transaction) if spec.name == "exec" => transaction_priority(core, session.db, transaction),
        Some(_) => database.command_priority(spec, args).max(WritePriority::Normal),
    }
}

/// Returns the lowest priority of the commands. A transaction that also removes something moves a job instead of
/// adding one, as a worker does when it requeues or retries a job.
fn transaction_priority(core: &Core, db: usize, transaction: &Transaction) -> WritePriority {
    let lowest = transaction
        .commands_with_databases(db, core.keyspace.database_count())
        .filter(|(command, _)| command.entry.spec.flags.intersects(Flags::DENYOOM | Flags::NO_MANDATORY_KEYS))
        .map(|(command, db)| {
            Database { core, db }.command_priority(command.entry.spec, transaction.args(command))
        })
        .min()
        .unwrap_or(WritePriority::Normal);
    let is_move = transaction.commands().iter().any(|command| is_removal(command.entry.spec));
    if is_move { lowest.max(WritePriority::Normal) } else { lowest }
}

fn is_removal(spec: &CommandSpec) -> bool {
    match spec.group {
        Group::List | Group::Set | Group::SortedSet | Group::Hash | Group::Stream => {
            spec.flags.contains(Flags::WRITE) && !spec.flags.contains(Flags::DENYOOM)
        }
        _ => matches!(spec.name, "del" | "unlink"),
    }
}

/// The database in which a command runs.
struct Database<'a> {
    core: &'a Core,
    db: usize,
}

impl Database<'_> {
    fn command_priority(&self, spec: &CommandSpec, args: Args<'_>) -> WritePriority {
        match spec.name {
            "lpush" | "rpush" | "lpushx" | "rpushx" => push_priority(args),
            // Celery's worker records a popped task under these two keys, which can have a prefix.
            "zadd" if args.get(1).ends_with(b"unacked_index") => WritePriority::FetchedJob,
            "hset" if args.get(1).ends_with(b"unacked") => WritePriority::FetchedJob,
            // RQ pushes nothing for a scheduled or dependent job.
            "hset" if self.is_new_rq_job(args.get(1)) => WritePriority::NewJob,
            "eval" | "evalsha" if is_dramatiq_enqueue(args) => self.dramatiq_priority(args),
            "eval" | "evalsha" if self.is_producer_script(spec, args) => WritePriority::NewJob,
            _ => WritePriority::Normal,
        }
    }

    /// Whether a script adds a job of BullMQ, or a unique job of RQ. BullMQ passes its job counter only to the
    /// scripts that add a job, and to those that schedule the next run of a repeated job.
    fn is_producer_script(&self, spec: &CommandSpec, args: Args<'_>) -> bool {
        let mut keys = Vec::new();
        let has_keys = for_each_key(spec, args, |_, index| keys.push(args.get(index))).is_ok();
        let has_suffix = |suffix: &[u8]| keys.iter().any(|key| key.ends_with(suffix));
        has_keys
            && (has_suffix(b":id") && has_suffix(b":meta") && !has_suffix(b":repeat")
                || keys.first().is_some_and(|key| self.is_new_rq_job(key)))
    }

    fn is_new_rq_job(&self, key: &[u8]) -> bool {
        key.starts_with(RQ_JOB_PREFIX) && !self.exists(key)
    }

    /// Dramatiq retries a message by enqueuing it again, and acknowledges the original even if that fails. A
    /// process that holds unacknowledged messages is a worker.
    fn dramatiq_priority(&self, args: Args<'_>) -> WritePriority {
        if memmem::find(args.get(DRAMATIQ_ARGS_LEN - 1), DRAMATIQ_RETRY_OPTION).is_some() {
            return WritePriority::Normal;
        }
        let (namespace, worker) = (args.get(DRAMATIQ_NAMESPACE_INDEX), args.get(DRAMATIQ_WORKER_INDEX));
        let queue = args.get(DRAMATIQ_QUEUE_INDEX);
        let queue = queue.strip_suffix(DRAMATIQ_DELAY_SUFFIX).unwrap_or(queue);
        let holds_messages =
            |suffix: &[u8]| self.exists(&[namespace, b":__acks__.", worker, b".", queue, suffix].concat());
        if holds_messages(b"") || holds_messages(DRAMATIQ_DELAY_SUFFIX) {
            WritePriority::FollowUpJob
        } else {
            WritePriority::NewJob
        }
    }

    fn exists(&self, key: &[u8]) -> bool {
        let keyspace = &self.core.keyspace;
        keyspace.find_unexpired(self.db, &keyspace.hash_key(key), self.core.server.now.unix_ms()).is_some()
    }
}

fn push_priority(args: Args<'_>) -> WritePriority {
    if args.get(1).ends_with(CELERY_REPLY_SUFFIX) {
        WritePriority::Normal
    } else if memmem::find(args.get(2), CELERY_PARENT_HEADER).is_some() {
        WritePriority::FollowUpJob
    } else {
        WritePriority::NewJob
    }
}

fn is_dramatiq_enqueue(args: Args<'_>) -> bool {
    args.len() == DRAMATIQ_ARGS_LEN && args.get(2) == b"1" && args.get(DRAMATIQ_OPERATION_INDEX) == b"enqueue"
}
