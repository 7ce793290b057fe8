//! Commands that are forwarded to Python.

use pycluster_protocol::{CommandError, Flags, Group};
use pycluster_server::clients::{ControlRequest, SessionFlags, WaitReason};

use crate::Command;
use crate::call::{Call, CommandResult};

/// Forwards the command to Python as a control request. The connection waits for the reply.
///
/// # Errors
/// Too many control requests are already pending.
pub(crate) fn forward_to_python(call: &mut Call<'_>) -> CommandResult {
    let argv = call.args.to_vec();
    push_request(call, argv)
}

/// Returns whether the client is connected to a plain port or a proxy port, which outlives this node.
pub(crate) fn is_port_client(call: &Call<'_>) -> bool {
    let flags = call.session.flags;
    call.server.ownership.is_member
        && flags.intersects(SessionFlags::PLAIN_PORT | SessionFlags::PROXY_LINK)
        && !flags.contains(SessionFlags::INTERNAL)
}

/// Has Python commit a validated change of settings or users to the cluster map, and reply once the nodes have
/// applied it. `change` replaces the arguments after the subcommand; `node/commands/port_changes.py` describes it.
///
/// Returns whether the caller must also apply the change at once, for the following commands of a transaction.
///
/// # Errors
/// Too many control requests are already pending.
pub(crate) fn commit_port_change(call: &mut Call<'_>, change: Vec<Vec<u8>>) -> Result<bool, CommandError> {
    push_request(call, [vec![Vec::new(); 2], change].concat())?;
    Ok(call.session.flags.contains(SessionFlags::IN_EXEC))
}

fn push_request(call: &mut Call<'_>, mut argv: Vec<Vec<u8>>) -> CommandResult {
    // Restore the original name, because Python does not know about `rename-command`.
    for (arg, name) in argv.iter_mut().zip(call.spec.name.split('|')) {
        *arg = name.to_ascii_uppercase().into_bytes();
    }
    let request = ControlRequest {
        id: 0,
        client: call.session.key,
        client_id: call.session.id,
        argv,
        protocol: call.reply.protocol,
        local_address: call.session.local_host().to_owned(),
        is_from_script: false,
    };
    call.session.waiting = WaitReason::Control(call.server.waiting.control.push(request)?);
    Ok(())
}

/// SHUTDOWN. While a script is busy, only NOSAVE and ABORT are allowed.
fn shutdown(call: &mut Call<'_>) -> CommandResult {
    let saves = !(1..call.args.len())
        .any(|index| call.is_keyword(index, "NOSAVE") || call.is_keyword(index, "ABORT"));
    if call.server.scripting.scripts.is_busy() && saves {
        return Err(call.server.scripting.scripts.busy_error());
    }
    forward_to_python(call)
}

const SHUTDOWN_FLAGS: Flags = Flags::ADMIN
    .union(Flags::NOSCRIPT)
    .union(Flags::LOADING)
    .union(Flags::STALE)
    .union(Flags::NO_MULTI)
    .union(Flags::ALLOW_BUSY);

const REPLICAOF_FLAGS: Flags =
    Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE).union(Flags::NO_ASYNC_LOADING);

pub(crate) const TABLE: &[Command] = &[
    Command::new("shutdown", -1, Group::Server, shutdown)
        .flags(SHUTDOWN_FLAGS)
        .usage("[[NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] | ABORT]")
        .with_docs("1.0.0", "Shut the server down gracefully."),
    Command::new("replicaof", 3, Group::Server, forward_to_python)
        .flags(REPLICAOF_FLAGS)
        .usage("<host port | NO ONE>")
        .with_docs("5.0.0", "Replicate from a primary, or stop replicating."),
    Command::new("failover", -1, Group::Server, forward_to_python)
        .flags(Flags::ADMIN.union(Flags::NOSCRIPT).union(Flags::STALE))
        .usage("[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]")
        .with_docs("6.2.0", "Swap roles with a replica without losing writes."),
    Command::new("slaveof", 3, Group::Server, forward_to_python)
        .flags(REPLICAOF_FLAGS)
        .usage("<host port | NO ONE>")
        .with_docs("1.0.0", "Legacy alias of REPLICAOF."),
];
