//! READONLY, READWRITE and ASKING: connection flags that control cluster redirects.

use pycluster_protocol::{Category, Flags};
use pycluster_server::clients::SessionFlags;

use super::{LOADING_STALE_FLAGS, require_cluster_mode, row};
use crate::Command;
use crate::call::{Call, CommandResult};

/// READONLY
fn readonly(call: &mut Call<'_>) -> CommandResult {
    call.session.flags.insert(SessionFlags::READONLY);
    call.reply.ok();
    Ok(())
}

/// READWRITE
fn readwrite(call: &mut Call<'_>) -> CommandResult {
    call.session.flags.remove(SessionFlags::READONLY);
    call.reply.ok();
    Ok(())
}

/// ASKING
fn asking(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    call.session.flags.insert(SessionFlags::ASKING);
    call.reply.ok();
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    row("readonly", 1, readonly, LOADING_STALE_FLAGS.union(Flags::FAST))
        .with_categories(Category::CONNECTION)
        .with_docs("3.0.0", "Allow this connection to read from a replica."),
    row("readwrite", 1, readwrite, LOADING_STALE_FLAGS.union(Flags::FAST))
        .with_categories(Category::CONNECTION)
        .with_docs("3.0.0", "Turn off READONLY for this connection."),
    row("asking", 1, asking, Flags::FAST)
        .with_categories(Category::CONNECTION)
        .with_docs("3.0.0", "Let the next command use a slot that is being imported."),
];

#[cfg(test)]
mod tests {
    use pycluster_server::clients::SessionFlags;

    use crate::testing::Node;

    #[test]
    fn asking_applies_to_the_next_command_only() {
        let mut node = Node::cluster_member();
        node.run("ASKING");
        assert!(node.session.flags.contains(SessionFlags::ASKING));
        node.run("DBSIZE");
        assert!(!node.session.flags.contains(SessionFlags::ASKING));
    }
}
