//! CLUSTER FLUSHSLOT.

use pycluster_config::EventClass;
use pycluster_protocol::{Category, CommandError, Flags};
use pycluster_resp::slot::SlotIndex;

use super::slot_stats::parse_slot;
use super::{require_cluster_mode, row};
use crate::Command;
use crate::call::{Call, CommandResult};

const FLAGS: Flags = Flags::WRITE.union(Flags::ADMIN).union(Flags::NO_ASYNC_LOADING);

/// Maximum number of keys in each replicated DEL. CLUSTER FLUSHSLOT is replicated as DEL commands.
const BATCH_KEYS: usize = 1_000;

/// CLUSTER FLUSHSLOT slot [ASYNC | SYNC] empties the slot in all databases. Both modes behave the same,
/// because freeing a value never blocks for long.
fn flushslot(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    let slot = parse_slot(call, 2)?;
    match call.args.len() {
        3 => {}
        4 if call.is_keyword(3, "ASYNC") || call.is_keyword(3, "SYNC") => {}
        _ => return Err(CommandError::SYNTAX),
    }
    for db in call.keys.keyspace.databases_with_slot(slot).collect::<Vec<_>>() {
        // A slot that is still being imported is hidden: this node does not own its keys yet.
        if !call.keys.keyspace.database(db).is_hidden(slot) {
            while remove_batch(call, db, slot) {}
        }
    }
    call.reply.ok();
    Ok(())
}

/// Removes one batch of a slot's keys from database `db`. Returns false if no key could be removed.
fn remove_batch(call: &mut Call<'_>, db: usize, slot: SlotIndex) -> bool {
    let database = call.keys.keyspace.database(db);
    let before = database.slot_len(slot);
    if before == 0 {
        return false;
    }
    let mut names = Vec::new();
    database.keys_in_slot(slot, BATCH_KEYS, |entry| names.push(entry.key().to_vec()));
    for name in &names {
        let key = call.keys.keyspace.hash_key(name);
        if call.keys.in_database(db).remove(&key) {
            call.record_change_in_db(db, EventClass::GENERIC, "del", &key);
        }
    }
    let args: Vec<_> = std::iter::once(&b"DEL"[..]).chain(names.iter().map(Vec::as_slice)).collect();
    call.replicate_in_db(db, &args);
    call.keys.keyspace.database(db).slot_len(slot) < before
}

/// The command table entry, included in CLUSTER's subcommands.
pub(super) const ROW: Command = row("cluster|flushslot", -3, flushslot, FLAGS)
    .with_categories(Category::KEYSPACE)
    .usage("slot [ASYNC | SYNC]")
    .with_docs("9.0.0", "Delete all keys in a slot.");

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn flushslot_empties_only_the_given_slot() {
        let mut node = Node::cluster_member();
        for name in (0..2_500).map(|number| format!("{{a}}{number}")).chain(["b".to_owned()]) {
            let key = node.core.keyspace.hash_key(name.as_bytes());
            node.core.keyspace.database_mut(0).append(&key, b"v");
        }
        node.expect(&[
            ("CLUSTER COUNTKEYSINSLOT 15495", ":2500\r\n"),
            ("CLUSTER FLUSHSLOT 15495 NOW", "-ERR syntax error\r\n"),
            ("CLUSTER FLUSHSLOT 16384", "-ERR Invalid or out of range slot\r\n"),
            ("CLUSTER FLUSHSLOT 15495 ASYNC", "+OK\r\n"),
            ("CLUSTER FLUSHSLOT 15495", "+OK\r\n"),
            ("DBSIZE", ":1\r\n"),
        ]);
    }
}
