//! Python bindings for control requests.

use pycluster_resp::Protocol;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

/// A command that the engine passes to Python to answer.
#[pyclass(frozen, module = "pycluster.node._engine")]
pub(super) struct ControlRequest(pub(super) pycluster_server::clients::ControlRequest);

#[pymethods]
impl ControlRequest {
    #[getter]
    fn id(&self) -> u64 {
        self.0.id
    }

    #[getter]
    fn argv<'py>(&self, py: Python<'py>) -> Vec<Bound<'py, PyBytes>> {
        self.0.argv.iter().map(|arg| PyBytes::new(py, arg)).collect()
    }

    #[getter]
    fn client_id(&self) -> u64 {
        self.0.client_id
    }

    #[getter]
    fn resp_version(&self) -> u8 {
        if self.0.protocol == Protocol::Resp3 { 3 } else { 2 }
    }

    #[getter]
    fn is_from_script(&self) -> bool {
        self.0.is_from_script
    }

    #[getter]
    fn local_address(&self) -> &str {
        &self.0.local_address
    }
}
