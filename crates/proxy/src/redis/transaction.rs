//! MULTI, EXEC and WATCH. The proxy queues a transaction itself, and sends it as one operation, so it can use a
//! shared link. Only watched keys need a private link.

use std::collections::BTreeMap;
use std::ops::Range;

use pycluster_protocol::{CommandError, CommandSpec, Entry, Flags, Group};
use pycluster_resp::frames::{elements, error_text};
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex};
use pycluster_resp::{Arg, ArgStore, Args, Reply, StoredArgs};

use super::keyed::{
    CROSS_SLOT_ERROR, Placement, Split, check_for_queue, is_data_command, kind_of, operation_for,
    track_script,
};
use super::keyless::{awaits_commit, covers_all_shards, is_stateless, needs_one_shard};
use super::merge::Merge;
use super::search::is_search_command;
use super::{Completion, check_last_request, unsupported};
use crate::backend::{Backend, Lane};
use crate::cache_port::{
    self, NOT_A_BATCH_ERROR, can_use_undeclared_keys, check_split_transaction, is_batch_command,
    node_refusal, refuse,
};
use crate::client::{Batch, Client, Kind, Operation, QueuedCommands, Scope};
use crate::shared::Purpose;
use crate::table::Key;

const CROSS_SLOT_TRANSACTION_ERROR: &str = "CROSSSLOT Keys in the transaction don't hash to the same slot. Give the keys a common \
     hash tag, as in {user1}:a and {user1}:b, or use --redis-port, where any keys combine. A cache that uses MULTI only to \
     batch commands can use --cache-port, which gives up atomicity";

/// The commands that a client has queued.
#[derive(Default)]
pub(crate) struct Transaction {
    store: ArgStore,
    commands: Vec<(&'static CommandSpec, StoredArgs, Placement)>,
    /// The slots of all commands.
    placement: Placement,
    /// A command does not fit a batch (`cache_port/batches.rs`).
    needs_atomicity: bool,
    pub is_aborted: bool,
}

impl Transaction {
    fn push(&mut self, spec: &'static CommandSpec, args: Args<'_>, placement: Placement) {
        self.commands.push((spec, self.store.push(args), placement));
        self.placement = self.placement.union(placement);
        self.needs_atomicity |= !is_batch_command(spec, args) && !is_stateless(spec);
    }

    /// Returns the error for a transaction that spans slots, if the port must not split it.
    fn split_refusal(&self, backend: &Backend) -> Option<CommandError> {
        match backend.options.purpose {
            _ if self.placement != Placement::Several || backend.options.splits_transactions => None,
            Purpose::Cache => self.needs_atomicity.then_some(NOT_A_BATCH_ERROR),
            _ => Some(CommandError::from_static(CROSS_SLOT_TRANSACTION_ERROR)),
        }
    }

    pub(crate) fn len_bytes(&self) -> usize {
        self.store.len_bytes() + size_of_val(self.commands.as_slice())
    }

    /// Returns the commands for another proxy.
    pub(crate) fn export(&self) -> QueuedCommands {
        let commands = self.commands.iter().map(|(_, stored, _)| self.store.get(*stored).to_vec()).collect();
        QueuedCommands { commands, bytes: self.len_bytes(), is_aborted: self.is_aborted }
    }

    /// Recreates an exported transaction. A command that this proxy does not know aborts it.
    pub(crate) fn import(backend: &Backend, queued: QueuedCommands) -> Self {
        let registry = backend.options.commands.registry;
        let mut transaction = Self { is_aborted: queued.is_aborted, ..Self::default() };
        for command in queued.commands {
            let owned: Vec<_> = command.into_iter().map(Arg::from).collect();
            let args = Args::from_owned(&owned);
            match registry.resolve_and_check_arity(registry.find(args.get(0)), args) {
                Ok(Entry { spec, .. }) => transaction.push(spec, args, Placement::of(spec, args)),
                Err(_) => transaction.is_aborted = true,
            }
        }
        transaction
    }
}

/// The keys that a client watches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watch {
    /// The slot of the keys, if they have one in common.
    pub slot: Option<SlotIndex>,
    /// The link that watches all of the keys. If it is closed, EXEC fails.
    pub link: Key,
}

/// A command of a transaction that runs as several transactions.
pub(crate) struct SplitCommand {
    /// The transaction that runs each part of the command. Within a transaction, the parts are in order.
    transactions: Vec<u16>,
    merge: Merge,
}

/// Handles a command of the transactions group.
pub(super) fn push(
    client: &mut Client,
    backend: &mut Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let state = client.state_mut();
    match (spec.name, state.transaction.is_some()) {
        ("multi", false) => state.transaction = Some(Box::default()),
        ("multi", true) => return Err(not_allowed(spec)),
        ("watch", _) => return push_watch(client, backend, spec, args),
        ("unwatch", _) | ("discard", true) => discard(client, backend),
        // Unlike a rejected EXEC, this error keeps the watched keys and has no EXECABORT prefix.
        ("exec", false) => {
            client.respond(|reply| reply.error("ERR EXEC without MULTI"));
            return Ok(());
        }
        ("exec", true) => {
            execute(client, backend);
            return Ok(());
        }
        _ => return Err(CommandError::from_static("ERR DISCARD without MULTI")),
    }
    client.respond(Reply::ok);
    Ok(())
}

/// Queues a command.
pub(super) fn queue(
    client: &mut Client,
    backend: &Backend,
    entry: Entry,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let spec = entry.spec;
    if spec.flags.contains(Flags::NO_MULTI) || spec.name == "watch" {
        return Err(not_allowed(spec));
    }
    let is_shard_wide =
        (covers_all_shards(spec) || matches!(spec.name, "scan" | "swapdb") || is_search_command(spec))
            && spec.group != Group::Connection;
    let is_local_to_node = is_data_command(spec)
        || is_stateless(spec)
        || matches!(spec.name, "publish" | "spublish" | "unwatch");
    if !is_local_to_node && !is_shard_wide {
        let name = format!("{}' inside 'multi", spec.name);
        let error =
            if backend.options.is_sharded { needs_one_shard(backend, &name) } else { unsupported(&name) };
        return Err(refuse(client, backend, spec.name, error));
    }
    if !is_local_to_node && backend.options.is_sharded {
        let error = CommandError::new(format!(
            "ERR '{}' covers all shards, so it is not allowed inside a transaction at a {}; \
             send it without MULTI (in redis-py, use pipeline(transaction=False)), or use --redis-port",
            spec.name,
            backend.options.purpose.port_kind()
        ));
        return Err(refuse(client, backend, spec.name, error));
    }
    check_for_queue(client, backend, spec, args)?;
    let placement = Placement::of(spec, args);
    // EXEC would fail too, but phpredis does not report the error of a failed EXEC.
    if backend.options.purpose == Purpose::Cache {
        let watch = client.state_mut().watch;
        if placement.union(watched_placement(watch)) == Placement::Several
            && (watch.is_some() || Split::of(backend, spec, args).is_none())
        {
            return Err(refuse(client, backend, spec.name, CROSS_SLOT_ERROR));
        }
    }
    if let Some(transaction) =
        client.state_mut().transaction.as_mut().filter(|transaction| !transaction.is_aborted)
    {
        transaction.push(spec, args, placement);
        if backend.options.purpose == Purpose::Cache
            && let Some(error) = transaction.split_refusal(backend)
        {
            return Err(refuse(client, backend, spec.name, error));
        }
    }
    client.respond(|reply| reply.simple("QUEUED"));
    Ok(())
}

/// Drops the queued commands and the watched keys.
pub(super) fn discard(client: &mut Client, backend: &mut Backend) {
    let (state, now_us) = (client.state_mut(), backend.now_us());
    state.transaction = None;
    if state.watch.take().is_some() {
        for key in &state.links {
            if let Some(link) = backend.link_for_writing(*key).filter(|link| link.lane == Lane::Private) {
                link.write_unanswered(&[b"UNWATCH"], now_us);
            }
        }
    }
}

pub(super) fn complete_watch(client: &mut Client, index: usize, slot: Option<SlotIndex>) {
    let reply = client.batch.reply(index);
    client.output.raw(reply);
    if error_text(reply).is_none() {
        let state = client.state_mut();
        // Keys that were watched on an earlier link may have changed unnoticed.
        let is_intact = state.watch.is_none_or(|watch| watch.link == state.latest_link);
        state.watch = Some(Watch { slot, link: if is_intact { state.latest_link } else { Key::default() } });
    }
}

/// Merges the replies of a split transaction's parts. The commands of a part that failed get its error.
pub(super) fn complete_split(
    client: &mut Client,
    backend: &mut Backend,
    operations: Range<usize>,
    commands: &[SplitCommand],
) {
    let replies: Vec<_> = operations.map(|index| client.batch.reply(index)).collect();
    if replies.iter().all(|reply| error_text(reply).is_some())
        && Merge::write_error(&replies, &mut client.output)
    {
        return;
    }
    let mut remaining: Vec<_> = replies.iter().map(|reply| elements(reply)).collect();
    client.output.array(commands.len());
    for command in commands {
        let indexes = command.transactions.iter().map(|index| usize::from(*index));
        let parts: Vec<_> = indexes.map(|index| remaining[index].next().unwrap_or(replies[index])).collect();
        match parts.iter().find_map(|part| node_refusal(client, backend, "exec", part)) {
            Some(error) => client.output.error_bytes(error.as_bytes()),
            None => command.merge.write(&parts, backend, &mut client.output),
        }
    }
}

fn not_allowed(spec: &CommandSpec) -> CommandError {
    CommandError::new(format!("ERR Command '{}' not allowed inside a transaction", spec.name))
}

fn watched_placement(watch: Option<Watch>) -> Placement {
    watch.map_or(Placement::NoKeys, |watch| watch.slot.map_or(Placement::Several, Placement::Slot))
}

fn push_watch(
    client: &mut Client,
    backend: &Backend,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let placement = Placement::of(spec, args).union(watched_placement(client.state_mut().watch));
    if placement == Placement::Several && backend.options.is_sharded {
        return Err(refuse(client, backend, spec.name, CROSS_SLOT_ERROR));
    }
    let first = client.batch.operations.len();
    client.batch.push_request(
        Operation { lane: Lane::Private, ..operation_for(backend, placement, Kind::Idempotent) },
        args,
    );
    let slot = if let Placement::Slot(slot) = placement { Some(slot) } else { None };
    client.batch.barrier_from(first, Completion::Watched(slot).into());
    Ok(())
}

fn execute(client: &mut Client, backend: &mut Backend) {
    let state = client.state_mut();
    let (transaction, watch) = (state.transaction.take().unwrap_or_default(), state.watch);
    let placement = transaction.placement.union(watched_placement(watch));
    let result = if transaction.is_aborted {
        Err(CommandError::from_static("EXECABORT Transaction discarded because of previous errors."))
    } else if placement != Placement::Several || !backend.options.is_sharded {
        client.state_mut().watch = None;
        push_whole(&mut client.batch, backend, &transaction, placement, watch);
        Ok(())
    } else if watch.is_some() {
        Err(CROSS_SLOT_ERROR)
    } else if let Some(error) = transaction.split_refusal(backend) {
        Err(error)
    } else {
        push_split(client, backend, &transaction)
    };
    if let Err(mut error) = result {
        if error.as_bytes().starts_with(b"CROSSSLOT") {
            error = refuse(client, backend, "exec", error);
        }
        discard(client, backend);
        client.respond(|reply| reply.error_bytes(error.as_bytes()));
    }
}

fn push_whole(
    batch: &mut Batch,
    backend: &Backend,
    transaction: &Transaction,
    placement: Placement,
    watch: Option<Watch>,
) {
    let mut builder = Builder::begin(batch, backend, placement);
    for (spec, stored, _) in &transaction.commands {
        builder.add(spec, transaction.store.get(*stored), None);
    }
    if let Some(watch) = watch {
        (builder.operation.lane, builder.operation.is_barrier) = (Lane::Private, true);
        builder.operation.details_mut().watch_link = Some(watch.link);
    }
    builder.finish();
    if backend.options.purpose == Purpose::Cache
        && transaction.commands.iter().any(|(spec, ..)| can_use_undeclared_keys(spec))
    {
        batch.group_from(batch.operations.len() - 1, cache_port::Completion::CheckedTransaction.into());
    }
}

/// Runs one transaction per slot, and then one for the commands without keys.
fn push_split(client: &mut Client, backend: &Backend, transaction: &Transaction) -> Result<(), CommandError> {
    // The commands of each slot, each with the index of its part.
    let mut by_slot: BTreeMap<u16, Vec<(usize, usize)>> = BTreeMap::new();
    let mut splits = Vec::new();
    for (index, (spec, stored, placement)) in transaction.commands.iter().enumerate() {
        let (slots, split) = match placement {
            Placement::NoKeys => (vec![SLOT_COUNT], None),
            Placement::Slot(slot) => (vec![slot.get()], None),
            Placement::Several => {
                let split =
                    Split::of(backend, spec, transaction.store.get(*stored)).ok_or(CROSS_SLOT_ERROR)??;
                (split.parts.keys().copied().collect(), Some(split))
            }
        };
        slots
            .iter()
            .enumerate()
            .for_each(|(part, slot)| by_slot.entry(*slot).or_default().push((index, part)));
        splits.push((slots, split));
    }
    if backend.options.purpose == Purpose::Cache {
        let commands = transaction.commands.iter().zip(&splits);
        check_split_transaction(commands.map(|((spec, ..), (slots, _))| (*spec, slots.as_slice())))?;
    }
    let batch = &mut client.batch;
    let first = batch.operations.len();
    for (slot, parts) in &by_slot {
        let mut builder =
            Builder::begin(batch, backend, SlotIndex::new(*slot).map_or(Placement::NoKeys, Placement::Slot));
        for (index, part) in parts {
            let (spec, stored, _) = transaction.commands[*index];
            builder.add(
                spec,
                transaction.store.get(stored),
                splits[*index].1.as_ref().map(|split| (split, &split.parts[*part][..])),
            );
        }
        builder.finish();
    }
    let slots: Vec<u16> = by_slot.into_keys().collect();
    let commands = splits.into_iter().map(|(own, split)| SplitCommand {
        transactions: own.iter().map(|slot| slots.partition_point(|other| other < slot) as u16).collect(),
        merge: split.map_or(Merge::AllSucceeded, |split| split.merge),
    });
    batch.group_from(first, Completion::Executed(commands.collect()).into());
    let queued = transaction.commands.iter().map(|(spec, stored, _)| (*spec, transaction.store.get(*stored)));
    check_last_request(client, backend, queued, true);
    Ok(())
}

/// Writes MULTI, the commands and EXEC as one operation.
struct Builder<'a> {
    batch: &'a mut Batch,
    backend: &'a Backend,
    operation: Operation,
}

impl<'a> Builder<'a> {
    fn begin(batch: &'a mut Batch, backend: &'a Backend, placement: Placement) -> Self {
        let mut operation = operation_for(backend, placement, Kind::Read);
        (operation.prefix.start, operation.prefix_replies) = (batch.position(), 1);
        batch.write_array(1);
        batch.write_arg(b"MULTI");
        Self { batch, backend, operation }
    }

    /// Adds a command, or the part of it that has the given keys.
    fn add(&mut self, spec: &CommandSpec, args: Args<'_>, part: Option<(&Split, &[usize])>) {
        let operation = &mut self.operation;
        if !is_stateless(spec) && kind_of(spec) == Kind::Write {
            operation.kind = Kind::Write;
        }
        if !self.backend.options.is_sharded {
            operation.scope = Scope::All;
        }
        // A message often announces an earlier write, which may be on another shard.
        operation.is_barrier |= spec.group == Group::PubSub;
        operation.needs_round |= spec.group == Group::PubSub || self.backend.may_serve_disconnected(spec);
        if awaits_commit(spec) {
            operation.lane = Lane::Private;
        }
        operation.prefix_replies += 1;
        track_script(self.backend, spec, args, operation);
        self.batch.write_array(part.map_or(args.len(), |(split, keys)| split.arg_count(keys)));
        match part {
            Some((split, keys)) => split.write_part(self.batch, args, keys),
            None => self.batch.copy_args(args),
        }
    }

    fn finish(mut self) {
        self.operation.prefix.end = self.batch.position();
        self.batch.is_closed |= self.operation.is_barrier;
        self.batch.push_command(self.operation, &[b"EXEC"]);
    }
}
