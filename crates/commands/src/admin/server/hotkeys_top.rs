//! HOTKEYS TOP: the most used and the largest keys, which the node tracks continuously.

use std::cmp::Reverse;

use pycluster_protocol::{Category, CommandError, Flags, Group};
use pycluster_resp::parse_i64;
use pycluster_resp::slot::key_slot;
use pycluster_server::observe::hot_keys::{AccessType, KeyName, KeyRates, memory_usage};

use crate::Command;
use crate::call::{Call, CommandResult};

const COUNT_DEFAULT: usize = 10;
const COUNT_MAX: i64 = 100;
const INVALID_COUNT_ERROR: CommandError = CommandError::from_static("ERR COUNT must be between 1 and 100");

/// HOTKEYS TOP <READS | WRITES | MEMORY> [COUNT count]
fn top(call: &mut Call<'_>) -> CommandResult {
    let count = match call.args.len() {
        3 => COUNT_DEFAULT,
        5 if call.is_keyword(3, "COUNT") => {
            let count = parse_i64(call.args.get(4)).filter(|count| (1..=COUNT_MAX).contains(count));
            count.ok_or(INVALID_COUNT_ERROR)? as usize
        }
        _ => return Err(CommandError::SYNTAX),
    };
    let (user, now_us) = (call.session.user.clone(), call.now.monotonic_us);
    let is_readable = |key: &KeyName| user.may_read(key.db, &key.name);
    let [memory, reads, writes] = ["MEMORY", "READS", "WRITES"].map(|keyword| call.is_keyword(2, keyword));
    let hot_keys = &mut call.server.monitoring.hot_keys;
    let found: Vec<KeyRates> = if memory {
        hot_keys.big_keys.measure(call.keys.keyspace, call.keys.now_ms);
        let mut big: Vec<_> =
            hot_keys.big_keys.tracked().iter().filter(|known| is_readable(&known.key)).collect();
        big.sort_by_key(|known| Reverse(known.bytes));
        big.truncate(count);
        big.into_iter().map(|known| hot_keys.rates_of(&known.key, now_us)).collect()
    } else if reads {
        hot_keys.hottest(AccessType::Read, count, now_us, is_readable)
    } else if writes {
        hot_keys.hottest(AccessType::Write, count, now_us, is_readable)
    } else {
        return Err(CommandError::SYNTAX);
    };
    call.reply.array(found.len());
    for KeyRates { key, reads_per_s, writes_per_s } in found {
        let bytes = memory_usage(call.keys.keyspace, &key, call.keys.now_ms).unwrap_or_default();
        call.reply.map(6);
        call.reply.bulk(b"key");
        call.reply.bulk(&key.name);
        let stats = [
            ("db", key.db as i64),
            ("slot", i64::from(key_slot(&key.name).get())),
            ("reads-per-second", reads_per_s.round() as i64),
            ("writes-per-second", writes_per_s.round() as i64),
            ("bytes", bytes as i64),
        ];
        for (name, value) in stats {
            call.reply.bulk(name.as_bytes());
            call.reply.integer(value);
        }
    }
    Ok(())
}

/// The command table entry, included in the subcommands of HOTKEYS.
pub(super) const ROW: Command = Command::new("hotkeys|top", -3, Group::Server, top)
    // Without the `readonly` flag, this diagnostic does not wait for unconfirmed writes.
    .flags(Flags::STALE)
    .with_categories(Category::KEYSPACE.union(Category::READ))
    .tips(&["nondeterministic_output", "request_policy:all_nodes", "response_policy:special"])
    .usage("<READS | WRITES | MEMORY> [COUNT count]")
    .with_docs("8.6.0", "Return this node's most read, most written or largest keys.");

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn hotkeys_top_rejects_invalid_arguments() {
        Node::standalone().expect(&[
            ("HOTKEYS TOP", "-ERR wrong number of arguments for 'hotkeys|top' command\r\n"),
            ("HOTKEYS TOP KEYS", "-ERR syntax error\r\n"),
            ("HOTKEYS TOP READS COUNT", "-ERR syntax error\r\n"),
            ("HOTKEYS TOP READS COUNT 0", "-ERR COUNT must be between 1 and 100\r\n"),
            ("HOTKEYS TOP reads", "*0\r\n"),
        ]);
    }
}
