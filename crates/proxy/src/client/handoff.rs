//! Converts a client to a record and back (`crate::handoff`).

use std::hash::Hasher;
use std::ops::Range;
use std::os::fd::AsFd;

use pycluster_resp::Reply;
use pycluster_resp::slot::SlotIndex;
use pycluster_tls::Transport;
use rustix::io::Errno;

use super::operation::{Details, Kind, Operation, State};
use super::schedule::OTHER_EPOCH;
use super::{Access, Batch, Client, ClientState, Completion, Dedicated, Tracking};
use crate::backend::{Backend, Profile, Token};
use crate::connection::Connection;
use crate::handoff::record::{
    ClientRecord, DedicatedRecord, DetailsRecord, LinkIndex, OperationRecord, ProtocolRecord, StateRecord,
    TrackingRecord,
};
use crate::handoff::take_unsent;
use crate::redis::{self, Subscriptions, Transaction, Watch};
use crate::routes::Routes;
use crate::shared::lock;
use crate::table::Key;

impl Client {
    /// Returns whether the client is to be passed to the successor instead of being drained.
    #[inline]
    pub(crate) fn is_leaving(&self) -> bool {
        self.may_leave
            && !(self.is_closing || self.is_aborted || self.is_input_closed || self.is_output_closed)
            && !matches!(self.connection.transport, Transport::Tls(_))
    }

    /// Returns whether a record can describe the client, apart from its operations in flight.
    pub(crate) fn is_exportable(&self) -> bool {
        let is_wait =
            |completion: &Completion| matches!(completion, Completion::Redis(redis::Completion::Waited));
        let is_probe = |operation: &Operation| {
            operation.state == State::Sent
                && operation.details.as_ref().is_some_and(|details| details.is_probe)
        };
        // An import drops the token of an answered read. The retry of that read would see the later writes of its
        // segment.
        let is_recorded_read =
            |operation: &Operation| operation.kind == Kind::Read && operation.token.is_some();
        self.parser.can_reassemble()
            && !self
                .batch
                .operations
                .iter()
                .any(|operation| is_probe(operation) || is_recorded_read(operation))
            && self.batch.groups.iter().all(|group| is_wait(&group.completion))
            && self.state.as_ref().is_none_or(|state| state.invalidations.is_empty())
    }

    /// Returns the client's record, and the connections of the client and of its open links.
    pub(crate) fn export(mut self, backend: &mut Backend) -> (ClientRecord, Vec<Connection>) {
        let head = self.batch.head;
        let mut keys = self.state.as_ref().map_or(Vec::new(), |state| state.links.clone());
        keys.retain(|key| backend.links.get(*key).is_some());
        let index_of = |key: Key| keys.iter().position(|other| *other == key).unwrap_or(LinkIndex::MAX);
        let (links, link_connections): (_, Vec<_>) =
            keys.iter().filter_map(|key| backend.export_link(*key, head)).unzip();
        let input = std::mem::take(&mut self.connection.input);
        let record = ClientRecord {
            id: self.id,
            created_us: self.created_us,
            active_us: self.active_us,
            protocol: ProtocolRecord(self.output.protocol),
            is_transport_unknown: !self.connection.transport.is_plaintext(),
            is_granted: self.access == Access::Granted,
            is_before_first_request: self.is_before_first_request,
            is_logging_in: self.is_logging_in,
            profile: self.pool.profile.clone(),
            input: self.parser.reassemble(&input[self.input_start..]),
            output: take_unsent(&mut self.output.queue),
            routes_hash: hash_routes(&backend.routes),
            has_confirmable_writes: self.first_write_epoch.map(|epoch| epoch == backend.routes.epoch),
            wait_start: self.batch.groups.front().map(|group| group.operations.start - head),
            operations: (head..self.batch.operations.len())
                .map(|index| export_operation(&mut self.batch, index, &index_of))
                .collect(),
            state: self.state.map(|state| export_state(*state, backend, &index_of)),
            dedicated: self.dedicated.map(|dedicated| DedicatedRecord {
                link: index_of(dedicated.link),
                node_id: dedicated.node_id,
                is_ready: dedicated.is_ready,
                is_tunnel: dedicated.is_tunnel,
                state: dedicated.state,
            }),
            links,
        };
        if self.is_consumer {
            backend.shared.consumers.remove(&self.connection);
        }
        let connection = self.connection.detach(backend.poll.as_fd());
        (record, [connection].into_iter().chain(link_connections).collect())
    }

    /// Continues an exported client in a new one, which already has its connection.
    pub(crate) fn import(
        &mut self,
        backend: &mut Backend,
        record: ClientRecord,
        link_connections: impl Iterator<Item = Connection>,
    ) -> Result<(), Errno> {
        (self.created_us, self.active_us) =
            (record.created_us.min(backend.now_us()), record.active_us.min(backend.now_us()));
        self.access = if record.is_granted { Access::Granted } else { Access::Unknown };
        (self.is_before_first_request, self.is_logging_in) =
            (record.is_before_first_request, record.is_logging_in);
        // The record does not have this property of the socket. A client that was served without a login stays.
        let is_admitted = record.is_granted && !record.profile.is_authenticated();
        let needs_credentials = self.pool.profile.needs_credentials && !is_admitted;
        self.pool = backend.pool(Profile { needs_credentials, ..record.profile });
        (self.needs_input, self.connection.input) = (record.input.is_empty(), record.input);
        self.output = Reply::new(record.protocol.0);
        self.output.raw(&record.output);
        let has_same_routes = record.routes_hash == hash_routes(&backend.routes);
        let epoch = if has_same_routes { backend.routes.epoch } else { OTHER_EPOCH };
        self.first_write_epoch = record
            .has_confirmable_writes
            .map(|is_confirmable| if is_confirmable { epoch } else { OTHER_EPOCH });
        let mut keys = Vec::new();
        for (link, connection) in record.links.into_iter().zip(link_connections) {
            let key = backend.import_link(link, connection, &self.pool, self.key)?;
            self.state_mut().links.push(key);
            keys.push(key);
        }
        let key_of = |index: LinkIndex| keys.get(index).copied().unwrap_or_default();
        if let Some(state) = record.state {
            import_state(self.state_mut(), backend, state, epoch, &key_of);
        }
        self.dedicated = record.dedicated.map(|record| {
            let mut dedicated = Dedicated::new(record.state);
            dedicated.state.profile.needs_credentials = needs_credentials;
            (dedicated.link, dedicated.node_id) = (key_of(record.link), record.node_id);
            (dedicated.is_ready, dedicated.is_tunnel) = (record.is_ready, record.is_tunnel);
            Box::new(dedicated)
        });
        for operation in record.operations {
            self.schedule.in_flight += usize::from(operation.state == State::Sent);
            // As after a failure, nothing is sent until the operations in flight have been answered.
            self.schedule.has_failures |= operation.state == State::Waiting;
            self.batch.is_closed = true;
            import_operation(&mut self.batch, operation, &key_of);
        }
        self.register_consumer(backend);
        if let Some(start) = record.wait_start {
            self.batch.group_from(start, redis::Completion::Waited.into());
        }
        Ok(())
    }
}

fn export_state(state: ClientState, backend: &Backend, index_of: &impl Fn(Key) -> LinkIndex) -> StateRecord {
    let exists = |id| lock(&backend.shared.redirects).clients.contains_key(&id);
    StateRecord {
        name: state.name,
        library_name: state.library_name,
        library_version: state.library_version,
        transaction: state.transaction.map(|transaction| transaction.export()),
        watch: state.watch.map(|watch| (watch.slot.map(SlotIndex::get), index_of(watch.link))),
        subscriptions: state.subscriptions.map(|subscriptions| subscriptions.names),
        tracking: state.tracking.map(|tracking| {
            let mut links: Vec<_> = tracking.links.into_iter().map(index_of).collect();
            // A closed link invalidates all keys. A REDIRECT target that moves at another moment misses some.
            let has_gap = tracking.epoch != backend.routes.epoch || tracking.options.redirect.is_some();
            links.extend(has_gap.then_some(LinkIndex::MAX));
            TrackingRecord {
                has_caching: tracking.has_caching,
                is_redirect_broken: tracking.is_redirect_broken,
                has_redirect_target: tracking.options.redirect.is_some_and(exists),
                options: tracking.options,
                links,
            }
        }),
    }
}

fn import_state(
    state: &mut ClientState,
    backend: &Backend,
    record: StateRecord,
    epoch: u64,
    key_of: &impl Fn(LinkIndex) -> Key,
) {
    (state.name, state.library_name, state.library_version) =
        (record.name, record.library_name, record.library_version);
    state.transaction = record.transaction.map(|queued| Box::new(Transaction::import(backend, queued)));
    state.watch =
        record.watch.map(|(slot, link)| Watch { slot: slot.and_then(SlotIndex::new), link: key_of(link) });
    state.subscriptions = record.subscriptions.map(|names| {
        let mut subscriptions = Box::<Subscriptions>::default();
        // The routes may differ. Repeating a subscription on its link interrupts nothing.
        (subscriptions.names, subscriptions.needs_restore) = (names, true);
        subscriptions
    });
    state.tracking = record.tracking.map(|tracking| {
        if let Some(id) = tracking.options.redirect.filter(|_| tracking.has_redirect_target) {
            // Until the target arrives, its invalidations are dropped. It then invalidates all keys.
            lock(&backend.shared.redirects).clients.entry(id).or_default();
        }
        Box::new(Tracking {
            options: tracking.options,
            has_caching: tracking.has_caching,
            is_enabling: false,
            is_redirect_broken: tracking.is_redirect_broken,
            links: tracking.links.into_iter().map(key_of).collect(),
            epoch,
        })
    });
}

fn export_operation(
    batch: &mut Batch,
    index: usize,
    index_of: &impl Fn(Key) -> LinkIndex,
) -> OperationRecord {
    let operation = &mut batch.operations[index];
    let (token, details) = (operation.token.take(), operation.details.take());
    let operation = &batch.operations[index];
    let copy = |range: &Range<usize>| {
        let mut bytes = Reply::default();
        batch.copy_request(range.clone(), &mut bytes);
        bytes.take_all()
    };
    OperationRecord {
        prefix: copy(&operation.prefix),
        prefix_replies: operation.prefix_replies,
        body: copy(&operation.body),
        arg_count: operation.arg_count,
        route: operation.route,
        kind: operation.kind,
        scope: operation.scope,
        lane: operation.lane,
        is_barrier: operation.is_barrier,
        needs_round: operation.needs_round,
        runs_script: operation.runs_script,
        encoding: operation.encoding,
        state: operation.state,
        reply: batch.reply(index).to_vec(),
        token: token.map(Token::export),
        token_shard_id: operation.token_shard_id,
        deadline_us: operation.deadline_us,
        is_expired: operation.is_expired,
        may_have_run: operation.may_have_run,
        details: details.map(|details| DetailsRecord {
            blocking: details.blocking,
            watch_link: details.watch_link.map(index_of),
            scripts: details.scripts,
            has_caching: details.has_caching,
            ask: details.ask,
            is_rerouted: details.is_rerouted,
            failure: details.failure,
        }),
    }
}

fn import_operation(batch: &mut Batch, record: OperationRecord, key_of: &impl Fn(LinkIndex) -> Key) {
    let operation = Operation {
        prefix: batch.write_encoded(&record.prefix),
        prefix_replies: record.prefix_replies,
        body: batch.write_encoded(&record.body),
        arg_count: record.arg_count,
        scope: record.scope,
        lane: record.lane,
        is_barrier: record.is_barrier,
        needs_round: record.needs_round,
        runs_script: record.runs_script,
        encoding: record.encoding,
        state: record.state,
        token: record.token.map(Token::import),
        token_shard_id: record.token_shard_id,
        deadline_us: record.deadline_us,
        is_expired: record.is_expired,
        may_have_run: record.may_have_run,
        details: record.details.map(|details| {
            Box::new(Details {
                pool: None,
                blocking: details.blocking,
                watch_link: details.watch_link.map(key_of),
                scripts: details.scripts,
                has_caching: details.has_caching,
                ask: details.ask,
                is_rerouted: details.is_rerouted,
                is_probe: false,
                publishing_node: None,
                needs_disk: false,
                failure: details.failure,
            })
        }),
        ..Operation::new(record.route, record.kind)
    };
    batch.operations.push(operation);
    if record.state == State::Done {
        batch.complete(batch.operations.len() - 1, &record.reply);
    }
}

/// Returns a hash that changes with the routing epoch, but is the same in all processes.
fn hash_routes(routes: &Routes) -> u64 {
    let mut hasher = twox_hash::XxHash32::default();
    for node in routes.primaries() {
        hasher.write_u64(node.id);
        node.route
            .slots
            .iter()
            .for_each(|&(first, last)| hasher.write_u32(u32::from(first) << 16 | u32::from(last)));
    }
    hasher.finish()
}
