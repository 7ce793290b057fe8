//! COMMAND GETKEYS and GETKEYSANDFLAGS.

use pycluster_protocol::{CommandError, Flags, KEY_FLAG_NAMES, KeyFlags, keys_and_flags};
use pycluster_resp::Args;

use crate::call::{Call, CommandResult};
use crate::registry;

/// COMMAND GETKEYS command [arg ...]
pub(super) fn getkeys(call: &mut Call<'_>) -> CommandResult {
    let command = registry().without_token(call.args.skip(2));
    let keys = keys_of(command)?;
    call.reply.array(keys.len());
    keys.iter().for_each(|(index, _)| call.reply.bulk(command.get(*index)));
    Ok(())
}

/// COMMAND GETKEYSANDFLAGS command [arg ...]
pub(super) fn getkeysandflags(call: &mut Call<'_>) -> CommandResult {
    let command = registry().without_token(call.args.skip(2));
    let keys = keys_of(command)?;
    call.reply.array(keys.len());
    for (index, flags) in keys {
        // These two flags describe the key specification, not how the key is accessed.
        let flags = flags - KeyFlags::INCOMPLETE - KeyFlags::VARIABLE_FLAGS;
        call.reply.array(2);
        call.reply.bulk(command.get(index));
        call.reply.set(flags.bits().count_ones() as usize);
        let names = KEY_FLAG_NAMES.iter().filter(|(flag, _)| flags.contains(*flag));
        names.for_each(|(_, name)| call.reply.simple(name));
    }
    Ok(())
}

/// Returns the keys of the command passed to COMMAND GETKEYS.
fn keys_of(command: Args<'_>) -> Result<Vec<(usize, KeyFlags)>, CommandError> {
    let name = command.get(0);
    let found = registry().find(name).and_then(|entry| registry().resolve_subcommand(entry, command));
    let spec = found.map(|entry| entry.spec);
    let spec = spec.ok_or(CommandError::from_static("ERR Invalid command specified"))?;
    if spec.key_specs.iter().all(|keys| keys.flags.contains(KeyFlags::NOT_KEY)) {
        return Err(CommandError::from_static("ERR The command has no key arguments"));
    }
    if !spec.accepts_arg_count(command.len()) {
        return Err(CommandError::from_static("ERR Invalid number of arguments specified for command"));
    }
    match keys_and_flags(spec, command) {
        Ok(keys) if !keys.is_empty() => Ok(keys),
        // An invalid key count is treated as no keys, as in Valkey.
        _ if spec.flags.contains(Flags::NO_MANDATORY_KEYS) => Ok(Vec::new()),
        _ => Err(CommandError::from_static("ERR Invalid arguments specified for command")),
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn getkeys_returns_keys_only_for_valid_commands() {
        Node::standalone().expect(&[
            ("COMMAND GETKEYS MSET a 1 b 2", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            ("COMMAND GETKEYS OBJECT ENCODING k", "*1\r\n$1\r\nk\r\n"),
            ("COMMAND GETKEYS EVAL script 2 a b c", "*2\r\n$1\r\na\r\n$1\r\nb\r\n"),
            ("COMMAND GETKEYS evalsha_ro digest 0", "*0\r\n"),
            ("COMMAND GETKEYS EVAL script 3 a", "*0\r\n"),
            ("COMMAND GETKEYS EVAL", "-ERR Invalid number of arguments specified for command\r\n"),
            ("COMMAND GETKEYS NOSUCH a", "-ERR Invalid command specified\r\n"),
            ("COMMAND GETKEYS OBJECT NOSUCH k", "-ERR Invalid command specified\r\n"),
            ("COMMAND GETKEYS PING", "-ERR The command has no key arguments\r\n"),
            ("COMMAND GETKEYS GET", "-ERR Invalid number of arguments specified for command\r\n"),
            ("COMMAND GETKEYS MSETEX 9 a 1", "-ERR Invalid arguments specified for command\r\n"),
        ]);
    }

    #[test]
    fn key_flags_of_the_set_command_depend_on_its_options() {
        let mut node = Node::standalone();
        let flags_of =
            |node: &mut Node, command: &str| node.run(&format!("COMMAND GETKEYSANDFLAGS {command}"));
        assert_eq!(flags_of(&mut node, "SET k v"), "*1\r\n*2\r\n$1\r\nk\r\n*2\r\n+OW\r\n+update\r\n");
        assert_eq!(
            flags_of(&mut node, "SET k v EX 10 get"),
            "*1\r\n*2\r\n$1\r\nk\r\n*3\r\n+RW\r\n+access\r\n+update\r\n"
        );
    }
}
