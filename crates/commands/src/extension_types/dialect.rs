//! Selects the dialect of a replayed command.

use pycluster_protocol::CommandError;
use pycluster_server::clients::SessionFlags;
use pycluster_store::dialect::Dialect;

use crate::call::Call;

/// Returns the dialect of the server that first ran the command, or `None` for a client's command.
#[inline]
pub(super) fn replayed_dialect(call: &Call<'_>) -> Option<Dialect> {
    let (flags, keyspace) = (call.session.flags, &*call.keys.keyspace);
    if !call.keys.is_replaying() || flags.contains(SessionFlags::IMPORT_SOURCE) {
        None
    } else if flags.contains(SessionFlags::SLOT_IMPORT) {
        Some(Dialect::Pycluster)
    } else if flags.contains(SessionFlags::PRIMARY) {
        Some(keyspace.dialect)
    } else {
        Some(keyspace.dialect.in_aof_of(keyspace.aof_owner))
    }
}

/// Returns the error for a replayed command whose effect cannot be determined. `cause` describes the command.
#[cold]
pub(super) fn ambiguous_effect(call: &Call<'_>, cause: &str) -> CommandError {
    let remedy = if call.session.flags.contains(SessionFlags::PRIMARY) {
        "a full sync is needed"
    } else {
        "run BGREWRITEAOF on the server that wrote the file"
    };
    CommandError::new(format!(
        "ERR {cause}, and the effect of that depends on the server's version; {remedy}"
    ))
}
