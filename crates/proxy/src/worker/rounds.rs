//! Makes an operation wait until all workers have caught up with the requests that preceded it.
//!
//! A subscription needs a link of its own, and may belong to another worker, so a later PUBLISH could overtake it.
//! A worker with such an operation therefore starts a numbered *round*. Each worker completes the round once it has
//! read its sockets again and the subscriptions that it found have been confirmed. CLIENT LIST uses a round to
//! collect the clients of all workers. A round also waits until the nodes have cancelled the blocked commands of
//! disconnected clients (`consumers.rs`).

use std::collections::VecDeque;
use std::sync::atomic::Ordering::SeqCst;

use super::{Worker, enqueue};
use crate::backend::RoundWaiter;
use crate::redis;
use crate::shared::lock;
use crate::table::Key;

/// How long an unconfirmed subscription delays a round. Its shard may be unavailable.
const SUBSCRIPTION_WAIT_US_MAX: u64 = 1_000_000;

/// A worker's part in the rounds.
#[derive(Default)]
pub(super) struct Rounds {
    /// The latest round that had started before the worker last read its sockets.
    polled: u64,
    completed: u64,
    /// The clients that are subscribing or cancelling, in the order in which they began.
    subscribers: Vec<Subscriber>,
    /// The waiting clients, each with its round.
    waiters: VecDeque<(u64, RoundWaiter)>,
}

struct Subscriber {
    client: Key,
    /// The latest round that does not wait for the subscription.
    round: u64,
    since_us: u64,
}

impl Worker {
    /// Returns the number of the latest round.
    #[inline]
    pub(super) fn latest_round(&self) -> u64 {
        self.backend.shared.latest_round.load(SeqCst)
    }

    /// Returns whether a round requires the worker to read its sockets again.
    #[inline]
    pub(super) fn is_behind(&self, round: u64) -> bool {
        round != self.rounds.polled
    }

    /// Starts and completes rounds after an iteration. `polled` was the latest round before that iteration.
    #[inline]
    pub(super) fn advance_rounds(&mut self, polled: u64) {
        let (rounds, backend) = (&self.rounds, &self.backend);
        if polled != rounds.completed
            || !(rounds.subscribers.is_empty() && rounds.waiters.is_empty())
            || !(backend.subscribers.is_empty() && backend.round_waiters.is_empty())
        {
            self.complete_rounds(polled);
            self.start_round();
            self.release_waiters();
        }
    }

    #[inline(never)]
    fn complete_rounds(&mut self, polled: u64) {
        if polled != self.rounds.completed && !self.backend.uncounted.is_empty() {
            for (key, _) in std::mem::take(&mut self.backend.uncounted) {
                self.clients.get(key).into_iter().for_each(|client| client.await_counts(&mut self.backend));
            }
            self.flush_links();
        }
        let (rounds, now_us) = (&mut self.rounds, self.backend.now_us());
        let round = std::mem::replace(&mut rounds.polled, polled);
        let begun =
            self.backend.subscribers.drain(..).map(|client| Subscriber { client, round, since_us: now_us });
        rounds.subscribers.extend(begun);
        let before = rounds.subscribers.len();
        rounds.subscribers.retain(|subscriber| {
            now_us < subscriber.since_us + SUBSCRIPTION_WAIT_US_MAX
                && self.clients.get(subscriber.client).is_some_and(|client| {
                    redis::is_subscribing(client)
                        || redis::is_restoring(client, &self.backend)
                        || client.has_retired_link(&self.backend)
                        || client.is_cancelling()
                })
        });
        if before > rounds.subscribers.len() {
            let ended = (before - rounds.subscribers.len()) as u64;
            self.backend.shared.unconfirmed_subscribers.fetch_sub(ended, SeqCst);
        }
        let completed = rounds.subscribers.first().map_or(polled, |subscriber| subscriber.round);
        let previous = std::mem::replace(&mut rounds.completed, completed);
        if completed == previous {
            return;
        }
        self.list_clients_if_requested();
        self.handle().completed_round.store(completed, SeqCst);
        self.wake_other_workers(|awaited, _| awaited > previous);
    }

    fn list_clients_if_requested(&mut self) {
        let (shared, backend) = (&self.backend.shared, &self.backend);
        let requested = shared.client_lists_requested.load(SeqCst);
        let mut list = lock(&shared.workers[self.index].client_list);
        if list.0 < requested {
            *list = (
                requested,
                self.clients.values_mut().map(|client| redis::describe(client, backend)).collect(),
            );
        }
    }

    fn start_round(&mut self) {
        if !self.backend.round_waiters.is_empty() {
            let round = self.backend.shared.latest_round.fetch_add(1, SeqCst) + 1;
            self.handle().awaited_round.store(round, SeqCst);
            self.rounds.waiters.extend(self.backend.round_waiters.drain(..).map(|waiter| (round, waiter)));
            self.wake_other_workers(|_, clients| clients > 0);
        }
    }

    fn release_waiters(&mut self) {
        let busy = self.backend.shared.workers.iter().filter(|worker| worker.clients.load(SeqCst) > 0);
        let completed = busy.map(|worker| worker.completed_round.load(SeqCst)).min().unwrap_or(u64::MAX);
        while let Some((_, waiter)) =
            self.rounds.waiters.front().copied().filter(|(round, _)| *round <= completed)
        {
            self.rounds.waiters.pop_front();
            if let Some(client) = self.clients.get_mut(waiter.client) {
                client.schedule.complete_round(waiter);
                enqueue(&mut self.queued, client);
            }
        }
    }

    /// Wakes the other workers that `is_selected` chooses by their awaited round and their number of clients.
    fn wake_other_workers(&self, is_selected: impl Fn(u64, u64) -> bool) {
        for (index, worker) in self.backend.shared.workers.iter().enumerate() {
            if index != self.index
                && is_selected(worker.awaited_round.load(SeqCst), worker.clients.load(SeqCst))
            {
                worker.waker.wake();
            }
        }
    }
}
