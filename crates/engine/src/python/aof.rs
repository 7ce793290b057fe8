//! Python bindings for inspecting AOF and RDB files.

use std::path::PathBuf;

use pycluster_config::Config;
use pycluster_server::Core;
use pycluster_server::persistence::aof;
use pycluster_store::rdb::write::ReplicationInfo;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use super::error::os_error;

/// A replication position: data version, replication id, offset and shard id.
pub(super) type PositionTuple = (u64, String, i64, String);

pub(super) fn position_to_tuple(place: ReplicationInfo) -> PositionTuple {
    (place.version, place.id, place.offset, place.shard)
}

/// Builds the result of `Engine.stored_aof`.
pub(super) fn stored<'py>(py: Python<'py>, config: &Config) -> PyResult<Option<Bound<'py, PyDict>>> {
    let stored = py.detach(|| aof::ExistingAof::find(config)).map_err(os_error)?;
    let describe = |stored: aof::ExistingAof| {
        let fields = PyDict::new(py);
        fields.set_item("files", stored.files)?;
        fields.set_item("place", stored.position.map(position_to_tuple))?;
        Ok(fields)
    };
    stored.map(describe).transpose()
}

/// Builds the result of `Engine.aof_footprint`.
pub(super) fn footprint<'py>(py: Python<'py>, core: &mut Core) -> PyResult<Option<Bound<'py, PyDict>>> {
    core.server.sample_aof_footprint(&core.keyspace);
    let Some(sizes) = core.server.aof_sizes(&core.keyspace) else { return Ok(None) };
    let (footprint, fields) = (&core.server.persistence.aof.rewrites.footprint, PyDict::new(py));
    fields.set_item("base_bytes", sizes.base_bytes)?;
    fields.set_item("log_bytes", sizes.log_bytes)?;
    fields.set_item("snapshot_bytes", sizes.snapshot_bytes)?;
    fields.set_item("free_bytes", footprint.free_bytes)?;
    fields.set_item("replay_ms", footprint.replay_us / 1_000)?;
    Ok(Some(fields))
}

/// Returns the replication position stored in an RDB file, if it has one.
#[pyfunction]
pub(super) fn rdb_position(py: Python<'_>, path: PathBuf) -> PyResult<Option<PositionTuple>> {
    Ok(py.detach(|| aof::rdb_file_position(&path)).map_err(os_error)?.map(position_to_tuple))
}

/// Checks an AOF file or manifest without executing its commands.
#[pyfunction]
pub(super) fn check_aof(py: Python<'_>, path: PathBuf, fix: bool) -> PyResult<Vec<Bound<'_, PyDict>>> {
    let is_manifest = path.extension().is_some_and(|extension| extension == "manifest");
    let report = py.detach(|| {
        if is_manifest {
            aof::check_manifest(&path, fix)
        } else {
            Ok(aof::ManifestReport { files: vec![aof::check_file(&path, fix)], error: None })
        }
    });
    let report = report.map_err(os_error)?;
    if let Some(error) = report.error {
        return Err(PyValueError::new_err(error.to_string()));
    }
    let file = |file: aof::FileReport| {
        let fields = PyDict::new(py);
        fields.set_item("path", &file.path)?;
        fields.set_item("total_bytes", file.length)?;
        fields.set_item("good_bytes", file.valid_bytes)?;
        fields.set_item("commands", file.commands)?;
        fields.set_item("highest_database", file.highest_database)?;
        fields.set_item("seconds", file.time_range)?;
        fields.set_item("place", file.position.map(position_to_tuple))?;
        fields.set_item("damage", file.corruption.as_ref().map(ToString::to_string))?;
        fields
            .set_item("has_invalid_command", matches!(file.corruption, Some(aof::Corruption::Commands(_))))?;
        fields.set_item("is_fixed", file.is_fixed)?;
        Ok(fields)
    };
    report.files.into_iter().map(file).collect()
}
