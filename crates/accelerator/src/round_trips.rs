//! Round trips on pooled connections: one `send` to every node, and then one `recv` from each.

use std::cell::Cell;
use std::io::ErrorKind;

use pyo3::exceptions::{PyIndexError, PyOSError};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyString, PyTuple};

use crate::Object;
use crate::encoding::{new_bytes, reserve};
use crate::parsing::take_reply;
use crate::sockets::{is_readable, os_error, receive_into, send_some};

/// `IDLE_CHECK_AFTER_MS` of the pool.
const IDLE_CHECK_AFTER_MS: i64 = 50;

/// Large enough to receive most cached pages at once. The unused part of the buffer is never touched.
const RECEIVE_BYTES: usize = 256 << 10;

thread_local! {
    /// Freeing a buffer of this size after every command would make the allocator consolidate its heap.
    static RECEIVE_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// A borrowed connection. If an exception drops it, its pool entry closes the connection and is replaced.
pub(crate) struct Lease<'py> {
    pool: Object<'py>,
    waiters: Object<'py>,
    entry: Object<'py>,
    connection: Object<'py>,
    descriptor: libc::c_int,
    /// The `TlsSocket`, if any.
    tls: Option<Object<'py>>,
}

impl<'py> Lease<'py> {
    /// Borrows the pool's most recently used connection, if it is open and healthy and no thread waits for it.
    pub(crate) fn acquire(pool: Object<'py>, now_ms: i64) -> PyResult<Option<Self>> {
        let py = pool.py();
        let waiters = pool.getattr(intern!(py, "waiters"))?;
        if waiters.is_truthy()? {
            return Ok(None);
        }
        let entry = match pool.getattr(intern!(py, "take_entry"))?.call0() {
            Err(error) if error.is_instance_of::<PyIndexError>(py) => return Ok(None),
            entry => entry?,
        };
        let connection = entry.getattr(intern!(py, "connection"))?;
        if connection.is_none() {
            return pool.call_method1(intern!(py, "release"), ([entry],)).map(|_| None);
        }
        if let Ok(raw_io) = connection.getattr(intern!(py, "raw_io"))?.cast_exact::<PyTuple>() {
            let (descriptor, has_data, tls): (_, Object<'py>, _) = raw_io.extract()?;
            let used_at = intern!(py, "used_at_ms");
            let idle_ms = now_ms - connection.getattr(used_at)?.extract::<i64>()?;
            if !(has_data.call0()?.is_truthy()? || (idle_ms > IDLE_CHECK_AFTER_MS && is_readable(descriptor)))
            {
                if idle_ms != 0 {
                    connection.setattr(used_at, now_ms)?;
                }
                return Ok(Some(Self { pool, waiters, entry, connection, descriptor, tls }));
            }
        }
        return_entry(&pool, &waiters, &entry).map(|()| None)
    }
}

fn return_entry(pool: &Object<'_>, waiters: &Object<'_>, entry: &Object<'_>) -> PyResult<()> {
    let py = pool.py();
    pool.getattr(intern!(py, "return_entry"))?.call1((entry,))?;
    if waiters.is_truthy()? || pool.getattr(intern!(py, "closed"))?.is_truthy()? {
        pool.call_method0(intern!(py, "notify_returned"))?;
    }
    Ok(())
}

/// The part of a round trip that is used without the GIL.
struct Wire<'a> {
    descriptor: libc::c_int,
    unsent: &'a [u8],
    /// The result of `recv`, if it was called.
    received: Option<std::io::Result<Vec<u8>>>,
}

/// The commands for one node, and the progress of their round trip.
pub(crate) struct RoundTrip<'a, 'py> {
    lease: Lease<'py>,
    wire: Wire<'a>,
    parsed_bytes: usize,
    /// The error of a TLS socket: from sending if bytes are unsent, and otherwise from receiving.
    tls_error: Option<Object<'py>>,
    /// The list in which Python has received the pool entry. Python empties it when it returns the entry.
    borrowed: Option<Bound<'py, PyList>>,
}

impl<'a, 'py> RoundTrip<'a, 'py> {
    pub(crate) fn new(lease: Lease<'py>, payload: &'a [u8]) -> Self {
        let wire = Wire { descriptor: lease.descriptor, unsent: payload, received: None };
        Self { lease, wire, parsed_bytes: 0, tls_error: None, borrowed: None }
    }

    /// Returns the next reply, or `None` if Python must read it.
    pub(crate) fn take_reply(&mut self, decodes: bool) -> PyResult<Option<Object<'py>>> {
        let Some(Ok(received)) = &self.wire.received else { return Ok(None) };
        let mut input = &received[self.parsed_bytes..];
        // Parsing the start of a long array would be wasted.
        if !input.ends_with(b"\n") {
            return Ok(None);
        }
        let reply = take_reply(self.lease.pool.py(), &mut input, decodes)?;
        self.parsed_bytes = received.len() - input.len();
        Ok(reply)
    }

    /// Returns whether bytes have been received, and all of them have been parsed.
    pub(crate) fn is_drained(&self) -> bool {
        self.parsed_bytes > 0
            && matches!(&self.wire.received, Some(Ok(bytes)) if bytes.len() == self.parsed_bytes)
    }

    /// Returns the connection to its pool. No reply may be outstanding.
    pub(crate) fn release(&mut self) -> PyResult<()> {
        return_entry(&self.lease.pool, &self.lease.waiters, &self.lease.entry)
    }

    /// Returns the `Progress` from which Python resumes the round trip.
    pub(crate) fn progress(&mut self, replies: Bound<'py, PyList>) -> PyResult<Bound<'py, PyTuple>> {
        let py = replies.py();
        let outcome = match &self.wire.received {
            Some(Ok(_)) if self.is_drained() => None,
            Some(Ok(bytes)) => Some(PyBytes::new(py, &bytes[self.parsed_bytes..]).into_any()),
            Some(Err(error)) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                None
            }
            Some(Err(error)) => Some(os_error(error).into_value(py).into_bound(py).into_any()),
            None => self.tls_error.take(),
        };
        let borrowed = &*self.borrowed.insert(PyList::new(py, [&self.lease.entry])?);
        (&self.lease.pool, borrowed, new_bytes(py, self.wire.unsent)?, replies, outcome).into_pyobject(py)
    }

    fn send_encrypted(&mut self) -> PyResult<()> {
        if let Some(count) = self.call_tls(intern!(self.lease.pool.py(), "send"), self.wire.unsent)? {
            self.wire.unsent = self.wire.unsent.get(count.extract::<usize>()?..).unwrap_or_default();
        }
        Ok(())
    }

    fn decrypt(&mut self) -> PyResult<()> {
        let Some(Ok(ciphertext)) = self.wire.received.take_if(|result| result.is_ok()) else { return Ok(()) };
        if let Some(plaintext) = self.call_tls(intern!(self.lease.pool.py(), "decrypt"), &ciphertext)? {
            self.wire.received = Some(Ok(plaintext.cast::<PyBytes>()?.as_bytes().to_vec()));
        }
        Ok(())
    }

    /// Calls a method of the TLS socket. Stores an `OSError` and returns `None` for it.
    fn call_tls(&mut self, method: &Bound<'py, PyString>, data: &[u8]) -> PyResult<Option<Object<'py>>> {
        let (py, Some(tls)) = (method.py(), &self.lease.tls) else { return Ok(None) };
        match tls.call_method1(method, (new_bytes(py, data)?,)) {
            Err(error) if error.is_instance_of::<PyOSError>(py) => {
                self.tls_error = Some(error.into_value(py).into_bound(py).into_any());
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

impl Drop for RoundTrip<'_, '_> {
    /// Drops an entry that Python has not returned, because an exception's traceback could keep it borrowed.
    fn drop(&mut self) {
        if let Some(Err(error)) = self.borrowed.as_ref().map(|borrowed| borrowed.del_slice(0, 1)) {
            error.write_unraisable(self.lease.pool.py(), None);
        }
    }
}

/// Sends to every node, and then receives once from each. Stops at a full send buffer, timeout, signal or error.
pub(crate) fn transfer(py: Python<'_>, trips: &mut [RoundTrip<'_, '_>]) -> PyResult<()> {
    // The connections of one client either all use TLS, or none does.
    let is_tls = trips.iter().any(|trip| trip.lease.tls.is_some());
    if is_tls {
        trips.iter_mut().try_for_each(RoundTrip::send_encrypted)?;
        for trip in trips.iter() {
            // Python code has run, so a signal handler may have forked, which closes the child's descriptors.
            if trip.lease.connection.getattr(intern!(py, "raw_io"))?.is_none() {
                return Ok(());
            }
        }
    }
    let mut buffer = RECEIVE_BUFFER.try_with(Cell::take).unwrap_or_default();
    buffer.clear();
    reserve(&mut buffer, RECEIVE_BYTES)?;
    let mut wires: Vec<_> = trips.iter_mut().map(|trip| &mut trip.wire).collect();
    py.detach(|| {
        if !is_tls {
            for wire in &mut wires {
                wire.unsent = &wire.unsent[send_some(wire.descriptor, wire.unsent)..];
            }
        }
        if wires.iter().all(|wire| wire.unsent.is_empty()) {
            for wire in &mut wires {
                if wire
                    .received
                    .insert(receive_into(wire.descriptor, &mut buffer).map(|()| buffer.clone()))
                    .is_err()
                {
                    break;
                }
            }
        }
    });
    // An exiting thread has no storage left, and frees the buffer.
    RECEIVE_BUFFER.try_with(|cell| cell.set(buffer)).unwrap_or_default();
    if is_tls { trips.iter_mut().try_for_each(RoundTrip::decrypt) } else { Ok(()) }
}
