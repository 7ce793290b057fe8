//! RESP encoding of commands.

use std::borrow::Cow;

use pyo3::exceptions::{PyMemoryError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyFloat, PyInt, PyString};

use crate::{Object, Stop};

/// The type byte, 20 digits and the line ending.
const HEADER_BYTES_MAX: usize = 23;

/// Returns the bytes that are sent for an argument. Subclasses, buffers and surrogates are unsupported.
#[inline]
pub(crate) fn argument_bytes<'a>(value: &'a Object<'_>) -> Result<Cow<'a, [u8]>, Stop> {
    if let Ok(text) = value.cast_exact::<PyString>() {
        text.to_str().map(|text| text.as_bytes().into()).map_err(|error| encoding_failure(value.py(), error))
    } else if let Ok(bytes) = value.cast_exact::<PyBytes>() {
        Ok(bytes.as_bytes().into())
    } else {
        number_bytes(value).map(Cow::Owned)
    }
}

fn number_bytes(value: &Object<'_>) -> Result<Vec<u8>, Stop> {
    if value.is_exact_instance_of::<PyInt>() {
        if let Ok(number) = value.extract::<i64>() {
            return Ok(itoa::Buffer::new().format(number).into());
        }
    } else if !value.is_exact_instance_of::<PyFloat>() {
        return Err(Stop::Unsupported);
    }
    Ok(value.repr().map_err(|error| encoding_failure(value.py(), error))?.to_str()?.into())
}

/// A `ValueError` stands for a surrogate or for an integer with too many digits.
fn encoding_failure(py: Python<'_>, error: PyErr) -> Stop {
    if error.is_instance_of::<PyValueError>(py) { Stop::Unsupported } else { Stop::Raised(error) }
}

/// Appends the header of an array (`kind` is `*`) or of a bulk string (`$`).
#[inline]
pub(crate) fn push_header(buffer: &mut Vec<u8>, kind: u8, length: usize) -> PyResult<()> {
    reserve(buffer, HEADER_BYTES_MAX)?;
    buffer.push(kind);
    // A loop is faster than `memcpy` for a few digits.
    itoa::Buffer::new().format(length).bytes().for_each(|digit| buffer.push(digit));
    buffer.extend_from_slice(b"\r\n");
    Ok(())
}

/// Appends an argument as a bulk string.
#[inline]
pub(crate) fn push_argument(buffer: &mut Vec<u8>, argument: &Object<'_>) -> Result<(), Stop> {
    Ok(push_bulk(buffer, &argument_bytes(argument)?)?)
}

/// Appends a bulk string.
#[inline]
pub(crate) fn push_bulk(buffer: &mut Vec<u8>, bytes: &[u8]) -> PyResult<()> {
    push_header(buffer, b'$', bytes.len())?;
    reserve(buffer, bytes.len() + 2)?;
    buffer.extend_from_slice(bytes);
    buffer.extend_from_slice(b"\r\n");
    Ok(())
}

/// Reserves capacity. Raises `MemoryError` where `Vec::reserve` would abort the process.
#[inline]
pub(crate) fn reserve(buffer: &mut Vec<u8>, additional: usize) -> PyResult<()> {
    buffer.try_reserve(additional).map_err(|_| PyMemoryError::new_err(()))
}

/// Copies `bytes` to Python. Unlike `PyBytes::new`, this raises `MemoryError` instead of panicking.
pub(crate) fn new_bytes<'py>(py: Python<'py>, bytes: &[u8]) -> PyResult<Bound<'py, PyBytes>> {
    PyBytes::new_with(py, bytes.len(), |target| {
        target.copy_from_slice(bytes);
        Ok(())
    })
}
