//! MONITOR: streams the commands of other clients.

use pycluster_protocol::{Flags, Group};
use pycluster_server::clients::SessionFlags;

use crate::Command;
use crate::call::{Call, CommandResult};

/// MONITOR
fn monitor(call: &mut Call<'_>) -> CommandResult {
    // As in Redis, a repeated MONITOR gets no reply.
    if !call.session.flags.contains(SessionFlags::MONITOR) {
        call.session.flags.insert(SessionFlags::MONITOR);
        call.server.monitoring.monitors.push(call.session.key);
        call.server.close_hidden_links();
        call.reply.ok();
    }
    Ok(())
}

const FLAGS: Flags = Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::LOADING).union(Flags::STALE);

pub(super) const TABLE: &[Command] = &[Command::new("monitor", 1, Group::Server, monitor)
    .flags(FLAGS)
    .with_docs("1.0.0", "Stream every command that the server runs.")];
