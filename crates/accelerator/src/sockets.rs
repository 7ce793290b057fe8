//! Socket calls that return when a signal interrupts them.

use std::io::Error;

use pyo3::exceptions::PyOSError;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyCFunction};

use crate::Object;
use crate::encoding::reserve;

/// Maximum number of bytes per `recv` call.
const RECEIVE_BYTES: usize = 65_536;

#[pyfunction]
pub(crate) fn load_blocking_recv(py: Python<'_>) -> PyResult<Bound<'_, PyCFunction>> {
    wrap_pyfunction!(recv, py)
}

#[pyfunction]
fn recv<'py>(sock: &Object<'py>) -> PyResult<Bound<'py, PyBytes>> {
    let py = sock.py();
    let descriptor = sock.call_method0(intern!(py, "fileno"))?.extract()?;
    let mut buffer = Vec::new();
    reserve(&mut buffer, RECEIVE_BYTES)?;
    let Err(error) = py.detach(|| receive_into(descriptor, &mut buffer)) else {
        return Ok(PyBytes::new(py, &buffer));
    };
    Err(os_error(&error))
}

/// Returns the exception for a failed `recv`. A signal is reported like a timeout.
pub(crate) fn os_error(error: &Error) -> PyErr {
    let mut reason = error.to_string();
    reason.truncate(reason.find(" (os error").unwrap_or(reason.len()));
    PyOSError::new_err((
        error.raw_os_error().filter(|&code| code != libc::EINTR).unwrap_or(libc::EAGAIN),
        reason,
    ))
}

/// Returns whether the socket has unread data, EOF or an error, or the check has failed. Does not block.
#[expect(unsafe_code, reason = "Python owns the socket, so only its raw descriptor is available")]
pub(crate) fn is_readable(descriptor: libc::c_int) -> bool {
    let mut interest = libc::pollfd { fd: descriptor, events: libc::POLLIN, revents: 0 };
    // SAFETY: the pointer is valid for one `pollfd`. A closed descriptor is only reported as an event.
    unsafe { libc::poll(&raw mut interest, 1, 0) != 0 }
}

/// Sends without blocking and returns the number of bytes sent. After an error, the next `send` fails too.
#[expect(unsafe_code, reason = "Python owns the socket, so only its raw descriptor is available")]
pub(crate) fn send_some(descriptor: libc::c_int, payload: &[u8]) -> usize {
    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
    // SAFETY: the pointer is valid for reads of `len` bytes. A closed descriptor only causes an error.
    let count = unsafe { libc::send(descriptor, payload.as_ptr().cast(), payload.len(), flags) };
    usize::try_from(count).unwrap_or(0)
}

/// Replaces the contents of `buffer` with the next chunk, up to its capacity.
#[expect(unsafe_code, reason = "Python owns the socket, so only its raw descriptor is available")]
pub(crate) fn receive_into(descriptor: libc::c_int, buffer: &mut Vec<u8>) -> Result<(), Error> {
    // SAFETY: the pointer is valid for writes of `capacity` bytes. A closed descriptor only causes an error.
    let count = unsafe { libc::recv(descriptor, buffer.as_mut_ptr().cast(), buffer.capacity(), 0) };
    let count = usize::try_from(count).map_err(|_| Error::last_os_error())?;
    // SAFETY: `recv` has initialized `count` bytes, and without MSG_TRUNC that is at most the capacity.
    unsafe { buffer.set_len(count) };
    Ok(())
}
