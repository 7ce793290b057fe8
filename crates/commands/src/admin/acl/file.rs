//! ACL LOAD and ACL SAVE.

use pycluster_protocol::CommandError;

use crate::admin::control::{forward_to_python, is_port_client};
use crate::call::{Call, CommandResult};

/// ACL LOAD and ACL SAVE. Both are forwarded to Python, which does the file I/O.
pub(super) fn load_or_save(call: &mut Call<'_>) -> CommandResult {
    if call.server.config.aclfile.is_empty() {
        return Err(CommandError::from_static(
            "ERR This instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
             command and then issue a CONFIG REWRITE (assuming you have a configuration file set) in order to store \
             users in the configuration.",
        ));
    }
    let has_replicas = call.server.replication.replicas(&call.server.clients).next().is_some();
    if call.spec.name == "acl|load" && is_port_client(call) && has_replicas {
        return Err(CommandError::from_static(
            "ERR ACL LOAD at a plain port would not reach the replicas, so a failover would undo it; send it to \
             each node's own port",
        ));
    }
    forward_to_python(call)
}
