//! Periodic tasks: housekeeping and closing idle clients.

use std::io;
use std::os::fd::OwnedFd;

use pycluster_protocol::proxy_link::SHARING_LEASE_US;
use pycluster_server::Core;
use pycluster_server::clients::{SessionFlags, WaitReason};
use pycluster_server::server::{BUSY_INTERVAL_MS, NextTick};
use pycluster_system::clock::monotonic_us;
use pycluster_system::tcp_liveness::CHECK_INTERVAL;
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};

use super::Reactor;
use super::stalled_links::reset_stalled_links;

/// The periodic housekeeping timer.
#[derive(Debug)]
pub(super) struct Ticker {
    pub(crate) timer: OwnedFd,
    interval_ms: u64,
    /// When the clients were last checked, on the monotonic clock.
    clients_checked_us: u64,
    /// When the stalled and closing sockets were last checked.
    sockets_checked_us: u64,
}

impl Ticker {
    /// Creates a timer that fires `hz` times per second.
    ///
    /// # Errors
    /// Fails if the timerfd cannot be created or set.
    pub(super) fn new(hz: i64) -> io::Result<Self> {
        let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
        let timer = rustix::time::timerfd_create(TimerfdClockId::Monotonic, flags)?;
        let mut ticker = Self { timer, interval_ms: 0, clients_checked_us: 0, sockets_checked_us: 0 };
        ticker.set_interval(regular_interval_ms(hz))?;
        Ok(ticker)
    }

    pub(crate) fn set_interval(&mut self, interval_ms: u64) -> io::Result<()> {
        if interval_ms == self.interval_ms {
            return Ok(());
        }
        let tv_sec = (interval_ms / 1_000) as i64;
        let interval = Timespec { tv_sec, tv_nsec: (interval_ms % 1_000 * 1_000_000) as i64 };
        let setting = Itimerspec { it_interval: interval, it_value: interval };
        rustix::time::timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &setting)?;
        self.interval_ms = interval_ms;
        Ok(())
    }
}

fn regular_interval_ms(hz: i64) -> u64 {
    1_000 / hz.clamp(1, 500) as u64
}

impl Reactor {
    /// Shortens the tick interval because background work is pending.
    ///
    /// # Errors
    /// Fails if the timerfd cannot be set.
    pub(crate) fn schedule_early_tick(&mut self) -> io::Result<()> {
        self.ticker.set_interval(BUSY_INTERVAL_MS)
    }

    /// Handles one tick of the housekeeping timer.
    #[inline(never)]
    pub(super) fn tick(&mut self, core: &mut Core) -> io::Result<()> {
        // Reading resets the timerfd. An error only means that it was already read.
        let _ = rustix::io::read(&self.ticker.timer, &mut [0u8; 8]);
        let regular_ms = regular_interval_ms(core.server.config.hz);
        let start_us = monotonic_us();
        let was_loading_snapshot = core.server.replication.is_loading_snapshot;
        self.ticker.set_interval(match core.tick() {
            NextTick::Regular => regular_ms,
            NextTick::Busy => regular_ms.min(BUSY_INTERVAL_MS),
        })?;
        if was_loading_snapshot {
            self.resume_upstream(core);
        }
        self.resume_full_sync(core);
        self.settle_provisional(core);
        self.resume_listeners();
        if self.discard_oversized_arguments() {
            self.schedule_early_tick()?;
        }
        // There may be many clients, so check them at most `hz` times per second even when ticks are faster.
        let now_us = core.server.now.monotonic_us;
        if now_us.saturating_sub(self.ticker.clients_checked_us) >= regular_ms * 900 {
            self.ticker.clients_checked_us = now_us;
            core.replication_tick();
            core.server.handle_lost_lease();
            Self::close_idle_clients(core);
            self.close_stalled_handshakes(core);
            core.server.tls.reload_if_changed(&core.server.config.tls, core.server.now.monotonic_us);
            core.server.enforce_output_limits();
            core.server.disconnect_stalled_clients();
            core.server.limit_buffers();
            core.server.limit_tracked_keys();
        }
        if u128::from(now_us.saturating_sub(self.ticker.sockets_checked_us)) >= CHECK_INTERVAL.as_micros() {
            self.ticker.sockets_checked_us = now_us;
            reset_stalled_links(core);
            self.serve_drained_clients(core);
        }
        core.server.monitoring.stats.batch_times.ticks_us += monotonic_us() - start_us;
        Ok(())
    }

    /// Closes clients that have been idle for longer than `timeout`.
    fn close_idle_clients(core: &mut Core) {
        if core.server.config.timeout <= 0 {
            return;
        }
        let limit_us = core.server.config.timeout as u64 * 1_000_000;
        let now_us = core.server.now.monotonic_us;
        let idle: Vec<_> = core
            .server
            .clients
            .others()
            .filter(|client| matches!(client.session.waiting, WaitReason::No | WaitReason::Output))
            .filter(|client| {
                !client.session.flags.intersects(
                    SessionFlags::MONITOR
                        | SessionFlags::SUBSCRIBED
                        | SessionFlags::REPLICA
                        | SessionFlags::PRIMARY
                        | SessionFlags::SLOT_IMPORT
                        | SessionFlags::TRACKING_LINK,
                )
            })
            .filter(|client| {
                let may_share = client.session.flags.contains(SessionFlags::DEDICATED_LINK);
                let margin_us = if may_share { SHARING_LEASE_US } else { 0 };
                now_us.saturating_sub(client.session.last_used_us) > limit_us + margin_us
            })
            .map(|client| client.key)
            .collect();
        for key in idle {
            core.server.clients.kill(key);
        }
    }
}
