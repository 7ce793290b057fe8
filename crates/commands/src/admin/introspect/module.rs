//! MODULE LIST.

use pycluster_system::version::MODULES;

use crate::call::{Call, CommandResult};

/// MODULE LIST
pub(super) fn module_list(call: &mut Call<'_>) -> CommandResult {
    let reply = &mut *call.reply;
    reply.array(MODULES.len());
    for (name, version) in MODULES {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(name.as_bytes());
        reply.bulk(b"ver");
        reply.integer(version);
        reply.bulk(b"path");
        reply.bulk(b"");
        reply.bulk(b"args");
        reply.array(0);
    }
    Ok(())
}
