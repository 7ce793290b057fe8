//! Converts engine errors to Python exceptions.

use pyo3::create_exception;
use pyo3::exceptions::{PyException, PyOSError};
use pyo3::prelude::*;

use crate::engine::EngineError as CoreError;

create_exception!(
    pycluster.node._engine,
    EngineError,
    PyException,
    "An engine operation failed, for example because of an invalid setting or an unknown request id."
);

create_exception!(
    pycluster.node._engine,
    DirectoryLockedError,
    EngineError,
    "The data directory is locked by another node."
);

pub(super) fn to_py_err(error: CoreError) -> PyErr {
    match error {
        CoreError::Io(error) => os_error(error),
        other => EngineError::new_err(other.to_string()),
    }
}

/// Converts to an `OSError` with its `errno`, from which Python picks the subclass. PyO3's own conversion
/// drops the `errno`.
pub(super) fn os_error(error: std::io::Error) -> PyErr {
    match error.raw_os_error() {
        Some(number) => {
            let text = error.to_string();
            let reason = text.strip_suffix(&format!(" (os error {number})")).unwrap_or(&text);
            PyOSError::new_err((number, reason.to_owned()))
        }
        None => error.into(),
    }
}
