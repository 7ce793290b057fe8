//! Recognises the transactions that a cache port may split by default.
//!
//! Client libraries wrap independent cache operations in MULTI only to save round trips. Such a *batch* consists of
//! reads, and of commands that set, delete or expire a whole value. A command that modifies a value, such as INCRBY or
//! LPUSH, may depend on the atomicity of its transaction.

use pycluster_protocol::{CommandError, CommandSpec, Flags};
use pycluster_resp::Args;

pub(crate) const NOT_A_BATCH_ERROR: CommandError = CommandError::from_static(
    "CROSSSLOT Keys in the transaction don't hash to the same slot, and a cache port splits a transaction only if it \
     just reads, sets, deletes or expires whole values. If it need not be atomic, send it without MULTI (in redis-py, \
     use pipeline(transaction=False)). Otherwise give the keys a common hash tag, as in {user1}:a and {user1}:b, or use \
     --redis-port, where any keys combine",
);

/// Returns whether a command that uses data may be a part of a batch.
pub(crate) fn is_batch_command(spec: &CommandSpec, args: Args<'_>) -> bool {
    let is_root = |path: &[u8]| matches!(path, b"$" | b".");
    match spec.name {
        "set" | "setex" | "psetex" | "setnx" | "getset" | "mset" | "msetex" | "msetnx" | "restore" => true,
        "del" | "unlink" | "getdel" | "delex" | "delifeq" => true,
        "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex" => true,
        "json.set" => is_root(args.get(2)),
        "json.mset" => args.iter_from(2).step_by(3).all(is_root),
        "json.del" | "json.forget" => args.iter_from(2).all(is_root),
        _ => spec.flags.contains(Flags::READONLY),
    }
}
