//! ACL LOG.

use pycluster_protocol::CommandError;
use pycluster_resp::Reply;

use crate::call::{Call, CommandResult};

/// The number of entries returned if no count is given.
const DEFAULT_COUNT: usize = 10;

/// ACL LOG [count | RESET]
pub(super) fn log(call: &mut Call<'_>) -> CommandResult {
    let count = match call.args.len() {
        2 => DEFAULT_COUNT,
        3 if call.is_keyword(2, "RESET") => {
            call.server.access.log.clear();
            call.reply.ok();
            return Ok(());
        }
        3 => usize::try_from(call.parse_integer(2)?).unwrap_or_default(),
        _ => return Err(CommandError::unknown_subcommand_or_arity("ACL", call.args.get(1))),
    };
    let entries = call.server.access.log.entries();
    let now_ms = call.now.unix_ms();
    let reply = &mut *call.reply;
    reply.array(count.min(entries.len()));
    for entry in entries.take(count) {
        reply.map(10);
        write_integer_field(reply, "count", entry.count as i64);
        write_text_field(reply, "reason", entry.denial.reason.as_bytes());
        write_text_field(reply, "context", entry.denial.context.as_bytes());
        write_text_field(reply, "object", &entry.denial.object);
        write_text_field(reply, "username", &entry.denial.username);
        reply.bulk(b"age-seconds");
        reply.double((now_ms - entry.updated_ms) as f64 / 1_000.0);
        write_text_field(reply, "client-info", entry.client.as_bytes());
        write_integer_field(reply, "entry-id", entry.id as i64);
        write_integer_field(reply, "timestamp-created", entry.created_ms);
        write_integer_field(reply, "timestamp-last-updated", entry.updated_ms);
    }
    Ok(())
}

fn write_text_field(reply: &mut Reply, name: &str, value: &[u8]) {
    reply.bulk(name.as_bytes());
    reply.bulk(value);
}

fn write_integer_field(reply: &mut Reply, name: &str, value: i64) {
    reply.bulk(name.as_bytes());
    reply.integer(value);
}
