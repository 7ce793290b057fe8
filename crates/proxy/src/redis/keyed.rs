//! Routes the commands that have keys, and splits those whose request policy allows it.

use indexmap::IndexMap;
use pycluster_protocol::{CommandError, CommandSpec, FindKeys, Flags, Group, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::slot::{SlotIndex, key_slot};

use super::merge::Merge;
use super::{Completion, blocking, check_last_request};
use crate::backend::{Backend, Digest};
use crate::cache_port::{self, refuse};
use crate::client::{Batch, Client, Kind, Operation, Scope};
use crate::routes::Route;
use crate::shared::{Purpose, lock};

pub(super) const CROSS_SLOT_ERROR: CommandError = CommandError::from_static(
    "CROSSSLOT Keys in request don't hash to the same slot. Give the keys a common hash tag, as in {user1}:a and \
     {user1}:b, or use --redis-port, where any keys combine",
);

/// The slots of a command's keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Placement {
    #[default]
    NoKeys,
    Slot(SlotIndex),
    Several,
}

impl Placement {
    #[inline]
    pub(super) fn of(spec: &CommandSpec, args: Args<'_>) -> Self {
        let mut placement = Self::NoKeys;
        let found = for_each_key(spec, args, |_, index| {
            placement = placement.union(Self::Slot(key_slot(args.get(index))))
        });
        // A node reports the invalid arguments.
        if found.is_ok() { placement } else { Self::NoKeys }
    }

    #[inline]
    pub(super) fn union(self, other: Self) -> Self {
        match (self, other) {
            (Self::NoKeys, placement) | (placement, Self::NoKeys) => placement,
            _ if self == other => self,
            _ => Self::Several,
        }
    }
}

/// The keys of a command that spans slots, by slot.
pub(super) struct Split {
    /// The argument indexes of each slot's keys.
    pub parts: IndexMap<u16, Vec<usize>, ahash::RandomState>,
    /// The number of arguments per key.
    step: usize,
    /// The number of arguments after the keys, which every part repeats.
    trailing_count: usize,
    pub merge: Merge,
}

impl Split {
    /// Splits a command whose request policy is `multi_shard`, or its JSON counterpart. Returns `None` if the command is atomic.
    pub(super) fn of(
        backend: &Backend,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> Option<Result<Self, CommandError>> {
        let [key_spec] = spec.key_specs else { return None };
        // MSETEX has the policy too, but its conditions apply to all keys together.
        let FindKeys::Range { last, step, .. } = key_spec.find else { return None };
        // The JSON commands have no tips, as in Redis: a client that followed them would lose the path.
        let merge = match spec.name {
            "json.mget" => None,
            // A value, a path or a stored key can fail a single part, so a cache port refuses this by default.
            "json.mset"
                if backend.options.purpose != Purpose::Cache || backend.options.splits_transactions =>
            {
                Some(Merge::AllSucceeded)
            }
            _ if spec.tips.contains(&"request_policy:multi_shard") => Merge::from_policy(spec),
            _ => return None,
        };
        let trailing_count = usize::from(last == -2);
        if !(args.len() - 1).is_multiple_of(step) {
            return Some(Err(CommandError::wrong_arity(spec.name)));
        }
        let mut parts = IndexMap::with_hasher(ahash::RandomState::with_seeds(1, 2, 3, 4));
        let mut part_of_key = Vec::new();
        for index in (1..args.len() - trailing_count).step_by(step) {
            let entry = parts.entry(key_slot(args.get(index)).get());
            part_of_key.push(entry.index() as u16);
            entry.or_insert_with(Vec::new).push(index);
        }
        Some(Ok(Self { parts, step, trailing_count, merge: merge.unwrap_or(Merge::ByKey(part_of_key)) }))
    }

    /// Returns the number of arguments of the part that has these keys.
    pub(super) fn arg_count(&self, keys: &[usize]) -> usize {
        1 + keys.len() * self.step + self.trailing_count
    }

    /// Writes the arguments of the part that has these keys.
    pub(super) fn write_part(&self, batch: &mut Batch, args: Args<'_>, keys: &[usize]) {
        batch.copy_arg(args, 0);
        keys.iter().flat_map(|key| *key..key + self.step).for_each(|index| batch.copy_arg(args, index));
        (args.len() - self.trailing_count..args.len()).for_each(|index| batch.copy_arg(args, index));
    }
}

/// Returns whether a command reads or writes the keys in its arguments.
#[inline]
pub(super) fn is_data_command(spec: &CommandSpec) -> bool {
    let is_special = matches!(spec.group, Group::PubSub | Group::Transactions | Group::Cluster)
        || (spec.group == Group::Generic && spec.name == "migrate");
    !spec.key_specs.is_empty() && !is_special
}

/// Returns how a command that uses data is retried.
#[inline]
pub(super) fn kind_of(spec: &CommandSpec) -> Kind {
    if spec.flags.contains(Flags::READONLY) { Kind::Read } else { Kind::Write }
}

/// Adds the operations of a command that has keys.
#[inline]
pub(super) fn push(
    client: &mut Client,
    backend: &mut Backend,
    spec: &'static CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    check_for_queue(client, backend, spec, args)?;
    let is_cache_port = backend.options.purpose == Purpose::Cache;
    let runs_script = spec.flags.contains(Flags::NO_MANDATORY_KEYS);
    if runs_script
        && is_cache_port
        && spec.name == "eval"
        && cache_port::push_tag_flush(client, backend, args)
    {
        return Ok(());
    }
    let placement = Placement::of(spec, args);
    if placement == Placement::Several && backend.options.is_sharded {
        push_split(client, backend, spec, args)?;
        // A denied part of a read fails the whole command, and the other parts have no effect.
        if kind_of(spec) == Kind::Write {
            check_last_request(client, backend, [(spec, args)], false);
        }
        return Ok(());
    }
    let mut operation = operation_for(backend, placement, kind_of(spec));
    operation.needs_round = backend.may_serve_disconnected(spec);
    // SORT and scripts can use keys that are not among their arguments.
    let may_use_other_keys = runs_script || spec.key_finder.is_some();
    if !backend.options.is_sharded && may_use_other_keys {
        operation.scope = Scope::All;
    }
    if spec.flags.contains(Flags::BLOCKING) {
        blocking::push(client, backend, spec, args, operation);
        return Ok(());
    }
    if runs_script {
        track_script(backend, spec, args, &mut operation);
        client.batch.is_closed |= operation.is_barrier;
    }
    client.batch.push_request(operation, args);
    if may_use_other_keys && is_cache_port && cache_port::can_use_undeclared_keys(spec) {
        let first = client.batch.operations.len() - 1;
        client.batch.group_from(first, cache_port::Completion::Checked(spec.name).into());
    }
    Ok(())
}

/// Refuses the commands and scripts of a job queue, and Celery's chords, at a cache port.
#[inline]
pub(super) fn check_for_queue(
    client: &Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    if backend.options.purpose != Purpose::Cache
        || (spec.group == Group::String && !cache_port::may_be_chord_size(args.get(1)))
    {
        return Ok(());
    }
    let checked = match spec.name {
        "set" | "setex" | "del" => cache_port::check_chord(spec, args, backend.options.splits_transactions),
        "eval" => cache_port::check_script(args.get(1)),
        "script|load" => cache_port::check_script(args.get(2)),
        _ => Ok(()),
    };
    checked
        .and_then(|()| cache_port::check_command(spec, args))
        .map_err(|error| refuse(client, backend, spec.name, error))
}

/// Creates the operation for a command or a transaction that runs on one node.
#[inline]
pub(super) fn operation_for(backend: &Backend, placement: Placement, kind: Kind) -> Operation {
    match placement {
        Placement::Slot(slot) => Operation::new(Route::Slot(slot), kind),
        Placement::NoKeys | Placement::Several => Operation {
            scope: Scope::All,
            is_barrier: backend.options.is_sharded,
            ..Operation::new(backend.routes.pinned_home(backend.now_us()), kind)
        },
    }
}

/// Remembers the script of an EVAL, or makes an EVALSHA load its script first.
///
/// Any script can publish, so it waits for unconfirmed subscriptions. A script that mentions PUBLISH also waits for
/// those that another worker has yet to read, which costs a round even if there are none.
pub(super) fn track_script(backend: &Backend, spec: &CommandSpec, args: Args<'_>, operation: &mut Operation) {
    operation.runs_script |= spec.name.starts_with("eval");
    match spec.name {
        "eval" | "eval_ro" => operation.needs_round |= lock(&backend.shared.scripts).insert(args.get(1)),
        "evalsha" | "evalsha_ro" => {
            if let Ok(mut digest) = Digest::try_from(args.get(1)) {
                digest.make_ascii_lowercase();
                operation.needs_round |= lock(&backend.shared.scripts).may_publish(&digest);
                operation.details_mut().scripts.push(digest);
            }
        }
        "fcall" | "fcall_ro" => operation.needs_round = true,
        _ => remember_script(backend, spec, args),
    }
}

/// Adds the script of a SCRIPT LOAD to the cache.
pub(super) fn remember_script(backend: &Backend, spec: &CommandSpec, args: Args<'_>) {
    if spec.name == "script|load" {
        lock(&backend.shared.scripts).insert(args.get(2));
    }
}

#[inline(never)]
fn push_split(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    if backend.options.purpose == Purpose::Cache
        && spec.group == Group::Set
        && cache_port::push_set_operation(&mut client.batch, spec, args)
    {
        return Ok(());
    }
    let split = Split::of(backend, spec, args)
        .ok_or_else(|| refuse(client, backend, spec.name, CROSS_SLOT_ERROR))??;
    let batch = &mut client.batch;
    let first = batch.operations.len();
    for keys in split.parts.values() {
        let start = batch.position();
        split.write_part(batch, args, keys);
        let operation = Operation::new(Route::Slot(key_slot(args.get(keys[0]))), kind_of(spec));
        batch.push(operation, start, split.arg_count(keys));
    }
    batch.group_from(first, Completion::Merge(split.merge).into());
    Ok(())
}
