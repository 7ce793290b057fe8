//! Python bindings for slot migration.

use pycluster_resp::slot::{SLOT_BITMAP_BYTES, SlotSet};
use pycluster_server::cluster::export::ExportState;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::error::EngineError;

/// Parses a slot bitmap.
pub(super) fn slots(bitmap: &[u8]) -> PyResult<SlotSet> {
    SlotSet::from_bitmap(bitmap).ok_or_else(|| {
        let length = bitmap.len();
        EngineError::new_err(format!("a slot bitmap must have {SLOT_BITMAP_BYTES} bytes, not {length}"))
    })
}

/// Builds the result of `Engine.export_state`.
pub(super) fn state(py: Python<'_>, state: ExportState) -> PyResult<Bound<'_, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("keys_total", state.keys_total)?;
    fields.set_item("keys_sent", state.keys_sent)?;
    fields.set_item("bytes_behind", state.bytes_behind)?;
    fields.set_item("is_level", state.is_caught_up)?;
    fields.set_item("problem", state.error)?;
    Ok(fields)
}
