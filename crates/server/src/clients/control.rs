//! The queue of control requests: commands that are handled in Python.

use pycluster_protocol::CommandError;
use pycluster_resp::{Protocol, Reply};

use super::ClientKey;

/// Maximum number of pending control requests. Each one blocks its connection, so this bounds memory rather
/// than work.
const CONTROL_REQUESTS_MAX: usize = 10_000;

/// A command that is handled in Python.
#[derive(Clone, Debug)]
pub struct ControlRequest {
    pub id: u64,
    pub client: ClientKey,
    pub client_id: u64,
    /// The command's name in upper case, then its arguments.
    pub argv: Vec<Vec<u8>>,
    pub protocol: Protocol,
    pub local_address: String,
    /// The request comes from a script, so all other clients wait until it is answered.
    pub is_from_script: bool,
}

/// Control requests that Python has not fetched yet, and the requester of each unanswered request.
#[derive(Debug, Default)]
pub struct ControlQueue {
    last_id: u64,
    outgoing: Vec<ControlRequest>,
    waiting: std::collections::HashMap<u64, Requester>,
}

/// The recipient of a control request's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    Client(ClientKey),
    /// The running script.
    Script,
}

impl ControlQueue {
    /// Queues a request and returns its id.
    ///
    /// # Errors
    /// Fails if too many requests are already pending.
    pub fn push(&mut self, mut request: ControlRequest) -> Result<u64, CommandError> {
        if self.waiting.len() >= CONTROL_REQUESTS_MAX {
            return Err(CommandError::from_static(
                "ERR too many administrative commands are waiting, try again later",
            ));
        }
        self.last_id += 1;
        request.id = self.last_id;
        self.waiting.insert(request.id, Requester::Client(request.client));
        self.outgoing.push(request);
        Ok(self.last_id)
    }

    /// Returns whether there are requests for Python to fetch.
    #[inline]
    pub fn has_unfetched_requests(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Takes the requests that Python has not fetched yet.
    pub fn take_unfetched_requests(&mut self) -> Vec<ControlRequest> {
        std::mem::take(&mut self.outgoing)
    }

    /// Cancels a request that Python has not fetched yet.
    pub fn cancel(&mut self, id: u64) {
        self.outgoing.retain(|request| request.id != id);
        self.waiting.remove(&id);
    }

    /// Marks the most recently queued request as coming from a script whose client connected to
    /// `local_address`.
    pub fn assign_to_script(&mut self, id: u64, local_address: &str) {
        self.waiting.insert(id, Requester::Script);
        if let Some(request) = self.outgoing.last_mut().filter(|request| request.id == id) {
            request.is_from_script = true;
            request.local_address = local_address.to_owned();
        }
    }

    /// Removes a pending request and returns its requester. Each request can be answered only once.
    pub fn take_requester(&mut self, id: u64) -> Option<Requester> {
        self.waiting.remove(&id)
    }
}

/// A RESP value produced by Python.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplyValue {
    Null,
    NullArray,
    Simple(String),
    Error(String),
    Verbatim(String),
    Bulk(Vec<u8>),
    Integer(i64),
    Double(f64),
    Boolean(bool),
    Array(Vec<ReplyValue>),
    Set(Vec<ReplyValue>),
    Map(Vec<(ReplyValue, ReplyValue)>),
}

impl ReplyValue {
    /// Writes the value in the connection's protocol version.
    pub fn write(&self, reply: &mut Reply) {
        match self {
            Self::Null => reply.null(),
            Self::NullArray => reply.null_array(),
            Self::Simple(text) if reply.protocol == Protocol::Memcached => {
                reply.raw(format!("{text}\r\n").as_bytes())
            }
            Self::Simple(text) => reply.simple(text),
            Self::Error(text) => reply.error(text),
            Self::Verbatim(text) => reply.verbatim(text.as_bytes()),
            Self::Bulk(bytes) => reply.bulk(bytes),
            Self::Integer(value) => reply.integer(*value),
            Self::Double(value) => reply.double(*value),
            Self::Boolean(value) => reply.boolean(*value),
            Self::Array(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Set(items) => {
                reply.set(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                reply.map(pairs.len());
                for (key, value) in pairs {
                    key.write(reply);
                    value.write(reply);
                }
            }
        }
    }
}
