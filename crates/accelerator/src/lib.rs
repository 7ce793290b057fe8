//! The extension module `pycluster.client.protocol.accelerator._native`.
//!
//! The Python package `pure` documents each item. Those that receive arguments or replies have a fast path for common,
//! valid input, and pass any other input to their pure-Python twin, which raises the errors. Only socket calls release
//! the GIL.
//!
//! The module avoids a Python object per command, because allocation and garbage collection cost more than
//! the encoding. It loads once per process, because its statics hold Python objects; further subinterpreters
//! use `pure`. After execution, each surviving result handle gets a list of its own, so that it does not keep
//! the whole pipeline in memory.

#![cfg(feature = "python")]
#![deny(unsafe_code)]

mod chunks;
mod commands;
mod encoding;
mod multi_key;
mod parsing;
mod queue;
mod replies;
mod requests;
mod round_trips;
mod slots;
mod sockets;
mod transport;

use std::sync::atomic::{AtomicBool, Ordering};

use pyo3::call::PyCallArgs;
use pyo3::exceptions::PyImportError;
use pyo3::prelude::*;

/// Initializes the module, at most once per process.
///
/// The classes and the cached Python objects are statics, so they belong to the first import. Another interpreter, or
/// an import after `sys.modules` was cleared, has its own copies of those objects and must use the package `pure`.
#[pymodule]
#[pyo3(name = "_native")]
fn native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    static IS_LOADED: AtomicBool = AtomicBool::new(false);
    if IS_LOADED.swap(true, Ordering::Relaxed) {
        return Err(PyImportError::new_err("the accelerator is already loaded in this process"));
    }
    module.add_class::<commands::PackedCommands>()?;
    module.add_class::<queue::CommandList>()?;
    module.add_class::<queue::Queued>()?;
    module.add_class::<requests::RequestFields>()?;
    module.add_function(wrap_pyfunction!(transport::accelerate_transport, module)?)?;
    module.add_function(wrap_pyfunction!(requests::pack_chunk, module)?)?;
    module.add_function(wrap_pyfunction!(commands::pack_command, module)?)?;
    module.add_function(wrap_pyfunction!(sockets::load_blocking_recv, module)?)?;
    module.add_function(wrap_pyfunction!(multi_key::pack_each, module)?)?;
    module.add_function(wrap_pyfunction!(multi_key::group_by_slot, module)?)?;
    module.add_function(wrap_pyfunction!(multi_key::merge_in_order, module)?)?;
    module.add_function(wrap_pyfunction!(multi_key::pack_parts, module)?)?;
    module.add_function(wrap_pyfunction!(replies::find_instances, module)?)?;
    module.add_function(wrap_pyfunction!(replies::read_replies, module)?)?;
    module.add_function(wrap_pyfunction!(replies::store_results, module)?)
}

/// The package with the pure-Python twins.
const PURE: &str = "pycluster.client.protocol.accelerator.pure";

/// A Python object of any type.
type Object<'py> = Bound<'py, PyAny>;

/// Why a fast path has no result.
enum Stop {
    /// The input is unusual or invalid, so the pure-Python twin must handle it.
    Unsupported,
    /// Python raised an exception, such as `MemoryError` or that of a signal handler.
    Raised(PyErr),
}

impl From<PyErr> for Stop {
    fn from(error: PyErr) -> Self {
        Self::Raised(error)
    }
}

impl From<pyo3::CastError<'_, '_>> for Stop {
    fn from(_: pyo3::CastError<'_, '_>) -> Self {
        Self::Unsupported
    }
}

/// Returns the result of a fast path, or calls the function `name` of the package `pure` if the input is unsupported.
fn or_pure<'py>(
    py: Python<'py>,
    result: Result<impl IntoPyObject<'py>, Stop>,
    name: &str,
    args: impl PyCallArgs<'py>,
) -> PyResult<Object<'py>> {
    match result {
        Ok(value) => pyo3::IntoPyObjectExt::into_bound_py_any(value, py),
        Err(Stop::Unsupported) => py.import(PURE)?.call_method1(name, args),
        Err(Stop::Raised(error)) => Err(error),
    }
}

/// Converts an `int` that is not negative to an index.
fn index_of(value: &Object<'_>) -> Result<usize, Stop> {
    value.cast_exact::<pyo3::types::PyInt>()?.extract().map_err(|_| Stop::Unsupported)
}
