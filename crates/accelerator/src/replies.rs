//! Operations on lists of replies.

use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyList, PyTuple, PyType};

use crate::{Object, Stop, index_of, or_pure};

#[pyfunction]
pub(crate) fn read_replies<'py>(
    gets: &Object<'py>,
    decode: &Object<'py>,
    replies: &Bound<'py, PyList>,
    count: usize,
    push_type: &Object<'py>,
) -> PyResult<Option<Object<'py>>> {
    static INCOMPLETE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let incomplete = INCOMPLETE.import(gets.py(), "pycluster.client.protocol.resp", "INCOMPLETE")?;
    let args = PyTuple::new(gets.py(), [decode])?;
    for _ in replies.len()..count {
        let reply = gets.call1(&args)?;
        if reply.is(incomplete) || reply.get_type_ptr().cast() == push_type.as_ptr() {
            return Ok(Some(reply));
        }
        replies.append(reply)?;
    }
    Ok(None)
}

#[pyfunction]
pub(crate) fn store_results<'py>(
    target: &Object<'py>,
    positions: &Object<'py>,
    values: &Object<'py>,
) -> PyResult<Object<'py>> {
    let py = target.py();
    let fast = || {
        let list = target.cast_exact::<PyList>()?;
        let (positions, values) = (positions.cast_exact::<PyList>()?, values.cast_exact::<PyList>()?);
        let mut is_complete = positions.len() == values.len();
        for (position, value) in positions.iter().zip(values) {
            is_complete &= !value.is_instance_of::<PyException>();
            list.set_item(index_of(&position)?, value)?;
        }
        Ok::<_, Stop>(is_complete)
    };
    or_pure(py, fast(), "store_results", (target, positions, values))
}

#[pyfunction]
pub(crate) fn find_instances<'py>(values: &Object<'py>, base: &Object<'py>) -> PyResult<Object<'py>> {
    let fast = || {
        let mut positions = Vec::new();
        // Replies have few distinct types, so each type is checked once.
        let mut kinds: Vec<(Bound<'py, PyType>, bool)> = Vec::new();
        for (position, value) in values.cast_exact::<PyList>()?.iter().enumerate() {
            let is_instance = match kinds.iter().find(|(kind, _)| kind.as_type_ptr() == value.get_type_ptr())
            {
                Some(&(_, is_subclass)) => is_subclass,
                None => {
                    let is_subclass = value.get_type().is_subclass(base)?;
                    kinds.push((value.get_type(), is_subclass));
                    is_subclass
                }
            };
            if is_instance {
                positions.push(position);
            }
        }
        Ok::<_, Stop>(positions)
    };
    or_pure(values.py(), fast(), "find_instances", (values, base))
}
