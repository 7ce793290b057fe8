//! Adds items to a filter, which is created and expanded as necessary.

use pycluster_protocol::CommandError;
use pycluster_resp::Reply;
use pycluster_sketch::filter::Insertion;

use super::{Kind, NOT_FOUND, Stored, check_size, create, edit_complete};
use crate::call::{Call, CommandResult};

const EXPANSION_LIMIT: CommandError = CommandError::from_static("ERR Maximum expansions reached");

/// Adds the arguments from `first_item` on, and replies with an array. An error for an item is the array's
/// last element. See [`add_items`] for the other parameters.
pub(super) fn add_many<L: Kind>(
    call: &mut Call<'_>,
    first_item: usize,
    new_layout: Option<L>,
    add: impl Fn(&mut Stored<L>, &[u8]) -> Insertion,
    report: impl Fn(&mut Reply, Insertion) -> CommandResult,
) -> CommandResult {
    if first_item >= call.args.len() {
        return Err(CommandError::wrong_arity(call.spec.name));
    }
    let (start, mut count) = (call.reply.mark(), 0);
    let header = call.reply.begin_aggregate();
    let result = add_items(
        call,
        first_item,
        || new_layout.clone(),
        add,
        |reply, insertion| report(reply, insertion).inspect(|()| count += 1),
    );
    match result {
        Ok(None) => call.reply.end_array(header, count),
        Ok(Some(error)) => {
            call.reply.error_bytes(error.as_bytes());
            call.reply.end_array(header, count + 1);
            // A replica ignores the limits on memory and expansion, so it must not receive the other items.
            if count > 0 && call.dirty > 0 {
                let accepted = call.args.iter_from(1).take(first_item - 1 + count);
                call.replicate(&[call.spec.name.as_bytes()].into_iter().chain(accepted).collect::<Vec<_>>());
            }
        }
        Err(error) => {
            call.reply.truncate(start);
            return Err(error);
        }
    }
    Ok(())
}

/// Adds argument 2. See [`add_items`] for the parameters.
#[inline]
pub(super) fn add_one<L: Kind>(
    call: &mut Call<'_>,
    new_layout: impl Fn() -> Option<L>,
    add: impl Fn(&mut Stored<L>, &[u8]) -> Insertion,
    report: impl Fn(&mut Reply, Insertion) -> CommandResult,
) -> CommandResult {
    add_items(call, 2, new_layout, add, report)?.map_or(Ok(()), Err)
}

/// Calls `add` for each argument from `first_item` on, and passes each result to `report`. A missing filter is
/// created if `new_layout` returns a layout. Stops at the first item that fails, and returns its error.
///
/// # Errors
/// Fails, without any change or reply, if the key has no filter and none can be created.
#[inline]
fn add_items<L: Kind>(
    call: &mut Call<'_>,
    first_item: usize,
    new_layout: impl Fn() -> Option<L>,
    add: impl Fn(&mut Stored<L>, &[u8]) -> Insertion,
    mut report: impl FnMut(&mut Reply, Insertion) -> CommandResult,
) -> Result<Option<CommandError>, CommandError> {
    let key = call.key(1);
    let (mut next_item, mut approved_layout, mut is_changed) = (first_item, None, false);
    // The memory checks need the keyspace, so each creation or expansion interrupts the edit.
    let failure = loop {
        let outcome = edit_complete(&mut call.keys, &key, |filter: &mut Stored<L>| {
            if let Some(layout) = approved_layout.take() {
                filter.expand(layout);
            }
            for item in call.args.iter_from(next_item) {
                let insertion = add(filter, item);
                if insertion == Insertion::NeedsExpansion {
                    return Outcome::NeedsExpansion(filter.layout().clone());
                }
                if let Err(error) = report(call.reply, insertion) {
                    return Outcome::Finished(Some(error));
                }
                is_changed |= insertion == Insertion::Added;
                next_item += 1;
            }
            Outcome::Finished(None)
        })?;
        match outcome {
            None => create(call, &key, new_layout().ok_or(NOT_FOUND)?)?,
            Some(Outcome::Finished(failure)) => break failure,
            Some(Outcome::NeedsExpansion(layout)) => match approve_expansion(call, &layout) {
                Ok(expanded) => approved_layout = Some(expanded),
                Err(error) => break Some(error),
            },
        }
    };
    if is_changed {
        call.record_change_without_event(&key);
    }
    Ok(failure)
}

enum Outcome<L> {
    Finished(Option<CommandError>),
    /// The next item does not fit in the filter, which has this layout.
    NeedsExpansion(L),
}

/// Returns `layout` with one more sub-filter if the limits allow it.
#[cold]
fn approve_expansion<L: Kind>(call: &Call<'_>, layout: &L) -> Result<L, CommandError> {
    let is_allowed = layout.array_count() < L::SUB_FILTERS_MAX || call.keys.is_replaying();
    let expanded = layout.expanded().filter(|_| is_allowed).ok_or(EXPANSION_LIMIT)?;
    let total_bytes = Stored::array_bytes_for(&expanded);
    check_size(call, total_bytes, total_bytes - Stored::array_bytes_for(layout))?;
    Ok(expanded)
}
