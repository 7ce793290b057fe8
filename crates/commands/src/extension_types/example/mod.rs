//! An example type, which is registered only in tests: a byte string that can only be appended to. It
//! uses every part of the extension interface, and serves as a template for real types.

use pycluster_config::EventClass;
use pycluster_protocol::{Flags, Group, KeyFlags, KeySpec};
use pycluster_store::extension_types::example::{Blob, TYPE};
use pycluster_store::keyspace::{ExtensionRef, NewExpiry};

use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[TABLE];

/// EXAMPLE.APPEND key data
fn append(call: &mut Call<'_>) -> CommandResult {
    let (key, data) = (call.key(1), call.args.get(2));
    call.check_allocation(data.len() as u64, data.len() as u64)?;
    if call.keys.edit_extension(&key, &TYPE, |blob: &mut Blob| blob.append(data))?.is_none() {
        call.keys.set_extension(&key, Blob::new(data), NewExpiry::None);
    }
    call.record_change(EventClass::MODULE, "example.append", &key);
    call.reply.ok();
    Ok(())
}

/// EXAMPLE.GET key
fn get(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    match call.keys.extension::<Blob>(&key, &TYPE)? {
        Some(ExtensionRef::Packed(bytes)) => call.reply.bulk(bytes),
        Some(ExtensionRef::Object(blob)) => call.reply.bulk(&blob.to_vec()),
        None => call.reply.null(),
    }
    Ok(())
}

const TABLE: &[Command] = &[
    Command::new("example.append", 3, Group::Module, append)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::INSERT))])
        .usage("key data"),
    Command::new("example.get", 2, Group::Module, get)
        .flags(Flags::READONLY)
        .keys(&[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))])
        .usage("key"),
];

#[cfg(test)]
mod tests {
    use pycluster_memory::{DrainSelection, shared_slabs};
    use pycluster_store::rdb::crc64::Crc64;

    use crate::testing::Node;

    #[test]
    fn small_value_costs_no_more_than_a_string_that_is_one_byte_longer() {
        let mut node = Node::standalone();
        node.run(&format!("SET a {}", "x".repeat(231)));
        node.run(&format!("EXAMPLE.APPEND b {}", "x".repeat(230)));
        assert_eq!(node.run("MEMORY USAGE b"), node.run("MEMORY USAGE a"));
    }

    #[test]
    fn ttl_survives_the_conversion_of_a_packed_value_to_an_object() {
        let mut node = Node::standalone();
        node.expect(&[("EXAMPLE.APPEND k a", "+OK\r\n"), ("EXPIRE k 100", ":1\r\n")]);
        let tail = "b".repeat(9_999);
        node.run(&format!("EXAMPLE.APPEND k {tail}"));
        node.expect(&[("TTL k", ":100\r\n"), ("EXAMPLE.GET k", &format!("$10000\r\na{tail}\r\n"))]);
    }

    #[test]
    fn defragmentation_moves_the_chunks() {
        let mut node = Node::standalone();
        let data = "x".repeat(5_000);
        (0..200).for_each(|index| drop(node.run(&format!("EXAMPLE.APPEND {index} {data}"))));
        (0..200).step_by(2).for_each(|index| drop(node.run(&format!("DEL {index}"))));
        let before = shared_slabs().relocated_count();
        node.core.keyspace.begin_defragmentation(DrainSelection::All);
        node.core.keyspace.defragment_step(|| true);
        assert!(shared_slabs().relocated_count() > before);
    }

    #[test]
    fn older_encoding_version_is_loaded() {
        let id = pycluster_store::rdb::modules::module_id("example-1", 1);
        let mut payload = [&b"\x07\x81"[..], &id.to_be_bytes(), b"\x05\x03abc\0\x0a\0"].concat();
        payload.extend(Crc64::of(&payload).to_le_bytes());
        let mut node = Node::standalone();
        assert_eq!(node.run_binary(&[b"RESTORE", b"k", b"0", &payload]), b"+OK\r\n");
        node.expect(&[("EXAMPLE.GET k", "$3\r\nabc\r\n")]);
    }
}
