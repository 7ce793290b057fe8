//! The first attempt of the blocking client's commands. The Python class `Transport` documents it.
//!
//! All state stays in the client's Python objects. The Python twin makes an attempt that must connect or wait for a
//! connection, and resumes a round trip that one `send` and one `recv` do not complete.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyList};
use pyo3::{PyTraverseError, PyVisit, intern};

use crate::commands::encode_command;
use crate::requests::RequestFields;
use crate::round_trips::{Lease, RoundTrip, transfer};
use crate::slots::key_slot;
use crate::{Object, Stop};

/// `RECV_TIMEOUT_MS` of a connection: how long one `recv` may block.
const RECV_TIMEOUT_MS: i64 = 2;

#[pyclass(frozen, module = "pycluster.client.protocol.accelerator._native")]
pub(crate) struct Transport {
    twin: Py<PyAny>,
    router: Py<PyAny>,
    slots: Py<PyAny>,
    refresh: Py<PyAny>,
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
        deadline_ms: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let py = request.py();
        match self.try_send(request, payload, now_ms, deadline_ms) {
            Ok(reply) => Ok(reply),
            Err(Stop::Raised(error)) => Err(error),
            Err(Stop::Unsupported) => {
                self.twin.bind(py).call_method1(intern!(py, "send"), (request, payload, now_ms, deadline_ms))
            }
        }
    }

    fn send_all<'py>(
        &self,
        fan_out: &Object<'py>,
        now_ms: i64,
        deadline_ms: &Object<'py>,
    ) -> PyResult<Object<'py>> {
        let py = fan_out.py();
        match self.try_send_all(fan_out, now_ms, deadline_ms) {
            Ok(failed) => Ok(failed),
            Err(Stop::Raised(error)) => Err(error),
            Err(Stop::Unsupported) => {
                self.twin.bind(py).call_method1(intern!(py, "send_all"), (fan_out, now_ms, deadline_ms))
            }
        }
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        [&self.twin, &self.router, &self.slots, &self.refresh, self.pools.as_any()]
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
        deadline_ms: &Object<'py>,
    ) -> Result<Object<'py>, Stop> {
        let py = request.py();
        self.check_ready(now_ms, deadline_ms)?;
        let (args, key, binary) = request.cast::<RequestFields>()?.borrow().wire_fields(py)?;
        let encoded = if payload.is_none() { encode_command(&args)? } else { Vec::new() };
        let payload = payload.map_or(encoded.as_slice(), |payload| payload.as_bytes());
        let mut trips = [RoundTrip::new(self.lease(&self.address_of(request, key)?, now_ms)?, payload)];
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
            .call_method1(intern!(py, "resume"), (request, progress, now_ms, deadline_ms))?)
    }

    fn try_send_all<'py>(
        &self,
        fan_out: &Object<'py>,
        now_ms: i64,
        deadline_ms: &Object<'py>,
    ) -> Result<Object<'py>, Stop> {
        let py = fan_out.py();
        self.check_ready(now_ms, deadline_ms)?;
        let commands = fan_out.getattr(intern!(py, "commands"))?;
        let groups = if self.reads_from_replicas {
            self.router.bind(py).call_method1(intern!(py, "group_by_node"), (fan_out,))?
        } else {
            commands.call_method1(intern!(py, "group_by_primary"), (self.table(py)?,))?
        };
        let mut shares = Vec::new();
        for (address, positions) in groups.cast::<PyDict>()? {
            let payload = commands.call_method1(intern!(py, "join"), (&positions,))?;
            shares.push((address, positions.cast::<PyList>()?.clone(), payload.cast::<PyBytes>()?.clone()));
        }
        let replies = fan_out.getattr(intern!(py, "replies"))?;
        let (replies, binary) = (replies.cast::<PyList>()?, fan_out.getattr(intern!(py, "binary"))?);
        let mut trips: Vec<RoundTrip<'_, 'py>> = Vec::with_capacity(shares.len());
        for (address, _, payload) in &shares {
            match self.lease(address, now_ms) {
                Ok(lease) => trips.push(RoundTrip::new(lease, payload.as_bytes())),
                Err(stop) => {
                    trips.iter_mut().try_for_each(RoundTrip::release)?;
                    return Err(stop);
                }
            }
        }
        transfer(py, &mut trips)?;
        let (unfinished, mut parsed) = (PyList::empty(py), Vec::new());
        for (trip, (_, positions, _)) in trips.iter_mut().zip(&shares) {
            parsed.clear();
            for position in positions {
                let Some(reply) = trip.take_reply(self.decodes && !binary.contains(&position)?)? else {
                    break;
                };
                replies.set_item(position.extract()?, &reply)?;
                parsed.push(reply);
            }
            if parsed.len() == positions.len() && trip.is_drained() {
                trip.release()?;
            } else {
                unfinished.append((positions, trip.progress(PyList::new(py, &parsed)?)?))?;
            }
        }
        if unfinished.is_empty() {
            return Ok(unfinished.into_any());
        }
        Ok(self
            .twin
            .bind(py)
            .call_method1(intern!(py, "resume_all"), (fan_out, unfinished, now_ms, deadline_ms))?)
    }

    /// Checks that no node is known to be unresponsive, and that a blocking `recv` ends before the deadline.
    fn check_ready(&self, now_ms: i64, deadline_ms: &Object<'_>) -> Result<(), Stop> {
        let py = deadline_ms.py();
        let has_time = deadline_ms.extract::<i64>().is_ok_and(|end_ms| end_ms >= now_ms + RECV_TIMEOUT_MS);
        if !has_time || self.refresh.bind(py).getattr(intern!(py, "unresponsive"))?.is_truthy()? {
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
        let shard = self.table(py)?.cast_exact::<PyList>()?.get_item(key_slot(&key)?.into())?;
        Ok(if shard.is_none() { shard } else { shard.getattr(intern!(py, "primary"))? })
    }

    fn lease<'py>(&self, address: &Object<'py>, now_ms: i64) -> Result<Lease<'py>, Stop> {
        let pool = self.pools.bind(address.py()).get_item(address)?.ok_or(Stop::Unsupported)?;
        Lease::acquire(pool, now_ms)?.ok_or(Stop::Unsupported)
    }
}
