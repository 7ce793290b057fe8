//! Requests that are answered with an error before they run.

use crate::clients::{Session, SessionFlags};
use crate::command_table::{CommandError, Entry, FirstKey};
use crate::commands::{Outcome, with_subcommand};
use crate::ownership::cluster_slot;
use crate::resp::{Args, Reply, until_nul};
use crate::server::Core;

/// Answer with an error before the command ran; `id` is that of its row, if there is one.
///
/// A transaction that it should have become a part of is lost, and at once if the command is EXEC.
#[cold]
pub(super) fn refuse(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    name: &str,
    id: Option<usize>,
    mut error: CommandError,
) {
    if name == "exec" {
        core.server.discard_transaction(session);
        error = error.aborting_transaction();
    } else if session.flags.contains(SessionFlags::MULTI) {
        core.server.transaction(session).refuse();
    }
    // These two errors report that keys of a migrating slot are missing. No other refusal depends on the data.
    session.reveals = 0;
    if matches!(error.code(), b"ASK" | b"TRYAGAIN") {
        core.server.reveal(session, None);
    }
    core.server.stats.count_error(error.code());
    if let Some(id) = id {
        core.server.stats.command(id).rejected += 1;
    }
    reply.error_bytes(error.as_bytes());
}

/// Answer a request that did not come to a command; disconnect what a web page made a browser send.
#[cold]
pub(super) fn refuse_unresolved(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Option<Entry>,
    error: CommandError,
) {
    let is_http = [&b"POST"[..], b"Host:"].iter().any(|word| args.get(0).eq_ignore_ascii_case(word));
    if is_http {
        session.flags.insert(SessionFlags::KILLED);
        reply.queue.clear();
    } else {
        core.server.note_not_run(session, args, &error);
        let name = entry.map_or("", |entry| entry.spec.name);
        // A subcommand counts by itself; one that is not known, not at all.
        let counted = entry.and_then(|entry| with_subcommand(entry, args));
        refuse(core, session, reply, name, counted.map(|entry| entry.id), error);
    }
}

/// Answer a request that was too long to be kept as if it had been tried. Of its keys, only the first may be known.
#[cold]
pub(super) fn refuse_cut(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    first_key: Option<FirstKey>,
) -> Outcome {
    if core.server.identity.cluster
        && let Some(key) = first_key.filter(|key| !args.get(key.index).is_empty())
        && let Err(error) = cluster_slot(
            &core.server.topology,
            core.server.now,
            &core.keyspace,
            session,
            entry.spec,
            args.first(key.index + 1),
            first_key,
        )
    {
        return redirect(core, session, reply, entry, error);
    }
    refuse(core, session, reply, entry.spec.name, Some(entry.id), CommandError::OUT_OF_MEMORY);
    Outcome::Done
}

/// Answer that the keys are not here, or not all in one place.
#[cold]
pub(super) fn redirect(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    entry: Entry,
    error: CommandError,
) -> Outcome {
    // Nobody may be there any more where this host believes the keys to be.
    let error = if core.server.lease.is_over() && matches!(error.code(), b"MOVED" | b"ASK") {
        core.server.lease.error()
    } else {
        error
    };
    if entry.spec.name == "exec" {
        core.server.discard_transaction(session);
    }
    // By another name than EXEC's: the client has to see the error as it is.
    refuse(core, session, reply, "", Some(entry.id), error);
    Outcome::Done
}

/// Bytes of a client's words that an error quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// A client's word as an error quotes it.
pub(super) fn quoted(word: &[u8], bytes_max: usize) -> &[u8] {
    let word = until_nul(word);
    &word[..word.len().min(bytes_max)]
}

#[cold]
pub(super) fn unknown_command(args: Args<'_>) -> CommandError {
    let mut list: Vec<u8> = Vec::new();
    for arg in args.iter_from(1) {
        if list.len() >= QUOTED_BYTES_MAX {
            break;
        }
        let room = QUOTED_BYTES_MAX - list.len();
        list.push(b'\'');
        list.extend_from_slice(quoted(arg, room));
        list.extend_from_slice(b"' ");
    }
    let mut text = b"ERR unknown command '".to_vec();
    text.extend_from_slice(quoted(args.get(0), QUOTED_BYTES_MAX));
    text.extend_from_slice(b"', with args beginning with: ");
    text.extend(list);
    CommandError::new(text)
}
