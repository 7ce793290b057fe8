//! Runs a command on all shards so that it covers each slot exactly once, even while slots migrate.
//!
//! Each shard reports its slots before and after the command. The result counts if no shard's slots have changed
//! and the shards have shared all slots between them. Otherwise the command is repeated. A version in the report
//! reveals a slot that has left and returned.

use std::ops::Range;

use pycluster_protocol::proxy_link::SLOTS_COMMAND;
use pycluster_resp::frames::{error_text, string};
use pycluster_resp::slot::SlotSet;

use super::Client;
use super::completion::Completion;
use super::operation::{Kind, Operation};
use crate::backend::{Backend, Lane};
use crate::routes::Route;

/// The delay before the first repetition. Each later delay is twice the previous one.
const DELAY_FIRST_US: u64 = 1_000;
const UNSETTLED_ERROR: &[u8] =
    b"TRYAGAIN Slots kept migrating while the command ran on all shards, so it may have missed keys. \
     Repeat it after the migration (see `pycluster status`)";

/// A command for all shards that is safe to repeat.
pub(crate) struct FanOut {
    /// The command's arguments in the batch's request buffer, and their number.
    body: Range<usize>,
    arg_count: usize,
    kind: Kind,
    lane: Lane,
    completion: Completion,
    /// The total time that the repetitions have been delayed.
    delayed_us: u64,
    routes: Vec<Route>,
    /// The index of the round's first operation. One operation per route each reports the slots, runs the command,
    /// and reports the slots again.
    first: usize,
}

impl Client {
    /// Sends the `arg_count` arguments that were written since `start` to all shards, as a barrier.
    pub(crate) fn push_fan_out(
        &mut self,
        backend: &Backend,
        (start, arg_count): (usize, usize),
        (kind, lane): (Kind, Lane),
        completion: Completion,
    ) {
        let body = start..self.batch.position();
        let fan_out =
            FanOut { body, arg_count, kind, lane, completion, delayed_us: 0, routes: Vec::new(), first: 0 };
        self.begin_round(backend, Box::new(fan_out));
    }

    /// Takes the next step after the operations up to index `end` have their replies.
    pub(super) fn continue_fan_out(&mut self, backend: &mut Backend, end: usize, mut fan_out: Box<FanOut>) {
        let count = fan_out.routes.len();
        let commands = fan_out.first + count..fan_out.first + 2 * count;
        let has_failed = commands.clone().any(|index| error_text(self.batch.reply(index)).is_some());
        if !has_failed && end == commands.end {
            self.push_slot_queries(&fan_out);
            return self.batch.group_from(end, Completion::FanOut(fan_out));
        }
        if !has_failed && !self.has_covered_all_slots(backend, &fan_out) {
            let remaining_us = backend.options.timeout_us.saturating_sub(fan_out.delayed_us);
            if remaining_us > 0 {
                let delay_us = (fan_out.delayed_us + DELAY_FIRST_US).min(remaining_us);
                fan_out.delayed_us += delay_us;
                self.schedule.paused_until_us = backend.now_us() + delay_us;
                backend.counters.retries += 1;
                self.batch.release_replies(fan_out.first..end);
                return self.begin_round(backend, fan_out);
            }
            self.complete_with_error(commands.start, UNSETTLED_ERROR);
        }
        self.complete(backend, commands, fan_out.completion);
    }

    fn begin_round(&mut self, backend: &Backend, mut fan_out: Box<FanOut>) {
        (fan_out.routes, fan_out.first) = (backend.routes.all_shards(), self.batch.operations.len());
        self.push_slot_queries(&fan_out);
        for route in &fan_out.routes {
            let (body, arg_count, lane) = (fan_out.body.clone(), fan_out.arg_count, fan_out.lane);
            self.batch.operations.push(Operation {
                body,
                arg_count,
                lane,
                ..Operation::new(*route, fan_out.kind)
            });
        }
        self.batch.barrier_from(fan_out.first, Completion::FanOut(fan_out));
    }

    fn push_slot_queries(&mut self, fan_out: &FanOut) {
        for route in &fan_out.routes {
            let operation = Operation { lane: fan_out.lane, ..Operation::new(*route, Kind::Idempotent) };
            self.batch.push_command(operation, &[SLOTS_COMMAND]);
        }
    }

    fn has_covered_all_slots(&self, backend: &Backend, fan_out: &FanOut) -> bool {
        let (count, mut covered) = (fan_out.routes.len(), SlotSet::default());
        for index in fan_out.first..fan_out.first + count {
            let (before, after) = (self.batch.reply(index), self.batch.reply(index + 2 * count));
            let report = string(before).and_then(<[u8]>::split_last_chunk::<{ size_of::<u64>() }>);
            match report.and_then(|(bitmap, _version)| SlotSet::from_bitmap(bitmap)) {
                Some(slots) if before == after && !slots.intersects(&covered) => covered.insert_all(&slots),
                _ => return false,
            }
        }
        covered.is_full() || backend.routes.assigned_slots().is_subset_of(&covered)
    }
}
