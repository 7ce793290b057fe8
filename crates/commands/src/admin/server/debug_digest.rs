//! DEBUG DIGEST and DEBUG DIGEST-VALUE, for checking whether two servers hold the same data.

use pycluster_server::observe::Digest;

use crate::call::{Call, CommandResult};

/// DEBUG DIGEST
pub(super) fn digest_all(call: &mut Call<'_>) -> CommandResult {
    call.reply.simple(&Digest::of_keyspace(call.keys.keyspace).to_hex());
    Ok(())
}

/// DEBUG DIGEST-VALUE [key ...]. The digest of a missing key is all zeros.
pub(super) fn digest_values(call: &mut Call<'_>) -> CommandResult {
    call.reply.array(call.args.len() - 2);
    for index in 2..call.args.len() {
        let key = call.key(index);
        let digest = call.keys.peek(&key).map(Digest::of_value).unwrap_or_default();
        call.reply.simple(&digest.to_hex());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use pycluster_config::DebugAccess;

    use crate::testing::Node;

    fn node_with_debug() -> Node {
        let mut node = Node::standalone();
        node.core.server.config.enable_debug_command = DebugAccess::Enabled;
        node
    }

    #[test]
    fn digests_match_valkey() {
        let mut node = node_with_debug();
        node.expect(&[
            ("DEBUG DIGEST", "+0000000000000000000000000000000000000000\r\n"),
            ("DEBUG DIGEST-VALUE", "*0\r\n"),
            ("DEBUG DIGEST-VALUE none", "*1\r\n+0000000000000000000000000000000000000000\r\n"),
        ]);
        for command in [
            "SET s hello",
            "SADD ls a b 1",
            "SADD is 1 2 3",
            "HSET h f v",
            "HSET hx f v g w",
            "HEXPIRE hx 1000 FIELDS 1 f",
            "ZADD z 1 a 2.5 b",
            "RPUSH l a b 1",
            "XADD x 1-1 a b",
            "ZADD zf 0.1 0",
        ] {
            node.run(command);
        }
        for (key, digest) in [
            ("s", "36b23a1456b2dce2c3ed252c456761301dba8060"),
            ("ls", "e8f32bbb1ad9bf537c8867de4f19fec9e001296d"),
            ("is", "2a462a3f51a1db89738ebbeef0c47ce1bbc85246"),
            ("h", "90c76e9e9f4c62d642a34fc97c7dad503b51f906"),
            ("hx", "d127864ed50239662bf61bafc9bda63c17da5b37"),
            ("z", "c45c5b051acd64070e5ed1a949939d5145f806c5"),
            ("zf", "6916596ce691147bd12554b45dc2a5643535298b"),
            ("l", "981fd62c1655c074205cff40b800bd5a5bfdcd41"),
            ("x", "db20534e81d36b705394fcfc8a61996efb6e5a7c"),
        ] {
            let reply = node.run(&format!("DEBUG DIGEST-VALUE {key}"));
            assert_eq!(reply, format!("*1\r\n+{digest}\r\n"), "{key}");
        }
    }

    #[test]
    fn digest_depends_on_the_data_but_not_its_encoding() {
        let (mut one, mut other) = (node_with_debug(), node_with_debug());
        other.run(
            "CONFIG SET hash-max-listpack-entries 1 list-max-listpack-size 2 zset-max-listpack-entries 1",
        );
        other.run("CONFIG SET set-max-intset-entries 1 set-max-listpack-entries 0");
        let commands = [
            "HSET h a 1 b 2 c 3",
            "RPUSH l 1 two 3 four 5",
            "ZADD z 1 a 0.1 b inf c",
            "SADD s 1 2 3",
            "SET k v EX 100",
            "SELECT 3",
            "SET k v",
        ];
        for command in commands {
            one.run(command);
        }
        for command in commands {
            other.run(command);
        }
        let digest = one.run("DEBUG DIGEST");
        assert_eq!(other.run("DEBUG DIGEST"), digest);
        for change in
            ["SET k w", "PERSIST k", "LSET l 0 2", "ZADD z 2 a", "SREM s 1", "HSET h a 2", "SWAPDB 0 3"]
        {
            other.run("SELECT 0");
            other.run(change);
            let changed = other.run("DEBUG DIGEST");
            assert_ne!(changed, digest, "{change}");
            other.run("FLUSHALL");
            commands.iter().for_each(|command| drop(other.run(command)));
            assert_eq!(other.run("DEBUG DIGEST"), digest);
            other.run("SELECT 0");
        }
    }
}
