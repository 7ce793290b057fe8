//! The work after each batch of requests: answering other clients, and flushing to links, replicas and the
//! AOF.

use std::io;

use pycluster_server::Core;
use pycluster_server::clients::SessionFlags;
use pycluster_server::limits::host_memory;
use pycluster_system::log_lines;

use super::Reactor;
use super::poll::Source;

impl Reactor {
    /// Runs [`Reactor::finish_batch`] when no other batch follows immediately.
    pub(crate) fn run_post_batch(&mut self, core: &mut Core) -> io::Result<()> {
        self.finish_batch(core)?;
        core.server.flush_aof();
        self.wake_if_pending(self.has_pending_work(core));
        Ok(())
    }

    /// Finishes a batch: answers clients whose wait has ended, sends the output produced for other clients,
    /// and arms the timer for the next deadline.
    pub(super) fn finish_batch(&mut self, core: &mut Core) -> io::Result<()> {
        core.reclaim_if_grown();
        host_memory::measure_if_grown(&core.keyspace, &mut core.server);
        core.server.dispatch_changes(&mut core.keyspace);
        core.server.advance_subscription_moves(&mut core.keyspace);
        core.server.advance_lease_wait(&mut core.keyspace);
        core.server.release_deferred_replies();
        core.server.reject_overdue_key_waits();
        let blocking_deadline_us = core.server.waiting.blocking.next_deadline_us();
        if blocking_deadline_us.is_some_and(|due_us| due_us <= core.server.now.monotonic_us) {
            self.handle_timeouts(core);
        }
        self.serve_blocked(core);
        core.server.send_pending_invalidations();
        core.server.deliver_pending_pushes();
        self.process_acknowledgements(core);
        loop {
            self.flush_touched_clients(core);
            self.wake_sleeping_clients(core);
            if core.server.persistence.aof_reload.is_some() {
                self.reload_aof(core);
            }
            // Resumed clients may have run commands, which must reach the replicas in this iteration.
            if !core.server.flush_stream() {
                break;
            }
        }
        self.flush_links(core);
        self.close_killed_clients(core);
        // Replies that wait for the AOF thus follow the stream, and a crash leaves the replicas every answered write.
        self.append_to_aof(core)?;
        if core.keyspace.search.has_waiters || core.keyspace.has_compression_work() {
            self.schedule_early_tick()?;
        }
        self.deadline_timer.arm(core.server.waiting.blocking.next_deadline_us())?;
        self.deadline_timer.arm(core.server.waiting.deferred.next_deadline_us())?;
        self.deadline_timer.arm(core.server.replication.waits.next_deadline_us())?;
        self.deadline_timer.arm(core.server.waiting.sleepers.next_due_us())?;
        self.deadline_timer.arm(core.server.persistence.snapshots.shared_link_deadline_us)?;
        self.deadline_timer.arm(core.server.next_lease_poll_us())?;
        self.deadline_timer.arm(core.next_expiry_us())
    }

    /// Passes the batch's writes to the AOF writer if a flush is due.
    fn append_to_aof(&mut self, core: &mut Core) -> io::Result<()> {
        core.rewrite_if_scheduled();
        core.server.flush_aof_if_due();
        core.server.apply_aof_backpressure(&mut core.keyspace);
        if !self.watches_aof
            && let Some(fd) = core.server.persistence.aof.event_fd()
        {
            self.poll.add(&fd, Source::Aof, true, false)?;
            self.watches_aof = true;
        }
        Ok(())
    }

    /// Replies to the sleeping clients whose wake-up time has passed.
    fn wake_sleeping_clients(&mut self, core: &mut Core) {
        while let Some(key) = core.server.waiting.sleepers.pop_due(core.server.now.monotonic_us) {
            let Some(client) = core.server.clients.get_mut(key) else { continue };
            let flags = &mut client.session.flags;
            if !flags.intersects(SessionFlags::REPLY_OFF | SessionFlags::SKIP_CONTROL_REPLY) {
                client.reply.ok();
            }
            flags.remove(SessionFlags::SKIP_CONTROL_REPLY);
            self.resume_client(core, key);
        }
    }

    /// Reloads the AOF and replies to the client that requested it.
    #[cold]
    fn reload_aof(&mut self, core: &mut Core) {
        let Some(key) = core.server.persistence.aof_reload.take() else { return };
        let result = crate::loading::reload_aof(core);
        let Some(client) = core.server.clients.get_mut(key) else { return };
        match result {
            Ok(()) => client.reply.ok(),
            Err(error) => {
                log_lines::add(&error.to_string());
                client.reply.error("ERR Error trying to load the AOF files, check server logs");
            }
        }
        self.resume_client(core, key);
    }
}
