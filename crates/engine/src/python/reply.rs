//! Converts Python values to RESP replies.

use pycluster_server::clients::ReplyValue;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{
    PyBool, PyByteArray, PyBytes, PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PySet, PyString, PyTuple,
};

/// Maximum nesting depth of a reply from Python. It bounds the recursion, and deeper nesting indicates a bug.
const REPLY_DEPTH_MAX: usize = 32;

/// A RESP value that has no natural Python type.
#[pyclass(frozen, module = "pycluster.node._engine")]
pub(super) struct Reply(ReplyValue);

#[pymethods]
impl Reply {
    #[staticmethod]
    fn simple(text: &str) -> Self {
        Self(ReplyValue::Simple(text.replace(['\r', '\n'], " ")))
    }

    #[staticmethod]
    fn error(text: String) -> Self {
        Self(ReplyValue::Error(text))
    }

    #[staticmethod]
    fn verbatim(text: String) -> Self {
        Self(ReplyValue::Verbatim(text))
    }

    #[staticmethod]
    fn null_array() -> Self {
        Self(ReplyValue::NullArray)
    }
}

/// Converts the value passed to `Engine.reply`.
pub(super) fn to_reply(value: &Bound<'_, PyAny>) -> PyResult<ReplyValue> {
    convert_value(value, 0)
}

fn convert_value(value: &Bound<'_, PyAny>, depth: usize) -> PyResult<ReplyValue> {
    if depth > REPLY_DEPTH_MAX {
        return Err(PyTypeError::new_err("a reply is nested too deeply"));
    }
    let items = |value: &Bound<'_, PyAny>| -> PyResult<Vec<ReplyValue>> {
        value.try_iter()?.map(|item| convert_value(&item?, depth + 1)).collect()
    };
    Ok(if value.is_none() {
        ReplyValue::Null
    } else if let Ok(reply) = value.cast::<Reply>() {
        reply.get().0.clone()
    } else if let Ok(bytes) = value.cast::<PyBytes>() {
        ReplyValue::Bulk(bytes.as_bytes().to_vec())
    } else if let Ok(bytes) = value.cast::<PyByteArray>() {
        ReplyValue::Bulk(bytes.to_vec())
    } else if let Ok(text) = value.cast::<PyString>() {
        ReplyValue::Bulk(text.to_cow()?.as_bytes().to_vec())
    } else if let Ok(flag) = value.cast::<PyBool>() {
        ReplyValue::Boolean(flag.is_true())
    } else if value.is_instance_of::<PyInt>() {
        ReplyValue::Integer(value.extract()?)
    } else if value.is_instance_of::<PyFloat>() {
        ReplyValue::Double(value.extract()?)
    } else if let Ok(map) = value.cast::<PyDict>() {
        let pair = |(key, value): (Bound<'_, PyAny>, Bound<'_, PyAny>)| -> PyResult<_> {
            Ok((convert_value(&key, depth + 1)?, convert_value(&value, depth + 1)?))
        };
        ReplyValue::Map(map.iter().map(pair).collect::<PyResult<_>>()?)
    } else if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
        ReplyValue::Array(items(value)?)
    } else if value.is_instance_of::<PySet>() || value.is_instance_of::<PyFrozenSet>() {
        ReplyValue::Set(items(value)?)
    } else {
        let kind = value.get_type().name()?;
        return Err(PyTypeError::new_err(format!("a reply can't hold a value of type {kind}")));
    })
}
