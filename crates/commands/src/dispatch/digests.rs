//! Replaces the digests in a replayed record (`once/reads.rs`) with the replies that they stand for, by reading again.

use pycluster_protocol::{CommandError, Entry};
use pycluster_resp::frames::{elements, split_header};
use pycluster_resp::{Args, ArgsBuilder, Mark, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, WaitReason};
use pycluster_store::once::{Digest, Token};

use super::Invocation;
use crate::call::Call;
use crate::once::reads::{digest_of, may_have_digest};
use crate::{Outcome, execute_with, handler, registry};

/// `client/protocol/tokens.py` recognizes the start of this text. The proxy retries only the NOACK errors in lower case.
const CHANGED: CommandError = CommandError::from_static(
    "NOACK The value has changed since its reply was lost; the accompanying writes may have been executed",
);

/// Completes the replay of a record, which has been written to `reply` at `start`.
#[cold]
pub(super) fn resolve(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    start: Mark,
    invocation: Invocation<'_>,
    token: Token,
) -> Outcome {
    let Invocation { args, entry, .. } = invocation;
    if may_have_digest(entry.spec) {
        let recorded = reply.take_since(start);
        return write_reply(core, session, reply, args, entry, token, &recorded);
    }
    // An aborted transaction has not kept its commands, so its digests remain NOACK errors.
    if let Some(transaction) = session.transaction.take_if(|it| entry.spec.name == "exec" && !it.is_aborted) {
        let recorded = reply.take_since(start);
        let header = split_header(&recorded).filter(|(kind, ..)| *kind == b'*');
        let mut written_bytes = header.map_or(0, |(.., header_bytes)| header_bytes);
        reply.raw(&recorded[..written_bytes]);
        for (command, element) in transaction.commands().iter().zip(elements(&recorded)) {
            write_reply(core, session, reply, transaction.args(command), command.entry, token, element);
            written_bytes += element.len();
        }
        reply.raw(&recorded[written_bytes..]);
        session.transaction = Some(transaction);
    }
    Outcome::Done
}

/// Writes the recorded reply of one command. For a digest, that is the current reply if it matches, or else an error.
fn write_reply(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    entry: Entry,
    token: Token,
    recorded: &[u8],
) -> Outcome {
    let Some(digest) = Digest::parse(recorded).filter(|_| may_have_digest(entry.spec)) else {
        reply.raw(recorded);
        return Outcome::Done;
    };
    let find = |name: &[u8]| registry().find(name).expect("GET and HMGET should be in the command table");
    let mut hmget = ArgsBuilder::default();
    // The expiry times have already been set.
    let (args, entry) = match entry.spec.name {
        "getex" => (args.first_n(2), find(b"get")),
        "hgetex" => {
            let fields = args.iter_from(2).skip_while(|arg| !arg.eq_ignore_ascii_case(b"FIELDS")).skip(2);
            [b"HMGET", args.get(1)].into_iter().chain(fields).for_each(|arg| hmget.push(arg));
            (hmget.args(), find(b"hmget"))
        }
        _ => (args, entry),
    };
    let read_again = |call: &mut Call<'_>| {
        let mark = call.reply.mark();
        handler(entry.id)(call).map_err(|_| CHANGED)?;
        // A postponed request is dispatched again, with its token.
        let is_postponed = matches!(call.session.waiting, WaitReason::Keys | WaitReason::Snapshot);
        if is_postponed || digest_of(entry.spec, token, &call.reply.queue.bytes_since(mark)) == Some(digest) {
            Ok(())
        } else {
            Err(CHANGED)
        }
    };
    execute_with(&mut core.keyspace, &mut core.server, session, reply, args, entry, None, None, read_again)
}
