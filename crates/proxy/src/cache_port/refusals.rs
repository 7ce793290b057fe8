//! Counts the commands that a cache port refuses, and remembers the clients that sent them most recently.

use std::collections::VecDeque;

use memchr::memmem;
use pycluster_protocol::CommandError;

use crate::backend::Backend;
use crate::client::Client;
use crate::shared::{Purpose, lock};

const CLIENTS_MAX: usize = 32;
/// A client is forgotten this long after its latest refused command.
const RETENTION_US: u64 = 600_000_000;
/// A client's name and library are truncated to this size.
const LABEL_BYTES_MAX: usize = 64;

/// The errors with which any cluster node refuses undeclared keys. Their wording is that of Redis.
const UNDECLARED_KEY_ERRORS: [&str; 4] = [
    "Attempted to access a non local key",
    "keys that do not hash to the same slot",
    "of SORT denied in Cluster mode",
    "'no-cluster' flag is set",
];
const UNDECLARED_KEY_ADVICE: &[u8] =
    b" A cache port has several shards. Use --redis-port, where any keys combine";

/// The connections of one program that have sent the same refused command.
#[derive(Clone, Debug)]
pub struct RefusedClient {
    /// The address of the latest connection.
    pub address: String,
    pub name: String,
    pub library: String,
    pub command: &'static str,
    pub count: u64,
    /// The command has identified a job queue, whose worker may exit at its first error.
    pub is_queue: bool,
    /// The monotonic time of the latest refusal.
    pub latest_us: u64,
}

impl RefusedClient {
    /// Identifies the record. A program that fails usually reconnects from another port.
    fn identity(&self) -> [&str; 4] {
        let host = self.address.rsplit_once(':').map_or(self.address.as_str(), |(host, _)| host);
        [host, &self.name, &self.library, self.command]
    }
}

/// The refusals of one port.
#[derive(Default)]
pub(crate) struct Refusals {
    pub total: u64,
    /// The most recent client is first.
    clients: VecDeque<RefusedClient>,
}

impl Refusals {
    /// Returns the clients that were refused recently, starting with the most recent one.
    pub(crate) fn recent_clients(&mut self, now_us: u64) -> Vec<RefusedClient> {
        self.expire(now_us);
        self.clients.iter().cloned().collect()
    }

    fn record(&mut self, mut client: RefusedClient) {
        self.expire(client.latest_us);
        self.total += client.count;
        let index = self.clients.iter().position(|known| known.identity() == client.identity());
        if let Some(known) = index.and_then(|index| self.clients.remove(index)) {
            client.count += known.count;
            client.is_queue |= known.is_queue;
        }
        self.clients.push_front(client);
        self.clients.truncate(CLIENTS_MAX);
    }

    fn expire(&mut self, now_us: u64) {
        self.clients.retain(|client| now_us < client.latest_us + RETENTION_US);
    }
}

/// Records, at a cache port, that `command` needs a Redis port. Returns the error for the client.
#[cold]
pub(crate) fn refuse(
    client: &Client,
    backend: &Backend,
    command: &'static str,
    error: CommandError,
) -> CommandError {
    if backend.options.purpose == Purpose::Cache {
        let label =
            |text: &[u8]| String::from_utf8_lossy(&text[..text.len().min(LABEL_BYTES_MAX)]).into_owned();
        let state = client.state.as_deref();
        let refused = RefusedClient {
            address: client.peer_address(),
            name: state.map(|state| label(&state.name)).unwrap_or_default(),
            library: state.map(|state| label(&state.library_name)).unwrap_or_default(),
            command,
            count: 1,
            is_queue: super::queues::is_queue_error(&error),
            latest_us: backend.now_us(),
        };
        lock(&backend.shared.refusals).record(refused);
        return with_refusal_code(error);
    }
    error
}

/// Replaces the generic code `ERR` with `REFUSED`. phpredis returns `false` for `ERR` instead of throwing an
/// exception, and frameworks that never get this error from Redis do not check the result.
pub(crate) fn with_refusal_code(error: CommandError) -> CommandError {
    match error.as_bytes().strip_prefix(b"ERR ") {
        Some(message) => CommandError::new([b"REFUSED ", message].concat()),
        None => error,
    }
}

/// Returns the error for the client if a node has refused a command because the cluster has several shards.
pub(super) fn from_node_error(text: &[u8]) -> Option<CommandError> {
    let contains = |part: &str| memmem::find(text, part.as_bytes()).is_some();
    if contains("--redis-port") {
        return Some(CommandError::new(text));
    }
    UNDECLARED_KEY_ERRORS
        .into_iter()
        .any(contains)
        .then(|| CommandError::new([text, UNDECLARED_KEY_ADVICE].concat()))
}
