//! COMMAND DOCS: command documentation for people and for CLI hints.

use pycluster_protocol::Entry;
use pycluster_resp::Reply;

use super::arguments::write_arguments;
use crate::call::{Call, CommandResult};
use crate::registry;

/// COMMAND DOCS [name ...]
pub(super) fn docs(call: &mut Call<'_>) -> CommandResult {
    let header = call.reply.begin_aggregate();
    let mut count = 0;
    let describe = |entry: Entry| {
        write_docs(call.reply, entry);
        count += 1;
    };
    if call.args.len() == 2 {
        registry().top_level().iter().copied().for_each(describe);
    } else {
        call.args.iter_from(2).filter_map(|name| registry().find_by_full_name(name)).for_each(describe);
    }
    call.reply.end_map(header, count);
    Ok(())
}

fn write_docs(reply: &mut Reply, entry: Entry) {
    let spec = entry.spec;
    reply.bulk(spec.name.as_bytes());
    let has_arguments = !spec.usage.is_empty();
    let subcommands = registry().subcommands(entry).len();
    reply.map(3 + usize::from(has_arguments) + usize::from(subcommands > 0));
    for (name, text) in [("summary", spec.summary), ("since", spec.since), ("group", spec.group.name())] {
        reply.bulk(name.as_bytes());
        reply.bulk(text.as_bytes());
    }
    if has_arguments {
        reply.bulk(b"arguments");
        write_arguments(reply, spec);
    }
    if subcommands > 0 {
        reply.bulk(b"subcommands");
        reply.map(subcommands);
        registry().subcommands(entry).iter().copied().for_each(|subcommand| write_docs(reply, subcommand));
    }
}

#[cfg(test)]
mod tests {
    use pycluster_resp::Protocol;

    use crate::testing::Node;

    #[test]
    fn command_docs_skips_unknown_commands() {
        let mut node = Node::standalone();
        node.protocol = Protocol::Resp3;
        let reply = node.run("COMMAND DOCS nosuch dbsize object|freq");
        assert!(reply.starts_with("%2\r\n$6\r\ndbsize\r\n%3\r\n$7\r\nsummary\r\n"), "{reply}");
        assert!(reply.contains("$11\r\nobject|freq\r\n%4\r\n"), "{reply}");
        assert!(
            reply.ends_with(
                "$9\r\narguments\r\n*1\r\n%4\r\n$4\r\nname\r\n$3\r\nkey\r\n$4\r\ntype\r\n$3\r\nkey\r\n\
                $12\r\ndisplay_text\r\n$3\r\nkey\r\n$14\r\nkey_spec_index\r\n:0\r\n"
            ),
            "{reply}"
        );
    }
}
