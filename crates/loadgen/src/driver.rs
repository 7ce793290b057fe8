//! The event loop: dispatches operations when they are due, routes them and records their replies.

use std::io;
use std::net::SocketAddr;

use crate::bootstrap::{SLOTS_COMMAND, START_TIMEOUT, bootstrap};
use crate::clock::{MILLISECOND_NS, SECOND_NS, monotonic_ns, thread_cpu_ns};
use crate::config::{Config, Pace};
use crate::connection::{ConnectionState, DisconnectReason, PendingRequest, Response, Task};
use crate::error::RunError;
use crate::pace::OpSource;
use crate::poller::{Poller, ReadyEvent};
use crate::pools::ConnectionPools;
use crate::report::{Recorder, Report};
use crate::resp::Value;
use crate::slots::{SLOT_COUNT, key_slot, parse_slot_ranges, split_host_port};
use crate::workload::Workload;

/// Maximum number of redirects that an operation follows before it fails.
const REDIRECTS_MAX: u8 = 5;
/// Maximum number of operations that wait for a connection, across all servers. Further operations are shed.
const WAITING_TASKS_MAX: usize = 1 << 20;
/// Maximum number of due operations dispatched before the loop polls for events again.
const DISPATCH_BATCH_MAX: u32 = 1_000;
/// Interval for reconnecting, shedding late operations and refreshing the slot table.
const HOUSEKEEPING_INTERVAL_NS: u64 = 10 * MILLISECOND_NS;
/// Interval between calls of the stop callback.
const STOP_CHECK_INTERVAL_NS: u64 = 100 * MILLISECOND_NS;
/// Minimum interval between slot table requests, and the timeout of each request.
const REFRESH_INTERVAL_NS: u64 = 100 * MILLISECOND_NS;
/// How long to wait for replies after the last operation, in addition to the maximum lag.
const DRAIN_TIMEOUT_NS: u64 = SECOND_NS;
const ASKING_COMMAND: &[u8] = b"*1\r\n$6\r\nASKING\r\n";

/// Runs the load to completion.
///
/// # Errors
///
/// Returns [`RunError`] if the run cannot start or polling fails. Failed operations are counted in the report
/// instead.
pub fn run(config: &Config) -> Result<Report, RunError> {
    Load::connect(config)?.run_until(&mut || false)
}

/// A load whose connections are established, so that its runs exclude connection setup.
pub struct Load {
    driver: Driver,
}

impl Load {
    /// Opens all connections.
    ///
    /// # Errors
    ///
    /// Returns [`RunError`] if a setting is invalid or the server cannot be reached.
    pub fn connect(config: &Config) -> Result<Self, RunError> {
        config.check()?;
        let (address, ranges) = bootstrap(config)?;
        let mut fleet = ConnectionPools::new(config.connections as usize);
        fleet.auth_command.clone_from(&config.auth_command);
        fleet.protocol = config.protocol;
        match &ranges {
            None => fleet.use_standalone_server(&config.host, address),
            Some(ranges) => {
                // Use the address that accepted the connection, not the host name. The name's other addresses may
                // have no listener.
                if !fleet.apply_slot_table(ranges, &address.ip().to_string()) {
                    let answer = "no server in its slot table can be reached".to_owned();
                    return Err(RunError::NoCluster { address: address.to_string(), message: answer });
                }
            }
        }
        let mut driver = Driver::new(config, fleet)?;
        driver.connect_all(&address)?;
        Ok(Self { driver })
    }

    /// Runs the load once, calling `should_stop` about ten times a second to allow an early exit.
    ///
    /// A further run continues the sequence of keys on the same connections.
    ///
    /// # Errors
    ///
    /// Returns [`RunError`] if polling fails.
    pub fn run_until(&mut self, should_stop: &mut dyn FnMut() -> bool) -> Result<Report, RunError> {
        let cpu_start_ns = thread_cpu_ns();
        let interrupted = self.driver.drive(should_stop)?;
        let recorder = std::mem::replace(&mut self.driver.recorder, Recorder::new(0));
        Ok(recorder.finish(interrupted, self.driver.primary_count(), thread_cpu_ns() - cpu_start_ns))
    }
}

/// A closed-loop client.
#[derive(Clone, Copy, Default)]
struct Client {
    unanswered: u32,
}

/// State of the slot table refresh.
#[derive(Clone, Copy, Default)]
struct SlotRefresh {
    needed: bool,
    unanswered: bool,
    requested_ns: u64,
    attempt: usize,
}

struct Driver {
    config: Config,
    workload: Workload,
    source: OpSource,
    fleet: ConnectionPools,
    poller: Poller,
    recorder: Recorder,
    clients: Vec<Client>,
    idle_clients: Vec<u32>,
    dirty: Vec<usize>,
    refresh: SlotRefresh,
    lag_max_ns: u64,
    in_flight: usize,
    waiting: usize,
    source_exhausted: bool,
}

impl Driver {
    fn new(config: &Config, fleet: ConnectionPools) -> Result<Self, RunError> {
        let client_count = match config.pace {
            Pace::Open { .. } => 0,
            Pace::Closed { .. } => config.connections,
        };
        Ok(Self {
            config: config.clone(),
            workload: Workload::new(config),
            source: OpSource::new(config, 0),
            fleet,
            poller: Poller::new(config.spin)?,
            recorder: Recorder::new(0),
            clients: vec![Client::default(); client_count as usize],
            idle_clients: Vec::new(),
            dirty: Vec::new(),
            refresh: SlotRefresh::default(),
            lag_max_ns: config.lag_max.as_nanos() as u64,
            in_flight: 0,
            waiting: 0,
            source_exhausted: false,
        })
    }

    /// Establishes all connections before the first operation is due.
    fn connect_all(&mut self, address: &SocketAddr) -> Result<(), RunError> {
        let deadline_ns = monotonic_ns() + START_TIMEOUT.as_nanos() as u64;
        let connect_error = |source: io::Error| RunError::Connect { address: address.to_string(), source };
        let mut ready = Vec::new();
        while !self.fleet.all_connected() {
            let now_ns = monotonic_ns();
            if now_ns >= deadline_ns {
                return Err(connect_error(io::ErrorKind::TimedOut.into()));
            }
            if let Some((_, error)) = self.fleet.start_due_connects(&self.poller, now_ns).into_iter().next() {
                return Err(connect_error(error.into()));
            }
            self.poller.wait(now_ns + HOUSEKEEPING_INTERVAL_NS, &mut ready)?;
            for event in &ready {
                let Some(connection) = self.fleet.connections.get_mut(event.token) else {
                    continue;
                };
                if event.writable && matches!(connection.state, ConnectionState::Connecting { .. }) {
                    connection.finish_connect(&self.poller).map_err(|reason| {
                        connect_error(match reason {
                            DisconnectReason::Socket(error) => error.into(),
                            _ => io::ErrorKind::ConnectionReset.into(),
                        })
                    })?;
                }
            }
        }
        Ok(())
    }

    /// Runs the load. Returns true if `should_stop` interrupted it.
    fn drive(&mut self, should_stop: &mut dyn FnMut() -> bool) -> Result<bool, RunError> {
        let start_ns = monotonic_ns();
        self.source = OpSource::new(&self.config, start_ns);
        self.source_exhausted = false;
        self.idle_clients = (0..)
            .zip(&self.clients)
            .filter(|(_, client)| client.unanswered == 0)
            .map(|(index, _)| index)
            .collect();
        self.recorder = Recorder::new(start_ns + self.config.warmup.as_nanos() as u64);
        let mut ready: Vec<ReadyEvent> = Vec::new();
        let mut housekeeping_ns = start_ns + HOUSEKEEPING_INTERVAL_NS;
        let mut stop_check_ns = start_ns + STOP_CHECK_INTERVAL_NS;
        let mut drain_until_ns = u64::MAX;
        loop {
            let now_ns = monotonic_ns();
            self.dispatch_due(now_ns);
            if self.source_exhausted {
                drain_until_ns = drain_until_ns.min(now_ns + self.lag_max_ns + DRAIN_TIMEOUT_NS);
                if self.in_flight == 0 {
                    return Ok(false);
                }
                if now_ns >= drain_until_ns {
                    self.fail_unanswered();
                    return Ok(false);
                }
            }
            if now_ns >= housekeeping_ns {
                self.run_housekeeping(now_ns);
                self.flush_dirty(now_ns);
                housekeeping_ns = now_ns + HOUSEKEEPING_INTERVAL_NS;
            }
            if now_ns >= stop_check_ns {
                if should_stop() {
                    return Ok(true);
                }
                stop_check_ns = now_ns + STOP_CHECK_INTERVAL_NS;
            }
            let due_ns = match &self.source {
                OpSource::Open(schedule) => schedule.next_due_ns().unwrap_or(u64::MAX),
                OpSource::Closed { .. } if self.idle_clients.is_empty() => u64::MAX,
                OpSource::Closed { .. } => now_ns,
            };
            self.poller.wait(due_ns.min(housekeeping_ns), &mut ready)?;
            for event in &ready {
                self.handle_event(*event);
                // Handling fifty replies takes longer than the interval between operations, so dispatch after
                // each event.
                self.dispatch_due(monotonic_ns());
            }
        }
    }

    /// Sends all due operations, batched into as few writes as possible.
    fn dispatch_due(&mut self, now_ns: u64) {
        match &self.source {
            OpSource::Open(_) => self.dispatch_scheduled(now_ns),
            OpSource::Closed { .. } => self.dispatch_idle_clients(now_ns),
        }
        self.flush_dirty(now_ns);
    }

    fn dispatch_scheduled(&mut self, now_ns: u64) {
        for _ in 0..DISPATCH_BATCH_MAX {
            let OpSource::Open(schedule) = &mut self.source else {
                return;
            };
            let Some(due_ns) = schedule.take(now_ns) else {
                self.source_exhausted = schedule.next_due_ns().is_none();
                return;
            };
            let task = Task { op: self.workload.next_op(), due_ns, client: 0, redirects: 0 };
            self.start_task(task, now_ns);
        }
    }

    fn dispatch_idle_clients(&mut self, now_ns: u64) {
        // A client can become idle during this loop if an operation fails immediately. That client waits for
        // the next call.
        for client in std::mem::take(&mut self.idle_clients) {
            let OpSource::Closed { quota, pipeline } = &mut self.source else {
                return;
            };
            let count = quota.take(*pipeline, now_ns);
            if count == 0 {
                self.source_exhausted = true;
                continue;
            }
            self.clients[client as usize].unanswered = count;
            for _ in 0..count {
                let task = Task { op: self.workload.next_op(), due_ns: now_ns, client, redirects: 0 };
                self.start_task(task, now_ns);
            }
        }
    }

    fn start_task(&mut self, task: Task, now_ns: u64) {
        self.in_flight += 1;
        self.recorder.record_scheduled(&task);
        let owner = if self.fleet.is_cluster() {
            self.fleet.owner(key_slot(self.workload.key(task.op.key)))
        } else {
            Some(0)
        };
        let Some(endpoint) = owner else {
            self.refresh.needed = true;
            return self.fail(task, "no owner");
        };
        if self.fleet.endpoints[endpoint].waiting.is_empty()
            && let Some(token) = self.pick_connection(endpoint, &task)
        {
            self.recorder.record_sent(&task, now_ns);
            return self.send(token, task);
        }
        self.queue_task(endpoint, task);
    }

    fn pick_connection(&mut self, endpoint: usize, task: &Task) -> Option<usize> {
        let client = matches!(self.source, OpSource::Closed { .. }).then_some(task.client);
        self.fleet.pick_connection(endpoint, client)
    }

    fn queue_task(&mut self, endpoint: usize, task: Task) {
        if self.waiting >= WAITING_TASKS_MAX {
            return self.shed(task);
        }
        self.waiting += 1;
        self.fleet.endpoints[endpoint].waiting.push_back(task);
    }

    fn send(&mut self, token: usize, task: Task) {
        let connection = &mut self.fleet.connections[token];
        self.workload.encode(task.op, connection.enqueue(PendingRequest::Task(task)));
        self.mark_dirty(token);
    }

    fn mark_dirty(&mut self, token: usize) {
        let connection = &mut self.fleet.connections[token];
        if !connection.dirty {
            connection.dirty = true;
            self.dirty.push(token);
        }
    }

    fn flush_dirty(&mut self, now_ns: u64) {
        while let Some(token) = self.dirty.pop() {
            let connection = &mut self.fleet.connections[token];
            connection.dirty = false;
            if let Err(reason) = connection.flush(&self.poller) {
                self.handle_disconnect(token, &reason, now_ns);
            }
        }
    }

    fn handle_event(&mut self, event: ReadyEvent) {
        let Some(connection) = self.fleet.connections.get_mut(event.token) else {
            return;
        };
        let endpoint = connection.endpoint;
        let outcome = match connection.state {
            ConnectionState::Connecting { .. } if event.writable => connection.finish_connect(&self.poller),
            ConnectionState::Up if event.readable => self.receive(event.token),
            ConnectionState::Up if event.writable => connection.flush(&self.poller),
            _ => return,
        };
        if let Err(reason) = outcome {
            return self.handle_disconnect(event.token, &reason, monotonic_ns());
        }
        if !self.fleet.endpoints[endpoint].waiting.is_empty() {
            self.send_waiting_tasks(endpoint);
        }
    }

    fn receive(&mut self, token: usize) -> Result<(), DisconnectReason> {
        if self.fleet.connections[token].receive()? == 0 {
            return Ok(());
        }
        let now_ns = monotonic_ns();
        while let Some(answer) = self.fleet.connections[token].next_response()? {
            match answer {
                Response::Done { task, nil } => {
                    self.recorder.record_success(&task, nil, now_ns);
                    self.complete(task);
                }
                Response::Failed { task, error } => {
                    self.handle_error(token, task, &String::from_utf8_lossy(&error))
                }
                Response::Ignored => {}
                Response::SlotTable(reply) => self.apply_slot_table(token, reply.as_ref()),
            }
        }
        Ok(())
    }

    /// Follows a redirect, or records the error.
    fn handle_error(&mut self, token: usize, task: Task, error: &str) {
        let mut tokens = error.trim_start_matches('-').split_ascii_whitespace();
        let kind = tokens.next().unwrap_or("");
        if !self.fleet.is_cluster() || !matches!(kind, "MOVED" | "ASK") {
            // CLUSTERDOWN means that the node has lost its slots or its link. Another node may serve them by
            // now.
            self.refresh.needed |= self.fleet.is_cluster() && kind == "CLUSTERDOWN";
            return self.fail(task, kind);
        }
        let slot = tokens.next().and_then(|slot| slot.parse().ok()).filter(|&slot: &usize| slot < SLOT_COUNT);
        let target = tokens.next().and_then(split_host_port);
        let queried = self.fleet.connections[token].endpoint;
        let queried_host = self.fleet.endpoints[queried].host().to_owned();
        let endpoint =
            target.and_then(|(host, port)| self.fleet.get_or_add_endpoint(host, port, &queried_host));
        let (Some(slot), Some(endpoint)) = (slot, endpoint) else {
            return self.fail(task, kind);
        };
        if task.redirects >= REDIRECTS_MAX {
            return self.fail(task, "too many redirects");
        }
        self.recorder.record_redirect();
        let task = Task { redirects: task.redirects + 1, ..task };
        if kind == "MOVED" {
            self.refresh.needed = true;
            self.fleet.move_slot(slot, endpoint);
            return match self.pick_connection(endpoint, &task) {
                Some(token) => self.send(token, task),
                None => self.queue_task(endpoint, task),
            };
        }
        self.fleet.ensure_connection(endpoint);
        // If no connection to the target is available, retry on the source, which may have finished the
        // migration by then.
        match self.pick_connection(endpoint, &task) {
            Some(token) => {
                let connection = &mut self.fleet.connections[token];
                connection.enqueue(PendingRequest::Asking).extend_from_slice(ASKING_COMMAND);
                self.send(token, task);
            }
            None => self.queue_task(queried, task),
        }
    }

    fn apply_slot_table(&mut self, token: usize, reply: Option<&Value>) {
        self.refresh.unanswered = false;
        let queried = self.fleet.connections[token].endpoint;
        let queried_host = self.fleet.endpoints[queried].host().to_owned();
        let ranges = reply.and_then(parse_slot_ranges).unwrap_or_default();
        if !self.fleet.apply_slot_table(&ranges, &queried_host) {
            self.refresh.needed = true;
            return;
        }
        self.recorder.record_refresh();
        // Reroute the queued operations, because a failed server may have been replaced.
        let queued: Vec<Task> =
            self.fleet.endpoints.iter_mut().flat_map(|endpoint| endpoint.waiting.drain(..)).collect();
        self.waiting = 0;
        for task in queued {
            match self.fleet.owner(key_slot(self.workload.key(task.op.key))) {
                Some(endpoint) => self.queue_task(endpoint, task),
                None => self.fail(task, "no owner"),
            }
        }
        for endpoint in 0..self.fleet.endpoints.len() {
            self.send_waiting_tasks(endpoint);
        }
    }

    fn send_waiting_tasks(&mut self, endpoint: usize) {
        while let Some(task) = self.fleet.endpoints[endpoint].waiting.front().copied() {
            let Some(token) = self.pick_connection(endpoint, &task) else {
                break;
            };
            self.fleet.endpoints[endpoint].waiting.pop_front();
            self.waiting -= 1;
            self.send(token, task);
        }
    }

    fn complete(&mut self, task: Task) {
        self.in_flight -= 1;
        if let Some(client) = self.clients.get_mut(task.client as usize) {
            client.unanswered -= 1;
            if client.unanswered == 0 {
                self.idle_clients.push(task.client);
            }
        }
    }

    fn fail(&mut self, task: Task, kind: &str) {
        self.recorder.record_failure(&task, kind);
        self.complete(task);
    }

    fn shed(&mut self, task: Task) {
        self.recorder.record_shed(&task);
        self.complete(task);
    }

    /// Handles a lost connection: fails its in-flight operations and schedules a reconnect.
    fn handle_disconnect(&mut self, token: usize, reason: &DisconnectReason, now_ns: u64) {
        self.recorder.record_disconnect();
        self.refresh.needed |= self.fleet.is_cluster();
        let kind = match reason {
            DisconnectReason::Closed | DisconnectReason::Socket(_) => "connection lost".to_owned(),
            DisconnectReason::Protocol(error) => format!("protocol error: {error}"),
            DisconnectReason::UnexpectedReply => "protocol error: unasked reply".to_owned(),
        };
        for expected in self.fleet.connections[token].reset(ConnectionPools::retry_at_ns(now_ns)) {
            match expected {
                PendingRequest::Task(task) => self.fail(task, &kind),
                // Housekeeping repeats an unanswered slot table request.
                PendingRequest::Asking | PendingRequest::Login | PendingRequest::SlotTable => {}
            }
        }
    }

    fn run_housekeeping(&mut self, now_ns: u64) {
        for (token, error) in self.fleet.start_due_connects(&self.poller, now_ns) {
            self.handle_disconnect(token, &DisconnectReason::Socket(error), now_ns);
        }
        self.shed_late_tasks(now_ns);
        let refresh = self.refresh.needed || self.refresh.unanswered;
        if refresh && self.refresh.requested_ns + REFRESH_INTERVAL_NS <= now_ns {
            self.refresh.attempt += 1;
            if let Some(token) = self.fleet.find_live_connection(self.refresh.attempt) {
                self.refresh =
                    SlotRefresh { needed: false, unanswered: true, requested_ns: now_ns, ..self.refresh };
                self.fleet.connections[token]
                    .enqueue(PendingRequest::SlotTable)
                    .extend_from_slice(SLOTS_COMMAND);
                self.mark_dirty(token);
            }
        }
    }

    fn shed_late_tasks(&mut self, now_ns: u64) {
        for endpoint in 0..self.fleet.endpoints.len() {
            while let Some(task) = self.fleet.endpoints[endpoint].waiting.front().copied() {
                if now_ns.saturating_sub(task.due_ns) <= self.lag_max_ns {
                    break;
                }
                self.fleet.endpoints[endpoint].waiting.pop_front();
                self.waiting -= 1;
                self.shed(task);
            }
        }
    }

    /// Fails all in-flight operations as unanswered once the drain timeout has expired.
    fn fail_unanswered(&mut self) {
        for token in 0..self.fleet.connections.len() {
            for expected in self.fleet.connections[token].reset(u64::MAX) {
                if let PendingRequest::Task(task) = expected {
                    self.fail(task, "unanswered");
                }
            }
        }
        self.shed_late_tasks(u64::MAX);
    }

    fn primary_count(&self) -> usize {
        self.fleet.endpoints.iter().filter(|endpoint| endpoint.is_serving()).count()
    }
}
