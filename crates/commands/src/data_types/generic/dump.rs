//! DUMP: serializes a value into a payload that RESTORE accepts, both here and in Redis.

use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_store::rdb::dump_payload;

use crate::Command;
use crate::call::{Call, CommandResult};

/// DUMP key
fn dump(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let compress = call.server.config.rdb_compression;
    match call.keys.read(&key) {
        Some(entry) => call.reply.bulk_shared(&dump_payload(entry, compress).into()),
        None => call.reply.null(),
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[Command::new("dump", 2, Group::Generic, dump)
    .flags(Flags::READONLY)
    .keys(&[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
    .tips(&["nondeterministic_output"])
    .usage("key")
    .with_docs("2.6.0", "Serialize a key's value for use with RESTORE.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    fn dump(node: &mut Node, key: &str) -> Vec<u8> {
        node.run_binary(&[b"DUMP", key.as_bytes()])
    }

    /// Returns the RDB version of the payload: the two bytes before the checksum.
    fn version(node: &mut Node, key: &str) -> Vec<u8> {
        let reply = dump(node, key);
        reply[reply.len() - 12..reply.len() - 10].to_vec()
    }

    #[test]
    fn payload_ends_with_rdb_version_and_checksum() {
        let mut node = Node::standalone();
        node.expect(&[("DUMP none", "$-1\r\n"), ("SET k hello", "+OK\r\n"), ("SADD s 1", ":1\r\n")]);
        assert_eq!(dump(&mut node, "k"), b"$17\r\n\0\x05hello\x0a\0cr\xdfve4 \n\r\n");
        node.run("HSET h f v");
        assert_eq!(version(&mut node, "h"), [10, 0]);
        node.run("HEXPIRE h 100 FIELDS 1 f");
        assert_eq!(version(&mut node, "h"), [80, 0]);
    }

    #[test]
    fn rdbcompression_controls_string_compression() {
        let mut node = Node::standalone();
        node.run(&format!("SET k {}", "a".repeat(50_000)));
        assert!(dump(&mut node, "k").len() < 1_000);
        node.run("CONFIG SET rdbcompression no");
        assert_eq!(dump(&mut node, "k").len(), 8 + 1 + 5 + 50_000 + 10 + 2);
    }
}
