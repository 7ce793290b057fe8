//! A TLS connection that Python sets up and then transfers to the engine.

use std::io::IoSlice;
use std::sync::{Mutex, PoisonError};

use pycluster_tls::TlsStream;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::error::EngineError;

/// The TLS state of a connection, without its socket. The mutex only makes the type `Sync` and is never
/// locked.
#[pyclass(module = "pycluster.node._engine")]
pub(super) struct TlsLink(Mutex<Option<TlsStream>>);

impl TlsLink {
    pub(super) fn new(stream: TlsStream) -> Self {
        Self(Mutex::new(Some(stream)))
    }

    fn stream(&mut self) -> PyResult<&mut TlsStream> {
        let stream = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        stream.as_mut().ok_or_else(already_transferred_error)
    }
}

#[pymethods]
impl TlsLink {
    fn encrypt<'py>(&mut self, py: Python<'py>, data: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
        let stream = self.stream()?;
        let (mut records, mut at) = (stream.take_records(), 0);
        while at < data.len() {
            let count = stream.encrypt(&[IoSlice::new(&data[at..])]);
            at += count.ok().filter(|count| *count > 0).ok_or_else(|| {
                EngineError::new_err(
                    "the TLS connection cannot encrypt more data until it receives data from the peer",
                )
            })?;
            records.extend(stream.take_records());
        }
        Ok(PyBytes::new(py, &records))
    }

    fn decrypt<'py>(
        &mut self,
        py: Python<'py>,
        records: &[u8],
    ) -> PyResult<(Bound<'py, PyBytes>, Bound<'py, PyBytes>)> {
        let stream = self.stream()?;
        let mut data = Vec::new();
        stream.decrypt(records, usize::MAX, &mut |piece| data.extend_from_slice(piece));
        Ok((PyBytes::new(py, &data), PyBytes::new(py, &stream.take_records())))
    }

    #[getter]
    fn problem(&mut self) -> PyResult<Option<String>> {
        Ok(self.stream()?.error())
    }
}

/// Takes the TLS state out of `link`, to transfer it to the engine.
pub(super) fn take_stream(mut link: PyRefMut<'_, TlsLink>) -> PyResult<TlsStream> {
    let stream = link.0.get_mut().unwrap_or_else(PoisonError::into_inner).take();
    stream.ok_or_else(already_transferred_error)
}

fn already_transferred_error() -> PyErr {
    EngineError::new_err("the TLS connection has already been transferred to the engine")
}
