//! Delays requests and replies while the host's expired lease may still be renewed.
//!
//! A request waits unexecuted in its client's input, as in a switchover, so backpressure bounds the memory. If the
//! lease expires between a request and its reply, the client's output is withheld. A renewal releases that output
//! only if this node cannot have been replaced meanwhile. Otherwise the connection closes, because the outcome of
//! its writes is unknown.

use pycluster_protocol::{CommandSpec, Flags, Group};
use pycluster_store::keyspace::Keyspace;

use crate::clients::{Client, Session, SessionFlags, WaitReason};
use crate::server::Server;

/// How often the lease page is read while clients wait. The bus does not signal a renewal.
const POLL_INTERVAL_US: u64 = 10_000;

impl Server {
    /// Returns whether a primary needs the lease for a command with these flags.
    pub(super) fn needs_lease(&self, session: &Session, flags: Flags) -> bool {
        // In acknowledged mode, reads need the lease too, because a new primary may have changed the data.
        flags.contains(Flags::WRITE)
            || (self.defers_read_replies()
                && flags.intersects(Flags::USES_DATA)
                && !session.flags.contains(SessionFlags::READONLY))
    }

    /// Returns whether a primary refuses this read, because its host is cut off and the data may be outdated.
    pub(super) fn refuses_stale_read(&self, session: &Session, spec: &CommandSpec, flags: Flags) -> bool {
        // A script has passed this check as a whole, with the flags of its client.
        self.refuses_reads()
            && flags.intersects(Flags::USES_DATA)
            && !session.flags.contains(SessionFlags::READONLY)
            && !session.is_script
            && !is_diagnostic(spec)
    }

    fn refuses_reads(&self) -> bool {
        self.ownership.lease.is_cut_off()
            && !self.config.cluster_allow_reads_when_down
            && !self.replication.is_replica()
    }

    /// Notifies the clients that wait for other hosts, or that cache this node's data, that the lease is lost. Call on
    /// each tick.
    pub fn handle_lost_lease(&mut self) {
        if self.ownership.lease.is_lost() {
            self.time_out_remote_waits();
        }
        if self.is_cut_off_from_messages() {
            self.disconnect_subscribers("this host is cut off from the majority");
        }
        let refuses_reads = self.refuses_reads();
        if !std::mem::replace(&mut self.ownership.lease.refused_reads, refuses_reads) && refuses_reads {
            self.invalidate_all();
        }
    }

    /// Pauses the client and returns true if its command needs the lease. Call only while the lease is awaited.
    #[cold]
    pub fn pause_for_lease(&mut self, session: &mut Session, spec: &CommandSpec, flags: Flags) -> bool {
        // A script, or a read that assigns a CAS token, cannot wait once it is running.
        let may_write = flags.contains(Flags::MAY_REPLICATE) && !matches!(spec.name, "publish" | "spublish");
        let must_wait = !self.replication.is_replica() && (may_write || self.needs_lease(session, flags));
        if must_wait {
            session.waiting = WaitReason::Pause;
            self.ownership.lease.has_waiters = true;
        }
        must_wait
    }

    /// Returns whether the suspended script's reply must be withheld if the script finishes in its next time
    /// slice. The check before each send covers only a lease that expires within one batch.
    pub fn has_script_outlasted_lease(&self) -> bool {
        let lease = &self.ownership.lease;
        let running = self.scripting.scripts.running.as_ref();
        let may_have_written = running.is_some_and(|each| each.rules.has_written || each.exec.is_some());
        !self.replication.is_replica() && (lease.is_awaited() || (lease.is_expired() && may_have_written))
    }

    /// Withholds the client's output until the lease is renewed.
    #[cold]
    pub fn withhold_output(&mut self, client: &mut Client) {
        client.is_output_withheld = true;
        self.ownership.lease.has_waiters = true;
    }

    /// Disconnects the clients with withheld output. Call whenever this node may have been replaced.
    pub fn discard_withheld_output(&mut self) {
        if !self.ownership.lease.has_waiters {
            return;
        }
        self.resume_withheld_clients(|client| {
            client.session.flags.insert(SessionFlags::KILLED | SessionFlags::INTERRUPTED);
        });
    }

    /// Returns when [`Self::advance_lease_wait`] must run again, on the monotonic clock.
    #[inline]
    pub fn next_lease_poll_us(&self) -> Option<u64> {
        self.ownership.lease.has_waiters.then(|| self.now.monotonic_us + POLL_INTERVAL_US)
    }

    /// Resumes the waiting clients once the lease is renewed or lost.
    #[inline]
    pub fn advance_lease_wait(&mut self, keyspace: &mut Keyspace) {
        let lease = &self.ownership.lease;
        if lease.has_waiters && !lease.is_awaited() && !lease.expired_since_refresh() {
            self.end_lease_wait(keyspace);
        }
    }

    #[cold]
    fn end_lease_wait(&mut self, keyspace: &mut Keyspace) {
        // The bus renews the lease without waiting for a paused primary to learn that it was replaced.
        if self.ownership.lease.is_expired() || self.is_handing_over() {
            self.discard_withheld_output();
        } else {
            self.resume_withheld_clients(|client| client.is_output_withheld = false);
        }
        self.ownership.lease.has_waiters = false;
        self.waiting.pauses.wake_clients(&mut self.clients, keyspace);
    }

    fn resume_withheld_clients(&mut self, update: impl Fn(&mut Client)) {
        let mut keys = Vec::new();
        for client in self.clients.others_mut() {
            if client.is_output_withheld && !client.session.flags.contains(SessionFlags::KILLED) {
                update(client);
                keys.push(client.key);
            }
        }
        keys.into_iter().for_each(|key| self.clients.schedule_processing(key));
    }
}

/// Returns whether a command only describes the node's data, as `DBSIZE`, `SCAN` and `MEMORY USAGE` do.
fn is_diagnostic(spec: &CommandSpec) -> bool {
    match spec.group {
        Group::Server | Group::Cluster => true,
        Group::Generic | Group::Scripting => spec.key_specs.is_empty(),
        _ => matches!(spec.name, "ft.info" | "ft._list"),
    }
}
