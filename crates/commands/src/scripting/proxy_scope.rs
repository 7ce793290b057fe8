//! Restricts the scripts of a proxy's clients. Such a client sees one keyspace, but its script runs on one shard.

use pycluster_protocol::{Category, CommandError, CommandSpec, Flags, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::slot::{SlotIndex, pattern_slot};
use pycluster_server::clients::SessionFlags;
use pycluster_server::scripts::{RunningScript, ScriptScope};

use crate::call::Call;

/// Returns the scope of the script that `call` starts.
pub(super) fn scope_of(call: &Call<'_>) -> ScriptScope {
    let sees_one_shard = call.session.flags.contains(SessionFlags::PROXY_LINK)
        && call.server.identity.cluster
        && !call.server.ownership.topology.shard_slots().is_full();
    if sees_one_shard { call.slot.map_or(ScriptScope::NoKeys, ScriptScope::Slot) } else { ScriptScope::Node }
}

/// Replies with an error to a called command that is outside the script's scope. Returns whether it has.
pub(super) fn reject_called_command(call: &Call<'_>, running: &mut RunningScript) -> bool {
    let RunningScript { machine, session, rules, .. } = running;
    if rules.scope == ScriptScope::Node {
        return false;
    }
    let (request_args, mut reply) = machine.request_and_reply_buffers();
    let args = request_args.args();
    let found = call.server.commands.find(session, args.get(0));
    let valid = found.filter(|entry| entry.spec.accepts_arg_count(args.len()));
    let error = valid.and_then(|entry| check(rules.scope, entry.spec, args).err());
    error.inspect(|error| reply.error_bytes(error.as_bytes())).is_some()
}

fn check(scope: ScriptScope, spec: &CommandSpec, args: Args<'_>) -> Result<(), CommandError> {
    let covers_keyspace = spec.key_specs.is_empty()
        && spec.flags.intersects(Flags::WRITE | Flags::READONLY)
        && spec.categories().contains(Category::KEYSPACE);
    if covers_keyspace && listed_slot(spec, args).map(ScriptScope::Slot) != Some(scope) {
        return Err(CommandError::new(format!(
            "ERR '{}' in a script would reach only one shard of this port. Send the command without a script, \
             or use --redis-port",
            spec.name
        )));
    }
    let mut has_keys = false;
    if scope == ScriptScope::NoKeys && for_each_key(spec, args, |_, _| has_keys = true).is_ok() && has_keys {
        return Err(CommandError::from_static(
            "ERR A script that declares no keys cannot access keys at this port, because it runs on an \
             arbitrary shard. Pass the keys in KEYS, or use --redis-port",
        ));
    }
    Ok(())
}

/// Returns the only slot whose keys the pattern of KEYS or SCAN can match.
fn listed_slot(spec: &CommandSpec, args: Args<'_>) -> Option<SlotIndex> {
    let index = match spec.name {
        "keys" => 1,
        "scan" => {
            1 + (2..args.len()).step_by(2).rfind(|index| args.get(*index).eq_ignore_ascii_case(b"MATCH"))?
        }
        _ => return None,
    };
    pattern_slot(args.get(index))
}
