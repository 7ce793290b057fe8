//! A model test: real workers serve generated clients from scripted nodes that fail at every step.
//!
//! It checks that nothing panics, that each request gets its own reply or a closed connection, that no write runs twice,
//! out of order or after it was refused, that no read sees a later write, and that the proxy recovers and frees everything once the faults end.
//!
//! `PYCLUSTER_MODEL_SEED` selects the first seed, and `PYCLUSTER_MODEL_SECONDS` replaces the fixed number of seeds.

mod clients;
mod cluster;
mod containment;
mod data;
mod dice;
mod node_link;
mod peer;
mod port;
mod requests;
mod scenarios;

use std::panic::catch_unwind;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use pycluster_commands::command_tables;
use pycluster_testing::case_count;

use crate::{PortOptions, Purpose};
use clients::{History, TestClient};
use cluster::Cluster;
use dice::Dice;
use port::Port;

const SEEDS_COUNT: u32 = 500;
const FAULTY_STEPS_COUNT: usize = 300;
const CLIENTS_MAX: usize = 6;
/// Without faults, every wait ends within this many steps.
const SETTLING_STEPS_MAX: usize = 20_000;
/// The virtual clock starts in the year 2001.
const START_US: u64 = 1_000_000_000_000_000;

#[test]
fn each_request_gets_its_own_reply_or_a_closed_connection() {
    let setting = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let first_seed = setting("PYCLUSTER_MODEL_SEED").unwrap_or(0);
    let deadline =
        setting("PYCLUSTER_MODEL_SECONDS").map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let (mut seed, mut successes_count, mut errors_count, mut replays_count) = (first_seed, 0, 0, 0);
    loop {
        let Ok(history) = catch_unwind(|| Simulation::new(seed).run()) else {
            panic!("replay the failure with PYCLUSTER_MODEL_SEED={seed} PYCLUSTER_MODEL_SECONDS=0");
        };
        (successes_count, errors_count) =
            (successes_count + history.successes_count, errors_count + history.errors_count);
        replays_count += history.replayed_reads_count;
        seed += 1;
        if deadline.map_or(seed - first_seed == case_count(SEEDS_COUNT).into(), |end| Instant::now() >= end) {
            break;
        }
    }
    println!(
        "seeds {first_seed}..{seed}: checked {successes_count} replies, {errors_count} errors and {replays_count} replayed reads"
    );
    assert!((successes_count > errors_count && replays_count > 0) || deadline.is_some());
}

#[test]
fn streamed_memcached_retrieval_can_end_with_an_error() {
    let history = Simulation::new(29_191_818_972_122).run();
    assert!(history.failed_streams_count > 0, "the seed does not produce this case");
}

fn port_options(purpose: Purpose, is_sharded: bool, is_memcached: bool) -> PortOptions {
    PortOptions {
        port: 0,
        is_memcached,
        purpose,
        database: 0,
        is_sharded,
        splits_transactions: purpose == Purpose::Cache,
        timeout_us: 5_000_000,
        workers: 1,
        commands: command_tables(),
    }
}

struct Simulation {
    dice: Dice,
    now_us: u64,
    options: PortOptions,
    cluster: Cluster,
    port: Port,
    /// The port that is being drained.
    predecessor: Option<Port>,
    clients: Vec<TestClient>,
    clients_count: usize,
    history: History,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        dice.fault_interval = dice.pick(&[0, 20, 60, 200, 1_000]);
        let (purpose, is_sharded, is_memcached) = dice.pick(&[
            (Purpose::Redis, false, false),
            (Purpose::Redis, false, false),
            (Purpose::Cache, true, false),
            (Purpose::Cache, true, false),
            (Purpose::General, true, false),
            (Purpose::General, false, false),
            (Purpose::General, true, true),
        ]);
        let mut options = port_options(purpose, is_sharded, is_memcached);
        options.workers = 1 + dice.below(2);
        if dice.fault_interval > 0 {
            options.timeout_us = dice.pick(&[100_000, 300_000, 1_000_000]);
        }
        let cluster = Cluster::new(if is_sharded { 1 + dice.below(3) } else { 1 }, is_sharded);
        Self {
            dice,
            now_us: START_US,
            options,
            port: Port::new(options, cluster.routes(), START_US),
            cluster,
            predecessor: None,
            clients: Vec::new(),
            clients_count: 0,
            history: History::default(),
        }
    }

    fn run(mut self) -> History {
        let has_faults = self.dice.fault_interval > 0;
        for _ in 0..FAULTY_STEPS_COUNT {
            if self.clients.len() < CLIENTS_MAX && self.dice.one_in(8) {
                self.connect(!has_faults);
            }
            if self.predecessor.is_none() && self.dice.one_in(400) {
                self.restart_proxy();
            }
            let step_us = if self.dice.one_in(20) { 40_000 } else { self.dice.pick(&[10, 500, 3_000]) };
            self.step(step_us);
        }
        self.dice.fault_interval = 0;
        self.clients.iter_mut().for_each(|client| client.remaining_count = client.remaining_count.min(2));
        self.settle("the clients to finish", 10_000, |it| {
            it.clients.is_empty() && it.predecessor.is_none() && it.cluster.is_healthy(it.now_us)
        });
        // The proxy has yet to read the failures of its links.
        (0..20).for_each(|_| self.step(1_000));
        self.connect(true);
        self.settle("a new client to be served", 100, |it| it.clients.is_empty());
        self.settle("the proxy to free everything", 1_000_000, |it| {
            let shared = &it.port.shared;
            shared.connected_clients() + shared.sum(|worker| &worker.links) == 0
                && !shared.has_unconfirmed_subscriptions()
                && it.cluster.is_idle(it.now_us)
        });
        let ran = self.history.refused.iter().find(|tag| self.cluster.data.executed.contains(tag));
        assert_eq!(ran, None, "a write has run although its reply denied that");
        History { replayed_reads_count: self.cluster.data.replayed_reads_count, ..self.history }
    }

    fn connect(&mut self, is_strict: bool) {
        self.clients_count += 1;
        self.clients.push(TestClient::new(
            self.port.connect(),
            self.clients_count,
            is_strict,
            &mut self.dice,
        ));
    }

    fn restart_proxy(&mut self) {
        let successor = Port::new(self.options, self.cluster.routes(), self.now_us);
        let mut predecessor = std::mem::replace(&mut self.port, successor);
        predecessor.stop(self.dice.fault_interval == 0 || !self.dice.one_in(3));
        self.predecessor = Some(predecessor);
    }

    fn settle(&mut self, goal: &str, step_us: u64, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..SETTLING_STEPS_MAX {
            if is_reached(self) {
                return;
            }
            self.step(step_us);
        }
        let clients: Vec<_> = self.clients.iter().map(TestClient::describe).collect();
        panic!("timed out waiting for {goal}: {clients:?}, {:?}", self.port.shared.stats());
    }

    /// Runs the clients, the proxy and the nodes in a random order, and advances the clock.
    fn step(&mut self, step_us: u64) {
        for _ in 0..4 {
            match self.dice.below(4) {
                0 => self.clients.retain_mut(|client| {
                    client.step(
                        (&mut self.dice, self.now_us),
                        &self.options,
                        &self.cluster.data,
                        &mut self.history,
                    )
                }),
                1 => self.cluster.step(&mut self.dice, self.now_us),
                _ => self.step_proxy(),
            }
        }
        self.now_us += step_us;
    }

    fn step_proxy(&mut self) {
        // The routes arrive some time after the change.
        let routes = (self.dice.one_in(10) && std::mem::take(&mut self.cluster.has_new_routes))
            .then(|| self.cluster.routes());
        for port in self.predecessor.iter_mut().chain([&mut self.port]) {
            routes.iter().for_each(|routes| port.set_routes(routes.clone(), self.now_us));
            port.step(self.now_us);
            assert_eq!(port.shared.panics.load(SeqCst), 0, "a worker has contained a panic");
        }
        self.predecessor.iter().for_each(|predecessor| predecessor.pass_clients(&self.port));
        self.predecessor.take_if(|predecessor| predecessor.workers.is_empty());
    }
}
