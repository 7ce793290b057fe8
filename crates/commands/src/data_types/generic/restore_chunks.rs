//! RESTORECHUNK and RESTOREFROM: restore a key whose DUMP payload is too large for one request.
//!
//! The chunks wait in a *buffer*, which is an ordinary list with a TTL. Replication, the AOF, snapshots and slot
//! migration therefore carry an unfinished upload like any other key, and an abandoned upload expires.
//! [`restore_buffers`] limits the memory of both commands, so neither has the flag `DENYOOM`.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_server::limits::restore_buffers;
use pycluster_store::collections::list::End;
use pycluster_store::keyspace::{HashedKey, Keys, Keyspace, ValueType};
use pycluster_store::rdb::read::{PayloadScan, read_chunked_payload};

use super::READ_AND_DELETE_KEY_FLAGS;
use super::restore::{DANGEROUS_CATEGORIES, Restoration};
use crate::Command;
use crate::call::{Call, CommandResult};
use crate::data_types::list::edit::ListEdit;
use crate::data_types::list::value::ListRef;

/// A buffer expires this long after its last chunk.
const BUFFER_TTL_MS: i64 = 10 * 60 * 1_000;

const MISSING_CHUNK_ERROR: CommandError = CommandError::from_static(
    "NOCHUNK earlier chunks have expired, were deleted or were lost in a failover; send all chunks again",
);
const UNSUPPORTED_REPLICA_ERROR: CommandError = CommandError::from_static(
    "NOSUPPORT a replica of this node cannot restore a key from chunks; upgrade every host first",
);
const SAME_KEY_ERROR: CommandError = CommandError::from_static("ERR the key and the buffer must differ");

/// RESTORECHUNK buffer index data
fn restorechunk(call: &mut Call<'_>) -> CommandResult {
    check_replicas(call)?;
    let index = usize::try_from(call.parse_integer(2)?)
        .map_err(|_| CommandError::from_static("ERR index out of range"))?;
    let (buffer, data) = (call.key(1), call.args.get(3));
    restore_buffers::check_chunk(&mut call.keys, call.server, &buffer, data.len() as u64)?;
    let mut chunks = ListEdit::open(&mut call.keys, &call.server.config, &buffer)?;
    if index > chunks.len() {
        return Err(MISSING_CHUNK_ERROR);
    }
    // A lower index is a retry. If its data differed, the payload's checksum would not match.
    if index == chunks.len() {
        chunks.push(End::Right, &[data]);
        let deadline_ms = call.now.unix_ms() + BUFFER_TTL_MS;
        call.keys.set_expiry(&buffer, Some(deadline_ms));
        call.record_change(EventClass::LIST, "rpush", &buffer);
        call.replicate(&[b"RPUSH", buffer.bytes, data]);
        call.replicate_expiry(&buffer, deadline_ms);
    }
    call.reply.ok();
    Ok(())
}

/// RESTOREFROM key ttl buffer [REPLACE] [ABSTTL] [IDLETIME seconds | FREQ frequency]
fn restorefrom(call: &mut Call<'_>) -> CommandResult {
    check_replicas(call)?;
    let buffer = call.key(3);
    if buffer.bytes == call.args.get(1) {
        return Err(SAME_KEY_ERROR);
    }
    let mut restoration = Restoration::prepare(call)?;
    // This precedes the scan, whose working memory would count towards the limit.
    restoration.limit_chunked_value(call);
    let scan = scan_buffer(call, &buffer)?;
    let payload_bytes = scan.total_bytes();

    // Each chunk is freed as soon as it is parsed, so the node never holds the value twice.
    let (db, now_ms, config) = (call.keys.db, call.now.unix_ms(), &call.server.config);
    let mut next_chunk = |keyspace: &mut Keyspace, out: &mut Vec<u8>| {
        let mut keys = Keys::new(keyspace, db, now_ms, false);
        let chunks = ListEdit::open(&mut keys, config, &buffer).ok();
        let Some(mut chunks) = chunks.filter(|chunks| chunks.len() > 0) else { return false };
        chunks.take_range(0, 1, End::Right, |chunk| chunk.with_bytes(|bytes| out.extend_from_slice(bytes)));
        true
    };
    let outcome = read_chunked_payload(
        scan,
        &mut next_chunk,
        &restoration.load,
        call.keys.keyspace,
        |keyspace, built, item| restoration.store(keyspace, built, item),
    );
    call.keys.remove(&buffer);
    call.record_change(EventClass::GENERIC, "del", &buffer);
    if !matches!(outcome, Ok(Ok(true))) {
        call.replicate(&[call.server.server_delete_command(), buffer.bytes]);
    }
    restoration.finish(call, outcome, payload_bytes)?;
    call.replicate_extended_command();
    Ok(())
}

fn scan_buffer(call: &mut Call<'_>, buffer: &HashedKey<'_>) -> Result<PayloadScan, CommandError> {
    let collection = call.keys.collection_for_write(buffer, ValueType::List)?;
    let chunks = collection.and_then(ListRef::from_collection).ok_or(MISSING_CHUNK_ERROR)?;
    let mut scan = PayloadScan::default();
    chunks.iter(0, End::Right).for_each(|chunk| chunk.with_bytes(|bytes| scan.push(bytes)));
    Ok(scan)
}

/// Refuses a client's command while a direct replica lacks RESTOREFROM. One RESTORE spares it a full sync.
fn check_replicas(call: &Call<'_>) -> CommandResult {
    let mut links = call.server.replication.replicas(&call.server.clients).map(|(_, link)| link);
    if !call.keys.is_replaying() && links.any(|link| !link.snapshot_only && !link.supports_restore_from) {
        return Err(UNSUPPORTED_REPLICA_ERROR);
    }
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("restorechunk", 4, Group::Generic, restorechunk)
        .flags(Flags::WRITE)
        .with_categories(DANGEROUS_CATEGORIES)
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("buffer index data")
        .with_docs("9.1.0", "Append a chunk of a DUMP payload to a list that expires in ten minutes."),
    Command::new("restorefrom", -4, Group::Generic, restorefrom)
        .flags(Flags::WRITE)
        .with_categories(DANGEROUS_CATEGORIES)
        .keys(&[
            KeySpec::one(1, KeyFlags::OW.union(KeyFlags::UPDATE)),
            KeySpec::one(3, READ_AND_DELETE_KEY_FLAGS),
        ])
        .usage("key ttl buffer [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]")
        .with_docs("9.1.0", "Like RESTORE, but consume the payload that RESTORECHUNK has stored."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    const OK: &[u8] = b"+OK\r\n";

    fn dump(node: &mut Node, key: &str) -> Vec<u8> {
        let reply = node.run_binary(&[b"DUMP", key.as_bytes()]);
        let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
        reply[start..reply.len() - 2].to_vec()
    }

    fn upload(node: &mut Node, payload: &[u8], chunk_bytes: usize) {
        for (index, chunk) in payload.chunks(chunk_bytes).enumerate() {
            let index = index.to_string();
            assert_eq!(node.run_binary(&[b"RESTORECHUNK", b"buffer", index.as_bytes(), chunk]), OK);
        }
    }

    #[test]
    fn chunks_of_any_size_restore_the_same_value_as_one_payload() {
        let long = "x".repeat(300);
        let mut node = Node::standalone();
        for command in [
            format!("SET string {long}"),
            format!("RPUSH list 1 {long} 3"),
            format!("SADD set {long}"),
            format!("ZADD zset 1 {long} 2 b"),
            format!("HSETEX hash EX 1000 FIELDS 1 f {long}"),
            format!("XADD stream 1-1 f {long}"),
            "XGROUP CREATE stream g 0".to_owned(),
            "XREADGROUP GROUP g c STREAMS stream >".to_owned(),
            "JSON.SET json $ [1,2]".to_owned(),
            "BF.ADD filter x".to_owned(),
            "VADD vectors VALUES 1 1 x".to_owned(),
        ] {
            assert!(!node.run(&command).starts_with('-'), "{command}");
        }
        for key in ["string", "list", "set", "zset", "hash", "stream", "json", "filter", "vectors"] {
            let payload = dump(&mut node, key);
            assert_eq!(node.run_binary(&[b"RESTORE", b"expected", b"0", &payload, b"REPLACE"]), OK);
            for chunk_bytes in [1, 7, 100, payload.len() - 1, payload.len()] {
                upload(&mut node, &payload, chunk_bytes);
                node.expect(&[("RESTOREFROM copy 0 buffer REPLACE", "+OK\r\n"), ("EXISTS buffer", ":0\r\n")]);
                assert_eq!(dump(&mut node, "copy"), dump(&mut node, "expected"), "{key}, {chunk_bytes}");
            }
        }
    }

    #[test]
    fn repeated_chunk_is_ignored_and_an_abandoned_buffer_expires() {
        let mut node = Node::standalone();
        node.expect(&[
            ("RESTORECHUNK buffer 0 a", "+OK\r\n"),
            ("RESTORECHUNK buffer 0 a", "+OK\r\n"),
            ("LLEN buffer", ":1\r\n"),
        ]);
        assert!(node.run("RESTORECHUNK buffer 2 c").starts_with("-NOCHUNK"));
        node.advance_ms(super::BUFFER_TTL_MS as u32 + 1);
        assert!(node.run("RESTORECHUNK buffer 1 b").starts_with("-NOCHUNK"));
        assert!(node.run("RESTOREFROM key 0 buffer").starts_with("-NOCHUNK"));
        node.expect(&[("DBSIZE", ":0\r\n")]);
    }

    #[test]
    fn incomplete_payload_keeps_the_old_value_and_replicates_the_deletion_of_the_buffer() {
        let mut node = Node::standalone();
        node.run("RPUSH key old");
        let payload = dump(&mut node, "key");
        upload(&mut node, &payload[..payload.len() - 1], 5);
        node.enable_replication();
        assert!(node.run("RESTOREFROM key 0 buffer REPLACE").starts_with("-ERR DUMP payload version"));
        let replicated = node.take_replicated_commands();
        assert!(replicated.ends_with(" buffer") && !replicated.contains("RESTOREFROM"), "{replicated}");
        node.expect(&[("EXISTS buffer", ":0\r\n"), ("LLEN key", ":1\r\n")]);
    }
}
