//! One thread's connections to the primaries: fan-out, and retries across failovers and slot migrations.
//!
//! A thread stops waiting for a primary as soon as the view no longer lists it, because a lost host closes no
//! connection.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use pycluster_protocol::{CommandError, error_code};

use super::connection::{Address, Connection, Credentials, Response};
use super::shard_reply::{ShardReply, check_coverage};
use super::{INCOMPLETE_INDEX_PREFIX, lock};

/// The maximum total size of the replies to one fan-out.
const REPLY_BYTES_MAX: usize = 512 << 20;
/// The delay before the second retry. The first is immediate, because an idle connection may have been closed.
const BACKOFF_FIRST: Duration = Duration::from_millis(1);
const BACKOFF_MAX: Duration = Duration::from_millis(32);

const TOO_LARGE_ERROR: CommandError = CommandError::from_static(
    "ERR The shards' results exceed 512 MiB: narrow the query, or load fewer fields",
);

/// The reason why an attempt has failed.
#[derive(Debug)]
pub(super) enum Failure {
    /// Another attempt may succeed. The text is the cause.
    Transient(String),
    /// The error to send to the client.
    Final(CommandError),
}

impl<E: Into<CommandError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::Final(error.into())
    }
}

pub(super) struct Shards<'a> {
    latest_primaries: &'a Mutex<Arc<[Address]>>,
    /// The primaries of the current attempt. The first owns the lowest slot.
    primaries: Arc<[Address]>,
    connections: HashMap<Address, Connection>,
    credentials: Credentials,
    deadline: Instant,
}

impl<'a> Shards<'a> {
    pub(super) fn new(latest_primaries: &'a Mutex<Arc<[Address]>>) -> Self {
        Self {
            latest_primaries,
            primaries: Arc::default(),
            connections: HashMap::new(),
            credentials: Credentials::default(),
            deadline: Instant::now(),
        }
    }

    pub(crate) fn begin_job(&mut self, credentials: Credentials, deadline: Instant) {
        (self.credentials, self.deadline) = (credentials, deadline);
    }

    /// Repeats `attempt` with the latest primaries and exponential backoff, until it succeeds, it fails with a
    /// final error, or the job's deadline has passed.
    pub(super) fn retry<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut delay = Duration::ZERO;
        loop {
            self.primaries = Arc::clone(&lock(self.latest_primaries));
            self.connections.retain(|address, _| self.primaries.contains(address));
            match attempt(self) {
                Err(Failure::Transient(_)) if Instant::now() + delay < self.deadline => {
                    std::thread::sleep(delay)
                }
                result => return result,
            }
            delay = (delay * 2).clamp(BACKOFF_FIRST, BACKOFF_MAX);
        }
    }

    /// Sends a command to all primaries, and returns their replies if these cover every slot exactly once.
    pub(crate) fn ask_all(&mut self, request: &[u8]) -> Result<Vec<ShardReply>, Failure> {
        let all: Vec<usize> = (0..self.primaries.len()).collect();
        let responses = self.exchange(&all, request, 1)?;
        let decode = |(response, address): (Response, &Address)| {
            let bytes = response.map_err(|error| unexpected_reply(address, &error))?;
            ShardReply::decode(bytes).ok_or_else(|| unexpected_reply(address, b"an unknown format"))
        };
        let replies =
            responses.into_iter().zip(&*self.primaries).map(decode).collect::<Result<Vec<_>, _>>()?;
        check_coverage(&replies).map_err(Failure::Transient)?;
        Ok(replies)
    }

    /// Sends `request`, which consists of `command_count` commands, to the primaries with these indexes.
    /// Returns the responses in order. An error reply that may be transient fails the attempt.
    pub(super) fn exchange(
        &mut self,
        indexes: &[usize],
        request: &[u8],
        command_count: usize,
    ) -> Result<Vec<Response>, Failure> {
        let primaries = Arc::clone(&self.primaries);
        let addresses: Option<Vec<&Address>> = indexes.iter().map(|index| primaries.get(*index)).collect();
        let addresses = addresses.ok_or_else(|| Failure::Transient("no shard owns slots".to_owned()))?;
        // Connect first, so that the other shards do no work while one is down.
        for address in &addresses {
            self.with_connection(address, |_, _| Ok(()))?;
        }
        let sent: Vec<_> = addresses
            .iter()
            .map(|address| self.with_connection(address, |connection, wait| connection.send(request, wait)))
            .collect();
        // Read all replies even after a failure, so that the other connections can be used again.
        let (mut responses, mut failure, mut bytes_left) = (Vec::new(), None, REPLY_BYTES_MAX);
        for (address, sent) in addresses.iter().zip(sent) {
            let received = sent.and_then(|()| {
                self.with_connection(address, |connection, wait| {
                    (0..command_count)
                        .map(|_| connection.receive(bytes_left, wait))
                        .collect::<io::Result<Vec<_>>>()
                })
            });
            match received.and_then(|received| reject_transient(address, received)) {
                Ok(received) => {
                    bytes_left = bytes_left.saturating_sub(received.iter().flatten().map(Vec::len).sum());
                    responses.extend(received);
                }
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(responses), Err)
    }

    /// Calls `operation` with the connection to a primary, which is opened if necessary and closed after an
    /// error.
    fn with_connection<T>(
        &mut self,
        address: &Address,
        operation: impl FnOnce(&mut Connection, &dyn Fn() -> io::Result<()>) -> io::Result<T>,
    ) -> Result<T, Failure> {
        // A hung node or a lost host closes no connection, so stop waiting when the primary is replaced.
        let wait = || {
            let is_awaited = Instant::now() < self.deadline && lock(self.latest_primaries).contains(address);
            if is_awaited { Ok(()) } else { Err(io::Error::other("it does not reply")) }
        };
        let failure = |error: io::Error| match error.kind() {
            ErrorKind::FileTooLarge => Failure::Final(TOO_LARGE_ERROR),
            _ => Failure::Transient(format!("the primary {address} is unavailable: {error}")),
        };
        let (key, mut connection) = match self.connections.remove_entry(address) {
            Some(entry) => entry,
            None => (address.clone(), Connection::open(address, &self.credentials, &wait).map_err(failure)?),
        };
        let value = operation(&mut connection, &wait).map_err(failure)?;
        self.connections.insert(key, connection);
        Ok(value)
    }
}

fn reject_transient(address: &Address, responses: Vec<Response>) -> Result<Vec<Response>, Failure> {
    let is_transient = |error: &&Vec<u8>| {
        matches!(
            error_code(error),
            b"TRYAGAIN"
                | b"CLUSTERDOWN"
                | b"MOVED"
                | b"ASK"
                | b"LOADING"
                | b"READONLY"
                | b"MASTERDOWN"
                | b"NOACK"
                | b"BUSY"
        )
    };
    match responses.iter().filter_map(|response| response.as_ref().err()).find(is_transient) {
        // A backfill can take minutes, and retries would occupy the threads that other indexes need.
        Some(error) if error.starts_with(INCOMPLETE_INDEX_PREFIX.as_bytes()) => {
            Err(CommandError::new(format!("{} on {address}", String::from_utf8_lossy(error))).into())
        }
        Some(error) => {
            Err(Failure::Transient(format!("{address} replied {}", String::from_utf8_lossy(error))))
        }
        None => Ok(responses),
    }
}

fn unexpected_reply(address: &Address, reply: &[u8]) -> Failure {
    let reply = String::from_utf8_lossy(reply);
    Failure::Final(CommandError::new(format!("ERR The primary {address} cannot run the command: {reply}")))
}
