//! Executes nested commands: those queued for EXEC and those called by scripts.

use pycluster_protocol::{Entry, FirstKey};
use pycluster_resp::slot::SlotIndex;
use pycluster_resp::{Args, Reply};
use pycluster_server::clients::{Session, SessionFlags};
use pycluster_system::clock::Now;

use crate::call::Call;
use crate::{Outcome, execute};

/// Runs nested commands like ordinary client commands. The clock stays frozen at the start time, however long
/// the commands take, so that together they are atomic.
pub(crate) struct NestedExecutor {
    frozen_now: Now,
    latest: Now,
}

impl NestedExecutor {
    /// Starts running nested commands for `call`.
    pub(crate) fn begin(call: &Call<'_>) -> Self {
        Self { frozen_now: call.server.now, latest: call.server.now }
    }

    /// Runs a command that has already passed the checks, and appends its reply to the outer command's reply.
    #[inline]
    pub(crate) fn run(
        &mut self,
        call: &mut Call<'_>,
        args: Args<'_>,
        entry: Entry,
        slot: Option<SlotIndex>,
        first_key: Option<FirstKey>,
    ) -> Outcome {
        let keyspace = &mut *call.keys.keyspace;
        let outcome = execute(keyspace, call.server, call.session, call.reply, args, entry, slot, first_key);
        Self::track_read_keys(call, args, entry, first_key);
        self.restore_frozen_time(call);
        outcome
    }

    /// Runs a command that has already passed the checks, with a separate session and reply buffer.
    #[inline]
    pub(crate) fn run_in_session(
        &mut self,
        call: &mut Call<'_>,
        (session, reply): (&mut Session, &mut Reply),
        args: Args<'_>,
        entry: Entry,
        slot: Option<SlotIndex>,
    ) {
        execute(call.keys.keyspace, call.server, session, reply, args, entry, slot, None);
        Self::track_read_keys(call, args, entry, None);
        self.restore_frozen_time(call);
    }

    /// Tracks the keys that were read, because the client may cache them.
    #[inline]
    fn track_read_keys(call: &mut Call<'_>, args: Args<'_>, entry: Entry, first_key: Option<FirstKey>) {
        if call.session.flags.contains(SessionFlags::TRACKING) {
            let server = &mut *call.server;
            server.tracking.track_reads(call.session, call.keys.keyspace, entry.spec, args, first_key);
            server.limit_tracked_keys();
        }
    }

    /// Restores the frozen time for the next command.
    #[inline]
    fn restore_frozen_time(&mut self, call: &mut Call<'_>) {
        if call.server.now != self.frozen_now {
            self.latest = std::mem::replace(&mut call.server.now, self.frozen_now);
        }
    }

    /// Unfreezes the clock.
    pub(crate) fn end(self, call: &mut Call<'_>) {
        call.server.now = self.latest;
    }
}
