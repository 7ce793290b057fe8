//! HOTKEYS TOP: the most used and the largest keys, which the node tracks continuously.

use std::cmp::Reverse;

use crate::command_table::{Category, CommandError, Flags, Group};
use crate::commands::Command;
use crate::commands::call::{Call, CommandResult};
use crate::hot_keys::{AccessType, KeyName, KeyRates, memory_usage};
use crate::resp::parse_i64;
use crate::slot::key_slot;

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
    use crate::testing::{Node, TestServer};

    #[test]
    fn hotkeys_top_lists_most_read_and_written_keys_with_stats() {
        let mut host = TestServer::standalone();
        let mut wire = host.connect();
        host.run(&mut wire, "SET hot v");
        host.run(&mut wire, &"GET hot\n".repeat(100));
        host.run(&mut wire, &"SET written v\n".repeat(20));
        host.run(&mut wire, &"GET missing\n".repeat(20));
        let reads = host.run(&mut wire, "HOTKEYS TOP READS");
        assert!(reads.starts_with("*2\r\n*12\r\n$3\r\nkey\r\n$3\r\nhot\r\n$2\r\ndb\r\n:0\r\n"), "{reads}");
        assert!(reads.contains("missing") && reads.ends_with("$5\r\nbytes\r\n:0\r\n"), "{reads}");
        let writes = host.run(&mut wire, "HOTKEYS TOP WRITES COUNT 1");
        assert!(writes.starts_with("*1\r\n*12\r\n$3\r\nkey\r\n$7\r\nwritten\r\n"), "{writes}");
    }

    #[test]
    fn hotkeys_top_memory_lists_a_large_key_immediately() {
        let mut host = TestServer::standalone();
        let mut wire = host.connect();
        host.run(&mut wire, &format!("SET big {}", "x".repeat(40_000)));
        host.run(&mut wire, "SET small v");
        let memory = host.run(&mut wire, "HOTKEYS TOP MEMORY COUNT 1");
        assert!(memory.starts_with("*1\r\n*12\r\n$3\r\nkey\r\n$3\r\nbig\r\n"), "{memory}");
        host.run(&mut wire, "UNLINK big");
        assert!(!host.run(&mut wire, "HOTKEYS TOP MEMORY").contains("big"));
    }

    #[test]
    fn hotkeys_top_lists_only_keys_that_the_user_may_read() {
        let mut host = TestServer::standalone();
        let mut wire = host.connect();
        host.run(&mut wire, &"GET a1\nGET b1\n".repeat(20));
        host.run(&mut wire, "ACL SETUSER ada on nopass +hotkeys|top ~a*\nAUTH ada x");
        let reads = host.run(&mut wire, "HOTKEYS TOP READS");
        assert!(reads.starts_with("*1\r\n") && reads.contains("a1"), "{reads}");
        assert!(host.run(&mut wire, "HOTKEYS GET").starts_with("-NOPERM"));
    }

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
