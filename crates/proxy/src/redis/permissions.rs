//! Checks the permissions for a whole request before any of its parts runs. Each node sees only its own parts, so a
//! denial would otherwise leave the request partly applied.
//!
//! The check costs a round trip. It is skipped for the commands that a node has reported as allowed with any arguments.

use std::ops::Range;

use pycluster_protocol::proxy_link::PERMISSION_COMMAND;
use pycluster_protocol::{CommandError, CommandSpec, error_code, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::frames::error_text;

use super::Completion;
use crate::backend::{Backend, SharedLink};
use crate::client::{Batch, Client, Kind, Operation};
use crate::routes::{Destination, Route};

/// A check omits a larger argument, unless it is a key or the first argument. No ACL rule can apply to it.
const VALUE_BYTES_MAX: usize = 64;

/// Makes the batch's last group wait until a node has confirmed that the user may run all `commands`.
pub(crate) fn check_last_request<'a>(
    client: &mut Client,
    backend: &Backend,
    commands: impl IntoIterator<Item = (&'a CommandSpec, Args<'a>)>,
    is_transaction: bool,
) {
    let links = match backend.resolve(Route::Any) {
        Destination::Node(node) => [SharedLink::Main, SharedLink::Write]
            .map(|shared| backend.links.get(client.pool.link_to(node, shared))),
        _ => [None; 2],
    };
    let is_allowed = |spec: &CommandSpec| {
        links
            .iter()
            .flatten()
            .flat_map(|link| &link.allowed_commands)
            .any(|name| name == spec.name.as_bytes())
    };
    let batch = &mut client.batch;
    let end = batch.operations.len();
    for (spec, args) in commands.into_iter().filter(|(spec, _)| !is_allowed(spec)) {
        push_check(batch, spec, args);
    }
    let checks_count = batch.operations.len() - end;
    if checks_count > 0 {
        batch.move_before_last_group(checks_count, Completion::Permissions { is_transaction }.into());
    }
}

/// Fails every part of the request that follows the checks, unless all checks have succeeded.
pub(super) fn complete(client: &mut Client, mut checks: Range<usize>, is_transaction: bool) {
    let Some(text) = checks.find_map(|index| error_text(client.batch.reply(index))) else { return };
    let mut error = CommandError::new(text);
    if is_transaction && error_code(text) == b"NOPERM" {
        error = error.into_execabort();
    }
    for index in client.batch.groups.front().map_or(0..0, |request| request.operations.clone()) {
        client.complete_with_error(index, error.as_bytes());
    }
}

fn push_check(batch: &mut Batch, spec: &CommandSpec, args: Args<'_>) {
    let mut is_needed: Vec<_> = args.iter_from(0).map(|arg| arg.len() <= VALUE_BYTES_MAX).collect();
    is_needed.iter_mut().take(2).for_each(|is_needed| *is_needed = true);
    // If the keys cannot be found, the node checks none, and the command fails when it runs.
    let _ = for_each_key(spec, args, |_, index| is_needed[index] = true);
    let start = batch.position();
    batch.write_arg(PERMISSION_COMMAND);
    for (index, is_needed) in is_needed.into_iter().enumerate() {
        if is_needed { batch.copy_arg(args, index) } else { batch.write_arg(b"") }
    }
    batch.push(Operation::new(Route::Any, Kind::Read), start, 1 + args.len());
}
