//! SELECT.

use pycluster_protocol::Flags;

use super::{BASE_FLAGS, row};
use crate::Command;
use crate::admin::server::database::database_index;
use crate::call::{Call, CommandResult};

/// SELECT index
fn select(call: &mut Call<'_>) -> CommandResult {
    call.session.db = database_index(call, 1)?;
    call.reply.ok();
    Ok(())
}

pub(super) const TABLE: &[Command] = &[row("select", 2, select, BASE_FLAGS.union(Flags::ALLOW_BUSY))
    .usage("index")
    .with_docs("1.0.0", "Switch this connection to another database.")];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn select_switches_database_and_validates_the_index() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SELECT 15", "+OK\r\n"),
            ("SET k v", "+OK\r\n"),
            ("SELECT 16", "-ERR DB index is out of range\r\n"),
            ("SELECT -1", "-ERR DB index is out of range\r\n"),
            ("SELECT x", "-ERR value is not an integer or out of range\r\n"),
            (
                "SELECT 4294967296",
                "-ERR value is out of range, value must between -2147483648 and 2147483647\r\n",
            ),
            ("DBSIZE", ":1\r\n"),
            ("SELECT 0", "+OK\r\n"),
            ("DBSIZE", ":0\r\n"),
        ]);
        Node::cluster_member()
            .expect(&[("SELECT 0", "+OK\r\n"), ("SELECT 1", "-ERR DB index is out of range\r\n")]);
    }

    #[test]
    fn high_database_indexes_work_when_configured() {
        let mut node = Node::standalone();
        node.core.keyspace = pycluster_store::keyspace::Keyspace::new([1, 2, 3, 4], 65_536);
        node.expect(&[
            ("SELECT 65536", "-ERR DB index is out of range\r\n"),
            ("SELECT 65535", "+OK\r\n"),
            ("DBSIZE", ":0\r\n"),
            ("SET k v EX 100", "+OK\r\n"),
            ("MOVE k 5000", ":1\r\n"),
            ("SWAPDB 5000 20000", "+OK\r\n"),
            ("SELECT 20000", "+OK\r\n"),
            ("COPY k other DB 3", ":1\r\n"),
            ("DBSIZE", ":1\r\n"),
            ("FLUSHALL", "+OK\r\n"),
            ("DBSIZE", ":0\r\n"),
        ]);
        assert_eq!(node.core.keyspace.database_numbers().count(), 19);
    }
}
