//! Refuses the requests that would make a proxy's shared link wait for the disk, and with it other clients' reads.
//! The proxy repeats them on its write link; see `pycluster_protocol::proxy_link`.

use pycluster_protocol::proxy_link::{DISK_READ_REPLY, DISK_WAIT_ERROR};
use pycluster_protocol::{CommandError, Flags};
use pycluster_resp::{Args, Reply};
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags, WaitReason};

use super::proxy_link::is_memcached_request;
use super::{PreparedRequest, ReplyStart, finish, own_link, run_plain, run_with_token, segment};
use crate::Outcome;

/// Returns whether the request must run through [`run_or_refuse`].
#[inline]
pub(super) fn may_wait(core: &Core, session: &Session, args: Args<'_>, prepared: &PreparedRequest) -> bool {
    let flags = prepared.entry.map_or(Flags::empty(), |entry| entry.spec.flags);
    core.server.writes_wait_for_disk() || core.server.may_wait_for_space(session, args, flags)
}

/// Runs a request while writes wait for the disk, unless it would wait too.
#[inline(never)]
pub(super) fn run_or_refuse(
    core: &mut Core,
    session: &mut Session,
    reply: &mut Reply,
    args: Args<'_>,
    prepared: &PreparedRequest,
) -> Outcome {
    let flags = prepared.entry.map_or(Flags::empty(), |entry| entry.spec.flags);
    if segment::has_write_token(session, prepared) || core.server.may_append(flags) {
        return halt(session, reply);
    }
    let start = ReplyStart::of(reply);
    let mut outcome = if prepared.has_token {
        run_with_token(core, session, reply, args, prepared)
    } else {
        run_plain(core, session, reply, args, prepared)
    };
    // A read waits if it has a side effect, such as a new expiry time, or if it reveals an unconfirmed write.
    let would_wait = match outcome {
        Outcome::Postponed => session.waiting == WaitReason::Pause,
        _ => session.waiting == WaitReason::No && core.server.awaits_fsync(session),
    };
    if would_wait && !session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY) {
        // Without the token of a write, these requests are reads, which the proxy can repeat.
        let is_read = flags.contains(Flags::READONLY)
            || prepared.entry.is_some_and(|entry| entry.spec.name == "exec")
            || is_memcached_request(session, args);
        if is_read && !session.flags.contains(SessionFlags::MULTI) {
            reply.truncate(start.mark);
            reply.raw(DISK_READ_REPLY);
            segment::interrupt(session);
            (session.waiting, session.revealed_offset, outcome) = (WaitReason::No, 0, Outcome::Done);
        } else if outcome == Outcome::Postponed {
            session.waiting = WaitReason::No;
            return halt(session, reply);
        }
    }
    finish(core, session, reply, start, outcome, prepared);
    outcome
}

#[cold]
fn halt(session: &mut Session, reply: &mut Reply) -> Outcome {
    own_link::halt(session, reply, &CommandError::new(DISK_WAIT_ERROR));
    Outcome::Done
}
