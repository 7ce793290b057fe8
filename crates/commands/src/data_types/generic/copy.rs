//! COPY and MOVE, which can write to another database.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};

use crate::Command;
use crate::admin::server::database::database_index;
use crate::call::{Call, CommandResult};

/// COPY source destination [DB destination-db] [REPLACE]
fn copy(call: &mut Call<'_>) -> CommandResult {
    let (mut db, mut replace) = (call.session.db, false);
    let mut index = 3;
    while index < call.args.len() {
        if call.is_keyword(index, "REPLACE") {
            replace = true;
        } else if call.is_keyword(index, "DB") && index + 1 < call.args.len() {
            db = database_index(call, index + 1)?;
            index += 1;
        } else {
            return Err(CommandError::SYNTAX);
        }
        index += 1;
    }
    let (from, to) = (call.key(1), call.key(2));
    if db == call.session.db && from.bytes == to.bytes {
        return Err(CommandError::SAME_OBJECT);
    }
    let found = call.keys.read(&from).is_some();
    let copied =
        found && (replace || !call.keys.in_database(db).exists(&to)) && call.keys.copy(&from, db, &to);
    if copied {
        call.record_change_in_db(db, EventClass::GENERIC, "copy_to", &to);
    }
    call.reply.integer(i64::from(copied));
    Ok(())
}

/// MOVE key db
fn move_key(call: &mut Call<'_>) -> CommandResult {
    let db = database_index(call, 2)?;
    if db == call.session.db {
        return Err(CommandError::SAME_OBJECT);
    }
    let key = call.key(1);
    let moved = call.keys.read_for_write(&key).is_some() && call.keys.move_to(&key, db);
    if moved {
        call.record_change(EventClass::GENERIC, "move_from", &key);
        call.record_change_in_db(db, EventClass::GENERIC, "move_to", &key);
    }
    call.reply.integer(i64::from(moved));
    Ok(())
}

const READ_KEY_FLAGS: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);

pub(super) const TABLE: &[Command] = &[
    Command::new("copy", -3, Group::Generic, copy)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[KeySpec::one(1, READ_KEY_FLAGS), KeySpec::one(2, KeyFlags::OW.union(KeyFlags::UPDATE))])
        .usage("source destination [DB destination-db] [REPLACE]")
        .with_docs("6.2.0", "Copy a key's value to another key."),
    Command::new("move", 3, Group::Generic, move_key)
        .flags(Flags::WRITE.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE))])
        .usage("key db")
        .with_docs("1.0.0", "Transfer a key from the selected database to another one."),
];

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn copy_and_move_across_databases_preserve_the_ttl() {
        let mut node = Node::standalone();
        node.expect(&[
            ("SET a v EX 100", "+OK\r\n"),
            ("COPY a a", "-ERR source and destination objects are the same\r\n"),
            ("COPY a a DB 1", ":1\r\n"),
            ("COPY a a DB 1", ":0\r\n"),
            ("COPY a a REPLACE DB 1", ":1\r\n"),
            ("MOVE a 1", ":0\r\n"),
            ("MOVE a 2", ":1\r\n"),
            ("EXISTS a", ":0\r\n"),
            ("MOVE a 16", "-ERR DB index is out of range\r\n"),
        ]);
        for db in [1, 2] {
            node.session.db = db;
            node.expect(&[("GET a", "$1\r\nv\r\n"), ("TTL a", ":100\r\n")]);
        }
    }
}
