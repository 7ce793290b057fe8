//! Enforces the memory limits around command execution, by evicting keys or refusing writes.

use pycluster_protocol::{CommandError, CommandSpec, Flags};
use pycluster_resp::{Args, Parser, Reply, SHARED_BYTES_MIN};
use pycluster_server::Core;
use pycluster_server::clients::{Client, Session};
use pycluster_server::limits::write_priority::{self, WritePriority};
use pycluster_server::limits::{memory as memory_limit, rebuild_reserve};
use pycluster_store::evict::record_new_collection_size;

use super::job_queues;

/// Searching one client's replies for orphaned values costs about as much as evicting this many bytes.
const SEARCH_COST_BYTES: usize = 16;

const RESERVED_FOR_REBUILD: CommandError = CommandError::from_static(
    "OOM the remaining memory is reserved for building search indexes; retry later or raise 'maxmemory'",
);

/// Evicts keys until usage is within `maxmemory`, before a command with these flags runs.
///
/// # Errors
/// Returns an OOM error if the command may add data, and nothing can be evicted or the free memory is reserved.
#[inline(always)]
pub(super) fn evict_if_needed(
    core: &mut Core,
    session: &mut Session,
    reply: &Reply,
    spec: &CommandSpec,
    args: Args<'_>,
    flags: Flags,
) -> Result<(), CommandError> {
    if is_over_limit(core) {
        core.server.clients.buffers.update_command_buffers(
            session,
            reply,
            Parser::arg_index_bytes_max(args.len()),
        );
        if let Err(error) = evict(core, reply, flags)
            && !(write_priority::admits_fetched_job(&core.keyspace, &core.server)
                && job_queues::priority(core, session, spec, args) == WritePriority::FetchedJob)
        {
            return Err(error);
        }
    }
    if flags.intersects(Flags::DENYOOM | Flags::NO_MANDATORY_KEYS)
        && write_priority::is_nearly_full(&core.keyspace, &core.server)
    {
        check_priority(core, session, spec, args, flags)?;
    }
    if flags.contains(Flags::DENYOOM) && rebuild_reserve::rejects_writes(&core.keyspace, &core.server) {
        return Err(RESERVED_FOR_REBUILD);
    }
    Ok(())
}

/// Refuses a write or a script whose priority is too low for the remaining memory.
#[cold]
fn check_priority(
    core: &mut Core,
    session: &Session,
    spec: &CommandSpec,
    args: Args<'_>,
    flags: Flags,
) -> Result<(), CommandError> {
    let priority = job_queues::priority(core, session, spec, args);
    // Any other script may only read or delete, so its first write is checked instead.
    if priority == WritePriority::Normal && !flags.contains(Flags::DENYOOM) {
        return Ok(());
    }
    write_priority::check(&mut core.keyspace, &core.server, priority)
}

/// Evicts keys to make space for the commands that a client has just run and for the large argument that the
/// client is sending.
#[inline]
pub fn evict_for_input(core: &mut Core, client: &mut Client) {
    if is_over_limit(core) {
        core.server.clients.buffers.update_client(client);
        if client.is_sending_data() {
            core.server.memory.pressure.end_read_overhead();
        }
        // This cannot fail with empty flags. A request is rejected only once it is complete.
        let _ = evict(core, &client.reply, Flags::empty());
    } else {
        core.server.memory.pressure.begin_read_overhead(&core.keyspace);
    }
}

#[inline]
fn is_over_limit(core: &mut Core) -> bool {
    record_new_collection_size(&mut core.keyspace);
    memory_limit::is_exceeded(&core.keyspace, &core.server) && !core.server.persistence.loading.is_active()
}

/// Evicts keys, unless the excess is in client buffers. `reply` belongs to the running client.
#[cold]
fn evict(core: &mut Core, reply: &Reply, flags: Flags) -> Result<(), CommandError> {
    if core.server.clients.buffers.may_have_reply_only_values() {
        let charged_bytes = memory_limit::charged_bytes(&core.keyspace, &core.server);
        let worthwhile_bytes = SHARED_BYTES_MIN.max(core.server.clients.len() * SEARCH_COST_BYTES);
        if charged_bytes.saturating_sub(core.server.config.maxmemory) >= worthwhile_bytes as u64 {
            core.server.clients.measure_reply_only_values(Some(reply));
        }
    }
    if !memory_limit::is_exceeded(&core.keyspace, &core.server) {
        core.server.memory.pressure.begin_read_overhead(&core.keyspace);
        return Ok(());
    }
    let Core { keyspace, server, evictor } = core;
    let result = memory_limit::enforce_limit(keyspace, server, evictor.as_mut());
    server.dispatch_changes(keyspace);
    match result {
        Ok(_) => Ok(()),
        Err(_) if !flags.contains(Flags::DENYOOM) => Ok(()),
        Err(_) => Err(CommandError::OUT_OF_MEMORY),
    }
}
