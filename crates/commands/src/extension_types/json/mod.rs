//! JSON documents and the JSON.* commands. The crate `pycluster_json` has the storage format, paths and edits.

mod arguments;
mod get;
mod inspect;
mod modify;
mod set;
mod storage;

use pycluster_protocol::{Category, Flags, Group, KeyFlags, KeySpec};

use crate::Command;
use crate::call::{Call, CommandResult};

pub(in crate::extension_types) const TABLES: &[&[Command]] =
    &[get::TABLE, inspect::TABLE, modify::TABLE, set::TABLE];

const READ_KEY: KeyFlags = KeyFlags::RO.union(KeyFlags::ACCESS);
const WRITE_KEY: KeyFlags = KeyFlags::RW.union(KeyFlags::ACCESS).union(KeyFlags::UPDATE);
/// The flags of a command that can enlarge a document.
const GROWS: Flags = Flags::WRITE.union(Flags::DENYOOM);

type Handler = fn(&mut Call<'_>) -> CommandResult;

/// Returns the table row of a command that reads the key in its first argument.
const fn read_command(name: &'static str, arity: i32, handler: Handler) -> Command {
    Command::new(name, arity, Group::Module, handler)
        .with_categories(Category::JSON)
        .flags(Flags::READONLY)
        .keys(const { &[KeySpec::one(1, READ_KEY)] })
}

/// Returns the table row of a command that modifies the key in its first argument.
const fn write_command(name: &'static str, arity: i32, flags: Flags, handler: Handler) -> Command {
    read_command(name, arity, handler).flags(flags).keys(const { &[KeySpec::one(1, WRITE_KEY)] })
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn small_document_costs_no_more_than_a_string_that_is_one_byte_longer() {
        let mut node = Node::standalone();
        node.run(&format!("SET a {}", "x".repeat(231)));
        node.run_binary(&[b"JSON.SET", b"b", b"$", format!("\"{}\"", "x".repeat(228)).as_bytes()]);
        assert_eq!(node.run("MEMORY USAGE b"), node.run("MEMORY USAGE a"));
    }
}
