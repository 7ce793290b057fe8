//! Hot-key and big-key tracking: periodic work, and per-command accounting during a HOTKEYS session.

use pycluster_protocol::{Flags, KeyFlags, for_each_key};
use pycluster_resp::slot::key_slot;
use pycluster_system::clock::{monotonic_us, ticks_to_us};

use super::observe::FinishedCommand;
use super::{Core, Server};
use crate::clients::Session;
use crate::observe::hot_keys::ExecutedCommand;

/// Microseconds spent measuring keys every 100 ms, under load and when idle.
const SCAN_BUDGET_US: u64 = 100;
const IDLE_SCAN_BUDGET_US: u64 = 1_000;

impl Core {
    /// Decays the hot-key counters and measures some keys.
    pub(super) fn run_hot_keys_slice(&mut self, is_idle: bool) {
        let Self { keyspace, server, .. } = self;
        if !server.monitoring.hot_keys.tick(server.now.monotonic_us) {
            return;
        }
        keyspace.evictions.tick(server.now.monotonic_us);
        server.update_command_recording();
        let (start_us, limit_us) =
            (monotonic_us(), if is_idle { IDLE_SCAN_BUDGET_US } else { SCAN_BUDGET_US });
        server.monitoring.hot_keys.big_keys.measure_if_due(keyspace, server.now.unix_ms());
        server.monitoring.hot_keys.big_keys.scan(keyspace, || monotonic_us() - start_us < limit_us);
    }
}

impl Server {
    /// Updates whether every command must be inspected after it has run.
    pub fn update_command_recording(&mut self) {
        let is_session_active =
            self.monitoring.hot_keys.session.as_ref().is_some_and(|tally| tally.is_active(self.now));
        self.monitoring.inspects_all_commands =
            is_session_active || self.config.latency_monitor_threshold > 0;
    }

    /// Records the keys of a command that wrote a large value or ran during a HOTKEYS session.
    pub(super) fn record_keys(&mut self, session: &Session, command: &FinishedCommand<'_>) {
        let FinishedCommand { spec, args, .. } = *command;
        if spec.key_specs.is_empty() {
            return;
        }
        let is_large =
            spec.flags.contains(Flags::WRITE) && (0..args.len()).any(|at| args.large_arg(at).is_some());
        // As in Redis, a script is counted instead of the commands that it runs.
        let is_counted = !session.is_script
            && self.monitoring.hot_keys.session.as_ref().is_some_and(|tally| tally.is_active(self.now));
        if !is_large && !is_counted {
            return;
        }
        let mut keys: Vec<&[u8]> = Vec::new();
        let found = for_each_key(spec, args, |flags, index| {
            if !flags.contains(KeyFlags::NOT_KEY) {
                keys.push(args.get(index));
            }
        });
        if found.is_err() {
            return;
        }
        if is_large {
            keys.iter()
                .for_each(|key| self.monitoring.hot_keys.big_keys.schedule_measurement(session.db, key));
        }
        if let Some(tally) = self.monitoring.hot_keys.session.as_mut().filter(|_| is_counted) {
            let slot = keys.first().filter(|_| tally.options.slots.is_some()).map(|key| key_slot(key));
            let bytes = args.wire_bytes() + command.reply_bytes;
            tally.record_command(
                &ExecutedCommand { keys: &keys, slot, duration_us: ticks_to_us(command.ticks), bytes },
                &mut self.rng,
            );
        }
    }
}
