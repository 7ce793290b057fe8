//! Routes the search commands. One primary coordinates them, so that it also has the clients' cursors.
//!
//! A search command uses a private link, because it blocks that link. It is sent after the client's earlier
//! commands have been answered, and before its later ones.

use pycluster_protocol::{Category, CommandSpec, Flags};
use pycluster_resp::Args;

use super::keyed::{Placement, kind_of, operation_for};
use crate::backend::{Backend, Lane};
use crate::client::{Client, Kind};

/// Returns whether a command is a search command for clients, as opposed to one for other nodes.
pub(super) fn is_search_command(spec: &CommandSpec) -> bool {
    spec.categories().contains(Category::SEARCH) && !spec.flags.contains(Flags::ADMIN)
}

/// Adds the operation of a search command.
pub(super) fn push(client: &mut Client, backend: &Backend, spec: &CommandSpec, args: Args<'_>) {
    // A repeated FT.CURSOR READ would skip rows, so it needs a token.
    let kind = if spec.name == "ft.cursor" { Kind::Write } else { kind_of(spec) };
    let mut operation = operation_for(backend, Placement::NoKeys, kind);
    if backend.options.is_sharded {
        // The command blocks its link while the node waits for the shards. It is a barrier, and later
        // commands must not reach those shards first.
        (operation.lane, client.batch.is_closed) = (Lane::Private, true);
    }
    client.batch.push_request(operation, args);
}
