//! ACL LOG.

use crate::command_table::CommandError;
use crate::commands::call::{Call, CommandResult};
use crate::resp::Reply;

/// The number of entries returned if no count is given.
const SHOWN: usize = 10;

/// ACL LOG [count | RESET]
pub(super) fn log(call: &mut Call<'_>) -> CommandResult {
    let count = match call.args.len() {
        2 => SHOWN,
        3 if call.is_word(2, "RESET") => {
            call.server.access.log.clear();
            call.reply.ok();
            return Ok(());
        }
        3 => usize::try_from(call.integer(2)?).unwrap_or_default(),
        _ => return Err(CommandError::unknown_subcommand_or_arity("ACL", call.args.get(1))),
    };
    let entries = call.server.access.log.entries();
    let now_ms = call.now.unix_ms();
    let reply = &mut *call.reply;
    reply.array(count.min(entries.len()));
    for entry in entries.take(count) {
        reply.map(10);
        number(reply, "count", entry.count as i64);
        text(reply, "reason", entry.note.reason.as_bytes());
        text(reply, "context", entry.note.context.as_bytes());
        text(reply, "object", &entry.note.object);
        text(reply, "username", &entry.note.username);
        reply.bulk(b"age-seconds");
        reply.double((now_ms - entry.updated_ms) as f64 / 1_000.0);
        text(reply, "client-info", entry.client.as_bytes());
        number(reply, "entry-id", entry.id as i64);
        number(reply, "timestamp-created", entry.created_ms);
        number(reply, "timestamp-last-updated", entry.updated_ms);
    }
    Ok(())
}

fn text(reply: &mut Reply, name: &str, value: &[u8]) {
    reply.bulk(name.as_bytes());
    reply.bulk(value);
}

fn number(reply: &mut Reply, name: &str, value: i64) {
    reply.bulk(name.as_bytes());
    reply.integer(value);
}
