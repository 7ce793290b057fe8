//! CLUSTER KEYSLOT, COUNTKEYSINSLOT and GETKEYSINSLOT.

use pycluster_protocol::CommandError;
use pycluster_resp::slot::{SlotIndex, key_slot};

use super::require_cluster_mode;
use crate::call::{Call, CommandResult};

/// CLUSTER KEYSLOT key
pub(super) fn keyslot(call: &mut Call<'_>) -> CommandResult {
    call.reply.integer(i64::from(key_slot(call.args.get(2)).get()));
    Ok(())
}

/// CLUSTER COUNTKEYSINSLOT slot
pub(super) fn countkeysinslot(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    let slot = slot_index(call.parse_integer(2)?).ok_or(CommandError::from_static("ERR Invalid slot"))?;
    call.reply.integer(call.keys.database().slot_len(slot) as i64);
    Ok(())
}

/// CLUSTER GETKEYSINSLOT slot count
pub(super) fn getkeysinslot(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    let (slot, count) = (call.parse_integer(2)?, call.parse_integer(3)?);
    let (Some(slot), Ok(count)) = (slot_index(slot), usize::try_from(count)) else {
        return Err(CommandError::from_static("ERR Invalid slot or number of keys"));
    };
    let header = call.reply.begin_aggregate();
    let mut listed = 0;
    call.keys.database().keys_in_slot(slot, count, |entry| {
        call.reply.bulk(entry.key());
        listed += 1;
    });
    call.reply.end_array(header, listed);
    Ok(())
}

fn slot_index(number: i64) -> Option<SlotIndex> {
    u16::try_from(number).ok().and_then(SlotIndex::new)
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn keys_in_a_slot_are_counted_and_listed() {
        let mut node = Node::cluster_member();
        let key = node.core.keyspace.hash_key(b"a");
        node.core.keyspace.database_mut(0).append(&key, b"v");
        node.expect(&[
            ("CLUSTER COUNTKEYSINSLOT 15495", ":1\r\n"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "-ERR Invalid slot\r\n"),
            ("CLUSTER GETKEYSINSLOT 15495 9", "*1\r\n$1\r\na\r\n"),
            ("CLUSTER GETKEYSINSLOT 15495 0", "*0\r\n"),
            ("CLUSTER GETKEYSINSLOT 15495 -1", "-ERR Invalid slot or number of keys\r\n"),
        ]);
    }
}
