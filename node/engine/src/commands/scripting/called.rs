//! Checks and executes the commands that a script calls.

use crate::access::Origin;
use crate::acl::Request;
use crate::clients::{Session, SessionFlags, Waiting};
use crate::command_table::{CommandError, Entry, Flags, for_each_key};
use crate::commands::call::Call;
use crate::commands::nested::Nested;
use crate::commands::{registry, with_subcommand};
use crate::ownership::cluster_slot;
use crate::resp::{Args, Protocol};
use crate::scripts::{Question, RunningScript, ScriptRules};
use crate::server::clients::Asked;
use crate::slot::SlotIndex;

/// Runs the command that the script has called, and passes the reply back to the script.
pub fn run(call: &mut Call<'_>, nested: &mut Nested, running: &mut RunningScript) {
    let RunningScript { machine, session, rules, question, .. } = running;
    let is_replicated = machine.is_replicated();
    let (words, mut reply) = machine.request();
    let args = words.args();
    let found = find(call, session, args).and_then(|entry| {
        let slot = allowed(call, session, rules, reply.protocol, entry, args);
        if slot.is_err() {
            call.server.stats.command(entry.id).rejected += 1;
        }
        Ok((entry, slot?))
    });
    let (entry, slot) = match found {
        Ok(found) => found,
        Err(error) => {
            let is_denied = error.as_bytes().starts_with(DENIED);
            call.server.stats.count_error(if is_denied { b"NOPERM" } else { error.code() });
            return reply.error_bytes(error.as_bytes());
        }
    };
    rules.has_written |= entry.spec.flags.contains(Flags::WRITE);
    session.flags.set(SessionFlags::UNREPLICATED, !is_replicated);
    if (call.keys.keyspace.has_image() || call.server.migrations.may_hold())
        && entry.spec.flags.contains(Flags::WRITE)
    {
        write_out(call, session.db, entry, args);
    }
    let mark = reply.mark();
    nested.run_apart(call, (session, &mut reply), args, entry, slot);
    if session.waiting != Waiting::No {
        reply.truncate(mark);
        *question = ask(call, session);
        if *question == Question::None {
            reply.error(&format!(
                "ERR {} can't be called from scripts here",
                entry.spec.name.replace('|', " ")
            ));
        }
    }
}

/// Before a script's write, writes any large values that it may change to the snapshot in progress, and sends
/// its keys to the target of a slot migration.
#[cold]
fn write_out(call: &mut Call<'_>, db: usize, entry: Entry, args: Args<'_>) {
    let (keyspace, server) = (&mut *call.keys.keyspace, &mut *call.server);
    // A command whose keys cannot be determined changes nothing.
    let _ = for_each_key(entry.spec, args, |_, index| {
        let key = keyspace.hash_key(args.get(index));
        keyspace.write_out(db, &key);
        server.bring_forward(keyspace, &key, false, true);
    });
}

/// Handles `server.acl_check_cmd()`: reports whether the client's user may run a command.
pub fn check(call: &Call<'_>, running: &mut RunningScript) {
    let RunningScript { machine, session, .. } = running;
    let (words, mut reply) = machine.request();
    let args = words.args();
    let found =
        call.server.command(session, args.get(0)).and_then(|entry| match entry.spec.subcommands_count {
            0 => Some(entry),
            _ => registry().find_subcommand(entry, args.get(1)),
        });
    match found {
        Some(entry) => {
            let request = Request::new(entry, args, session.db, call.keys.keyspace.database_count());
            reply.integer(i64::from(session.user.check(&request).is_ok()));
        }
        None => reply.error("ERR Invalid command passed to server.acl_check_cmd()"),
    }
}

/// Handles a called command that has started to wait. A script can wait for a control request to Python, but
/// not for anything slower.
#[cold]
fn ask(call: &mut Call<'_>, session: &mut Session) -> Question {
    let Waiting::Control(id) = std::mem::take(&mut session.waiting) else { return Question::None };
    if call.server.scripts.is_held {
        call.server.control.withdraw(id);
        return Question::None;
    }
    call.server.control.ask_for_script(id, call.session.local_host());
    Question::Asked(id)
}

/// The prefix of the error for a command that the client's user may not run.
const DENIED: &[u8] = b"ERR ACL failure in script: ";

/// Looks up the command that the script has called.
fn find(call: &Call<'_>, session: &Session, args: Args<'_>) -> Result<Entry, CommandError> {
    let found = call.server.command(session, args.get(0));
    let first = found.ok_or(CommandError::text("ERR Unknown command called from script"))?;
    with_subcommand(first, args).ok_or_else(|| CommandError::unknown_subcommand(first.spec.name, args.get(1)))
}

/// Checks that the script may run a command, and returns the slot of its keys.
fn allowed(
    call: &mut Call<'_>,
    session: &Session,
    rules: &ScriptRules,
    protocol: Protocol,
    entry: Entry,
    args: Args<'_>,
) -> Result<Option<SlotIndex>, CommandError> {
    let flags = entry.spec.flags;
    if !entry.spec.accepts(args.len()) {
        return Err(CommandError::text("ERR Wrong number of args calling command from script"));
    }
    if flags.contains(Flags::NOSCRIPT) {
        return Err(CommandError::text("ERR This Valkey command is not allowed from script"));
    }
    if !rules.has_written && rules.is_full && !rules.allows_oom && flags.contains(Flags::DENYOOM) {
        return Err(CommandError::OUT_OF_MEMORY);
    }
    if flags.contains(Flags::DENYOOM) && !rules.allows_oom {
        let bytes = args.iter_from(1).map(|arg| arg.len() as u64).sum();
        call.check_room(bytes, bytes)?;
    }
    if session.flags.contains(SessionFlags::RESTRICTED) {
        let asked = Asked { session: call.session, reply: call.reply, entry, args };
        call.server.check_user(asked, session.db, Some(Origin::Script)).map_err(|denial| {
            let text = denial.text(&session.user, entry.spec);
            CommandError::new([DENIED, text.as_slice()].concat())
        })?;
    }
    if rules.reads_only && flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE) {
        return Err(CommandError::text("ERR Write commands are not allowed from read-only scripts."));
    }
    if !rules.has_written {
        call.server.permit_now::<false>(session, protocol, entry.spec, flags)?;
    }
    let slot = if call.server.identity.cluster { slot_of(call, rules, entry, args)? } else { None };
    if rules.only_slot.is_none()
        && call.server.pauses.are_slots_paused()
        && call.server.is_paused_for(flags, slot)
    {
        // The script did not declare this slot, so it was not paused before it started.
        return Err(CommandError::text(
            "TRYAGAIN A key used by the script is being migrated to another node",
        ));
    }
    Ok(slot)
}

/// Returns the slot of a command's keys in cluster mode. This node must serve the slot.
fn slot_of(
    call: &Call<'_>,
    rules: &ScriptRules,
    entry: Entry,
    args: Args<'_>,
) -> Result<Option<SlotIndex>, CommandError> {
    const CROSSED: CommandError =
        CommandError::text("ERR Script attempted to access keys that do not hash to the same slot");
    match cluster_slot(
        &call.server.topology,
        call.server.now,
        call.keys.keyspace,
        call.session,
        entry.spec,
        args,
        None,
    ) {
        Ok(slot) if slot.is_none() || rules.only_slot.is_none() || slot == rules.only_slot => Ok(slot),
        Ok(_) => Err(CROSSED),
        Err(_) => Err(CommandError::text("ERR Attempted to access a non local key in a cluster node")),
    }
}
