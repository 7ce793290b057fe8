//! The first attempt of a cache's commands in one call: routing, the pool, the socket and simple replies.
//!
//! All state stays in the client's Python objects. A pool entry that an exception drops closes its connection.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyInt, PyList, PyTuple};

use crate::encoding::{push_argument, push_header, reserve};
use crate::slots::key_slot;
use crate::sockets::{RECEIVE_BYTES, error_code, receive_into, send_some};
use crate::{Object, Stop};

/// `IDLE_CHECK_AFTER_MS` of the pool, which checks the health of a connection that was idle for longer.
const IDLE_MS_MAX: i64 = 50;
/// A larger payload could fill the socket's buffer while no reply is being read.
const PAYLOAD_BYTES_MAX: usize = 65_536;

/// The commands for one node, and the progress of their round trip.
#[derive(Default)]
struct Trip {
    positions: Vec<usize>,
    payload: Vec<u8>,
    descriptor: libc::c_int,
    sent_bytes: usize,
    received: Vec<u8>,
    /// The `errno` of `recv`, or 0.
    error: i32,
}

#[pyfunction]
pub(crate) fn send_direct<'py>(
    table: &Bound<'py, PyList>,
    pools: &Bound<'py, PyDict>,
    commands: &Bound<'py, PyList>,
    now_ms: i64,
) -> PyResult<Object<'py>> {
    match exchange(table, pools, commands, now_ms) {
        Ok(result) => Ok(result),
        Err(Stop::Unsupported) => Ok(table.py().None().into_bound(table.py())),
        Err(Stop::Raised(error)) => Err(error),
    }
}

fn exchange<'py>(
    table: &Bound<'py, PyList>,
    pools: &Bound<'py, PyDict>,
    commands: &Bound<'py, PyList>,
    now_ms: i64,
) -> Result<Object<'py>, Stop> {
    let py = table.py();
    let (pools, mut trips) = plan(table, pools, commands)?;
    let mut entries = Vec::with_capacity(pools.len());
    for (pool, trip) in pools.iter().zip(&mut trips) {
        let Some((entry, descriptor)) = acquire(pool, now_ms)? else {
            pools.iter().zip(&entries).try_for_each(|(pool, entry)| release(pool, entry))?;
            return Err(Stop::Unsupported);
        };
        trip.descriptor = descriptor;
        entries.push(entry);
    }
    py.detach(|| transfer(&mut trips))?;
    let replies = PyList::new(py, (0..commands.len()).map(|_| py.NotImplemented()))?;
    let mut unfinished = Vec::new();
    for ((pool, entry), trip) in pools.into_iter().zip(entries).zip(trips) {
        if store_replies(&trip, &replies)? {
            release(&pool, &entry)?;
        } else {
            let unsent = PyBytes::new(py, &trip.payload[trip.sent_bytes..]);
            unfinished.push((
                pool,
                [entry],
                trip.positions,
                unsent,
                PyBytes::new(py, &trip.received),
                trip.error,
            ));
        }
    }
    Ok(if unfinished.is_empty() {
        replies.into_any()
    } else {
        (replies, unfinished).into_pyobject(py)?.into_any()
    })
}

/// Encodes the commands, and groups them by the pool of their primary.
fn plan<'py>(
    table: &Bound<'py, PyList>,
    pools: &Bound<'py, PyDict>,
    commands: &Bound<'py, PyList>,
) -> Result<(Vec<Object<'py>>, Vec<Trip>), Stop> {
    let (mut used, mut trips) = (Vec::<Object<'py>>::new(), Vec::new());
    for (position, args) in commands.iter().enumerate() {
        let args = args.cast_exact::<PyTuple>()?;
        let shard = table.get_item(key_slot(&*args.get_borrowed_item(1)?)?.into())?;
        if shard.is_none() {
            return Err(Stop::Unsupported);
        }
        let pool =
            pools.get_item(shard.getattr(intern!(table.py(), "primary"))?)?.ok_or(Stop::Unsupported)?;
        let index = used.iter().position(|other| other.is(&pool)).unwrap_or(used.len());
        if index == used.len() {
            used.push(pool);
            trips.push(Trip { payload: Vec::with_capacity(1_000), error: libc::EAGAIN, ..Trip::default() });
        }
        let trip = &mut trips[index];
        trip.positions.push(position);
        push_header(&mut trip.payload, b'*', args.len())?;
        args.iter_borrowed().try_for_each(|argument| push_argument(&mut trip.payload, &argument))?;
        if trip.payload.len() > PAYLOAD_BYTES_MAX {
            return Err(Stop::Unsupported);
        }
    }
    Ok((used, trips))
}

/// Takes the pool's most recently used entry, if its connection is ready. Also returns its socket.
fn acquire<'py>(pool: &Object<'py>, now_ms: i64) -> PyResult<Option<(Object<'py>, libc::c_int)>> {
    let py = pool.py();
    let free = pool.getattr(intern!(py, "free_entries"))?;
    if !free.is_truthy()? {
        return Ok(None);
    }
    let entry = free.call_method0(intern!(py, "pop"))?;
    let connection = entry.getattr(intern!(py, "connection"))?;
    if !connection.is_none() {
        let descriptor = connection.getattr(intern!(py, "direct_descriptor"))?.extract()?;
        let used_at = intern!(py, "used_at_ms");
        if descriptor >= 0 && now_ms - connection.getattr(used_at)?.extract::<i64>()? <= IDLE_MS_MAX {
            connection.setattr(used_at, now_ms)?;
            return Ok(Some((entry, descriptor)));
        }
    }
    release(pool, &entry).map(|()| None)
}

/// Returns an entry to its pool. `ConnectionPool.release` runs only if it has more to do.
fn release(pool: &Object<'_>, entry: &Object<'_>) -> PyResult<()> {
    let py = pool.py();
    if pool.getattr(intern!(py, "_closed"))?.is_truthy()?
        || pool.call_method0(intern!(py, "needs_wakeup"))?.is_truthy()?
    {
        pool.call_method1(intern!(py, "release"), ([entry],))?;
    } else {
        pool.getattr(intern!(py, "free_entries"))?.call_method1(intern!(py, "append"), (entry,))?;
    }
    Ok(())
}

/// Sends to every node, and then receives once from each. Stops at the first timeout, signal or error.
fn transfer(trips: &mut [Trip]) -> PyResult<()> {
    for trip in trips.iter_mut() {
        trip.sent_bytes = send_some(trip.descriptor, &trip.payload);
    }
    let mut buffer = Vec::new();
    reserve(&mut buffer, RECEIVE_BYTES)?;
    for trip in trips.iter_mut().take_while(|trip| trip.sent_bytes == trip.payload.len()) {
        if let Err(error) = receive_into(trip.descriptor, &mut buffer) {
            trip.error = error_code(&error);
            break;
        }
        (trip.received, trip.error) = (buffer.clone(), 0);
    }
    Ok(())
}

/// Stores a trip's replies. Returns false unless it has received exactly one simple reply per command.
fn store_replies(trip: &Trip, replies: &Bound<'_, PyList>) -> PyResult<bool> {
    let (py, mut input) = (replies.py(), trip.received.as_slice());
    for &position in &trip.positions {
        let reply = if let Some(rest) = input.strip_prefix(b"*") {
            input = rest;
            let elements: Option<Vec<_>> = take_number(&mut input)
                .and_then(|count| (0..count).map(|_| take_scalar(py, &mut input)).collect());
            elements.map(|elements| PyList::new(py, elements).map(Bound::into_any)).transpose()?
        } else {
            take_scalar(py, &mut input)
        };
        let Some(reply) = reply else { return Ok(false) };
        replies.set_item(position, reply)?;
    }
    Ok(input.is_empty())
}

/// Consumes a bulk string, a null or a small integer.
fn take_scalar<'py>(py: Python<'py>, input: &mut &[u8]) -> Option<Object<'py>> {
    if let Some(rest) = input.strip_prefix(b"_\r\n").or_else(|| input.strip_prefix(b"$-1\r\n")) {
        *input = rest;
        return Some(py.None().into_bound(py));
    }
    let (&kind, rest) = input.split_first()?;
    *input = rest;
    let number = take_number(input)?;
    match kind {
        b':' => Some(PyInt::new(py, number).into_any()),
        b'$' => {
            let (string, rest) = input.split_at_checked(number)?;
            *input = rest.strip_prefix(b"\r\n")?;
            Some(PyBytes::new(py, string).into_any())
        }
        _ => None,
    }
}

/// Consumes a line of one to nine digits without a leading zero.
fn take_number(input: &mut &[u8]) -> Option<usize> {
    let (digits, rest) =
        input.split_at(input.iter().take(9).take_while(|byte| byte.is_ascii_digit()).count());
    *input = rest.strip_prefix(b"\r\n")?;
    let number = digits.iter().fold(0, |number, digit| number * 10 + usize::from(digit - b'0'));
    (!matches!(digits, [] | [b'0', _, ..])).then_some(number)
}
