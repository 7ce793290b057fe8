//! The first attempt of the blocking client's commands. The Python class `Transport` documents it.
//!
//! All state stays in the client's Python objects. The Python twin makes an attempt that must connect or wait for a
//! connection, and resumes a round trip that one `send` and one `recv` do not complete. Only the twin waits, so
//! the call's `budget` is just passed on.

use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict, PyList, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::chunks::{Command, commands_of};
use crate::commands::{COMMAND_BYTES, encode_command};
use crate::requests::RequestFields;
use crate::round_trips::{Lease, RoundTrip, transfer};
use crate::slots::key_slot;
use crate::{Object, Stop};

/// Less than `CHUNK_BYTES_MAX`, so that the `FanOut` for a retry has all the commands.
const CHUNK_BYTES_MAX: usize = 1 << 20;

/// A node's address, the positions of its commands, and their encoding.
type Share<'py, Payload> = (Object<'py>, Vec<usize>, Payload);

#[pyclass(frozen, module = "pycluster.client.protocol.accelerator._native")]
pub(crate) struct Transport {
    twin: Py<PyAny>,
    router: Py<PyAny>,
    slots: Py<PyAny>,
    refresh: Py<PyAny>,
    tokens: Py<PyAny>,
    pools: Py<PyDict>,
    decodes: bool,
    reads_from_replicas: bool,
}

#[pyfunction]
pub(crate) fn accelerate_transport(transport: &Object<'_>) -> PyResult<Transport> {
    let router = transport.getattr("router")?;
    Ok(Transport {
        twin: transport.clone().unbind(),
        slots: router.getattr("slots")?.unbind(),
        refresh: router.getattr("refresh")?.unbind(),
        tokens: router.getattr("options")?.getattr("tokens")?.unbind(),
        pools: transport.getattr("pools")?.cast_into::<PyDict>()?.unbind(),
        decodes: router.getattr("options")?.getattr("decode_responses")?.is_truthy()?,
        reads_from_replicas: transport.getattr("reads_from_replicas")?.is_truthy()?,
        router: router.unbind(),
    })
}

#[pymethods]
impl Transport {
    fn send<'py>(
        &self,
        request: &Object<'py>,
        payload: Option<&Bound<'py, PyBytes>>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let py = request.py();
        match self.try_send(request, payload, now_ms, budget) {
            Ok(reply) => Ok(reply),
            Err(Stop::Raised(error)) => Err(error),
            Err(Stop::Unsupported) => {
                self.twin.bind(py).call_method1(intern!(py, "send"), (request, payload, now_ms, budget))
            }
        }
    }

    fn send_all<'py>(
        &self,
        fan_out: &Object<'py>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let py = fan_out.py();
        match self.try_send_all(fan_out, now_ms, budget) {
            Ok(failed) => Ok(failed),
            Err(Stop::Raised(error)) => Err(error),
            Err(Stop::Unsupported) => {
                self.twin.bind(py).call_method1(intern!(py, "send_all"), (fan_out, now_ms, budget))
            }
        }
    }

    fn send_chunk<'py>(
        &self,
        requests: &Object<'py>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let (py, mut session) = (requests.py(), None);
        let result = self.try_send_chunk(requests, &mut session, now_ms, budget);
        if let Some(session) = session {
            self.tokens.bind(py).call_method1(intern!(py, "release"), (session,))?;
        }
        match result {
            Ok(outcome) => Ok(outcome),
            Err(Stop::Raised(error)) => Err(error),
            Err(Stop::Unsupported) => {
                self.twin.bind(py).call_method1(intern!(py, "send_chunk"), (requests, now_ms, budget))
            }
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        [&self.twin, &self.router, &self.slots, &self.refresh, &self.tokens, self.pools.as_any()]
            .into_iter()
            .try_for_each(|field| visit.call(field))
    }
}

/// These methods return `Stop::Unsupported` only before anything has been sent.
impl Transport {
    fn try_send<'py>(
        &self,
        request: &Object<'py>,
        payload: Option<&Bound<'py, PyBytes>>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> Result<Object<'py>, Stop> {
        let py = request.py();
        self.check_ready(py)?;
        let (args, key, binary) = request.cast::<RequestFields>()?.borrow().wire_fields(py)?;
        let encoded = if payload.is_none() { encode_command(&args)? } else { Vec::new() };
        let bytes = payload.map_or(encoded.as_slice(), |payload| payload.as_bytes());
        let mut trips = [RoundTrip::new(self.lease(&self.address_of(request, key)?, now_ms)?, bytes)];
        transfer(py, &mut trips)?;
        let [mut trip] = trips;
        let reply = match trip.take_reply(self.decodes && !binary)? {
            Some(reply) if trip.is_drained() => {
                trip.release()?;
                return Ok(reply);
            }
            reply => reply,
        };
        let progress = trip.progress(PyList::new(py, reply)?)?;
        Ok(self
            .twin
            .bind(py)
            .call_method1(intern!(py, "resume"), (request, payload, progress, now_ms, budget))?)
    }

    fn try_send_all<'py>(
        &self,
        fan_out: &Object<'py>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> Result<Object<'py>, Stop> {
        let py = fan_out.py();
        self.check_ready(py)?;
        let commands = fan_out.getattr(intern!(py, "commands"))?;
        let groups = if self.reads_from_replicas {
            self.router.bind(py).call_method1(intern!(py, "group_by_node"), (fan_out,))?
        } else {
            commands.call_method1(intern!(py, "group_by_primary"), (self.table(py)?,))?
        };
        let mut shares = Vec::new();
        for (address, positions) in groups.cast::<PyDict>()? {
            let payload = commands.call_method1(intern!(py, "join"), (&positions,))?;
            shares.push((
                address,
                positions.extract()?,
                PyBackedBytes::from(payload.cast::<PyBytes>()?.clone()),
            ));
        }
        let (replies, binary) =
            (fan_out.getattr(intern!(py, "replies"))?, fan_out.getattr(intern!(py, "binary"))?);
        let resume = |started| {
            self.twin.bind(py).call_method1(intern!(py, "send_all"), (fan_out, now_ms, budget, started))
        };
        let failed =
            self.exchange(&shares, replies.cast()?, now_ms, |position| binary.contains(position), resume)?;
        Ok(failed.unwrap_or_else(|| PyList::empty(py).into_any()))
    }

    /// The caller releases the token session that is left in `session`.
    fn try_send_chunk<'py>(
        &self,
        requests: &Object<'py>,
        session: &mut Option<Object<'py>>,
        now_ms: i64,
        budget: &Object<'py>,
    ) -> Result<Object<'py>, Stop> {
        let py = requests.py();
        self.check_ready(py)?;
        let source = self.tokens.bind(py);
        let commands = commands_of(requests, source.getattr(intern!(py, "covers_overwrites"))?.is_truthy()?)?;
        if commands.iter().any(|command| command.needs_token) {
            let acquired = source.call_method1(intern!(py, "acquire"), (commands.len(),))?;
            *session = (!acquired.is_none()).then_some(acquired);
        }
        let shares = self.encode_by_primary(py, &commands, session.as_ref())?;
        let replies = PyList::new(py, commands.iter().map(|_| py.None()))?;
        let resume = |started| {
            let args = (requests, session.take(), &replies, started, now_ms, budget);
            self.twin.bind(py).call_method1(intern!(py, "resume_chunk"), args)
        };
        let outcome =
            self.exchange(&shares, &replies, now_ms, |position| Ok(commands[position].binary), resume)?;
        Ok(outcome.unwrap_or_else(|| replies.into_any()))
    }

    fn encode_by_primary<'py>(
        &self,
        py: Python<'py>,
        commands: &[Command<'py>],
        session: Option<&Object<'py>>,
    ) -> Result<Vec<Share<'py, Vec<u8>>>, Stop> {
        let tokens = match session {
            Some(session) => Some((
                session.getattr(intern!(py, "id"))?,
                session.getattr(intern!(py, "acknowledged"))?.extract()?,
            )),
            None => None,
        };
        let (table, mut shares, mut byte_count) = (self.table(py)?, Vec::<Share<'py, Vec<u8>>>::new(), 0);
        for (position, command) in commands.iter().enumerate() {
            // A slot has one address object. Equal copies for other slots would only take a second connection.
            let address = primary_of(&table, &command.key)?;
            let index = shares.iter().position(|share| share.0.is(&address)).unwrap_or(shares.len());
            if index == shares.len() {
                shares.push((address, Vec::new(), Vec::with_capacity(COMMAND_BYTES)));
            }
            let (_, positions, payload) = &mut shares[index];
            let start = payload.len();
            command.encode(payload, position, tokens.as_ref())?;
            positions.push(position);
            byte_count += payload.len() - start;
            if byte_count > CHUNK_BYTES_MAX {
                return Err(Stop::Unsupported);
            }
        }
        Ok(shares)
    }

    /// Runs the round trips and stores their replies. If any are unfinished, returns the result of `resume`.
    fn exchange<'py>(
        &self,
        shares: &[Share<'py, impl AsRef<[u8]>>],
        replies: &Bound<'py, PyList>,
        now_ms: i64,
        is_binary: impl Fn(usize) -> PyResult<bool>,
        resume: impl FnOnce(Vec<(Vec<usize>, Bound<'py, PyTuple>)>) -> PyResult<Object<'py>>,
    ) -> Result<Option<Object<'py>>, Stop> {
        let py = replies.py();
        let mut trips: Vec<RoundTrip<'_, 'py>> = Vec::with_capacity(shares.len());
        for (address, _, payload) in shares {
            match self.lease(address, now_ms) {
                Ok(lease) => trips.push(RoundTrip::new(lease, payload.as_ref())),
                Err(stop) => {
                    trips.iter_mut().try_for_each(RoundTrip::release)?;
                    return Err(stop);
                }
            }
        }
        transfer(py, &mut trips)?;
        let mut unfinished = Vec::new();
        for (trip, (_, positions, _)) in trips.iter_mut().zip(shares) {
            let mut count = 0;
            for &position in positions {
                let Some(reply) = trip.take_reply(self.decodes && !is_binary(position)?)? else { break };
                replies.set_item(position, reply)?;
                count += 1;
            }
            if count == positions.len() && trip.is_drained() {
                trip.release()?;
            } else {
                let parsed: PyResult<Vec<_>> =
                    positions[..count].iter().map(|&at| replies.get_item(at)).collect();
                unfinished.push((positions.clone(), trip.progress(PyList::new(py, parsed?)?)?));
            }
        }
        Ok(if unfinished.is_empty() { None } else { Some(resume(unfinished)?) })
    }

    /// Checks that no node is known to be unresponsive.
    fn check_ready(&self, py: Python<'_>) -> Result<(), Stop> {
        if self.refresh.bind(py).getattr(intern!(py, "unresponsive"))?.is_truthy()? {
            return Err(Stop::Unsupported);
        }
        Ok(())
    }

    fn table<'py>(&self, py: Python<'py>) -> PyResult<Object<'py>> {
        self.slots.bind(py).getattr(intern!(py, "shards"))
    }

    fn address_of<'py>(&self, request: &Object<'py>, key: Option<Object<'py>>) -> Result<Object<'py>, Stop> {
        let py = request.py();
        let Some(key) = key.filter(|_| !self.reads_from_replicas) else {
            return Ok(self.router.bind(py).call_method1(intern!(py, "address_for_request"), (request,))?);
        };
        primary_of(&self.table(py)?, &key)
    }

    fn lease<'py>(&self, address: &Object<'py>, now_ms: i64) -> Result<Lease<'py>, Stop> {
        let pool = self.pools.bind(address.py()).get_item(address)?.ok_or(Stop::Unsupported)?;
        Lease::acquire(pool, now_ms)?.ok_or(Stop::Unsupported)
    }
}

/// Returns the address of a key's primary, or `None`.
fn primary_of<'py>(table: &Object<'py>, key: &Object<'py>) -> Result<Object<'py>, Stop> {
    let shard = table.cast_exact::<PyList>()?.get_item(key_slot(key)?.into())?;
    Ok(if shard.is_none() { shard } else { shard.getattr(intern!(table.py(), "primary"))? })
}
