//! Calls of methods that are written in Python, which can release the GIL.
//!
//! While the interpreter exits, Python before 3.14 terminates a daemon thread with `pthread_exit` as soon as it
//! requests the GIL. That unwinds the stack, and the process aborts when the unwinding reaches a Rust frame. These
//! calls block such a thread for ever instead, as Python 3.14 does.

use pyo3::ffi::PyObject;
use pyo3::prelude::*;
use pyo3::types::{PyString, PyTuple};

use crate::Object;

#[expect(unsafe_code, reason = "PyO3's declaration of this function does not permit unwinding")]
unsafe extern "C-unwind" {
    fn PyObject_CallObject(callable: *mut PyObject, args: *mut PyObject) -> *mut PyObject;
}

/// Blocks the thread for ever when it is dropped.
struct BlockOnUnwind;

impl Drop for BlockOnUnwind {
    fn drop(&mut self) {
        loop {
            std::thread::park();
        }
    }
}

/// Calls the method `name` of `object`.
#[expect(unsafe_code, reason = "PyO3's safe calls abort the process if the thread exits inside them")]
pub(crate) fn call_python<'py>(
    object: &Object<'py>,
    name: &Bound<'py, PyString>,
    args: impl IntoPyObject<'py, Output = Bound<'py, PyTuple>>,
) -> PyResult<Object<'py>> {
    let (method, args) = (object.getattr(name)?, args.into_pyobject(object.py()).map_err(Into::into)?);
    let guard = BlockOnUnwind;
    // SAFETY: this thread holds the GIL, and both objects outlive the call. The guard is the first destructor
    // that an unwinding runs, and it never returns, so no Rust frame is deallocated and no object is touched.
    let result = unsafe { PyObject_CallObject(method.as_ptr(), args.as_ptr()) };
    std::mem::forget(guard);
    // SAFETY: the result is a new reference, or null with an exception set.
    unsafe { Bound::from_owned_ptr_or_err(object.py(), result) }
}
