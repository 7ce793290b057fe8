//! Refuses clients beyond the limit. A TLS client can read the error only after a handshake.

use std::io::IoSlice;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use pycluster_resp::Protocol;
use pycluster_system::sockets::{MAX_CLIENTS_ERROR, encode_rejection, send_rejection};
use pycluster_tls::{PlaintextPolicy, Transport};
use rustix::io::Errno;
use rustix::net::{self, SendFlags};

use super::budget::Claim;
use super::shared::{Shared, lock};

/// How long a client may take to send its first request.
const REFUSAL_US_MAX: u64 = 2_000_000;
const READ_BYTES: usize = 16 << 10;

/// A client of a port with TLS, which gets the error in response to its first request.
pub(crate) struct Refusal {
    pub socket: OwnedFd,
    transport: Transport,
    deadline_us: u64,
    _claim: Claim,
}

impl Refusal {
    /// Refuses a client. Returns `None` if that is complete.
    pub(crate) fn begin(shared: &Shared, socket: OwnedFd, now_us: u64) -> Option<Self> {
        let acceptor = lock(&shared.settings).tls.acceptor.as_ref().map(Arc::clone);
        let Some((acceptor, claim)) = acceptor.zip(Claim::for_refusal()) else {
            refuse_at_once(shared, &socket);
            return None;
        };
        shared.count_rejected_connection();
        let transport = Transport::Unknown { acceptor, plaintext: PlaintextPolicy::Allowed };
        Some(Self { socket, transport, deadline_us: now_us + REFUSAL_US_MAX, _claim: claim })
    }

    /// Continues the handshake, and sends the error when it is due. Returns whether the socket must stay open.
    pub(crate) fn advance(&mut self, shared: &Shared, is_readable: bool, now_us: u64) -> bool {
        let mut request = Vec::new();
        let mut has_input = is_readable;
        while has_input && request.is_empty() {
            match self
                .transport
                .receive(&self.socket, READ_BYTES, &mut |bytes| request.extend_from_slice(bytes))
            {
                Ok(1..) | Err(Errno::AGAIN | Errno::INTR) => has_input = self.transport.has_unread(),
                Ok(0) | Err(_) => return false,
            }
        }
        if request.is_empty() && now_us < self.deadline_us {
            return true;
        }
        let reply = encode_rejection(&request, MAX_CLIENTS_ERROR.as_bytes(), protocol(shared));
        // Best effort: the connection is closed anyway.
        let _ = match &mut self.transport {
            Transport::Tls(stream) => stream.send(&self.socket, &[IoSlice::new(&reply)]),
            _ => net::send(&self.socket, &reply, SendFlags::NOSIGNAL),
        };
        self.transport.close(&self.socket);
        false
    }
}

/// Refuses a client without a TLS handshake.
pub(crate) fn refuse_at_once(shared: &Shared, socket: &OwnedFd) {
    shared.count_rejected_connection();
    send_rejection(socket, MAX_CLIENTS_ERROR, Some(protocol(shared)));
}

fn protocol(shared: &Shared) -> Protocol {
    if shared.options.is_memcached { Protocol::Memcached } else { Protocol::Resp2 }
}
