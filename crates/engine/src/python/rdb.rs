//! Python bindings for the RDB functions used by `pycluster import`, `backup`, `restore` and `check`.

use std::path::PathBuf;

use pycluster_config::Config;
use pycluster_search::Catalog;
use pycluster_server::scripts::Library;
use pycluster_store::keyspace::type_names;
use pycluster_store::rdb::read;
use pycluster_store::rdb::split::{SplitError, Splitter};
use pycluster_system::clock::Now;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};

/// The database, key, expiry as Unix time in milliseconds, and payload.
type RecordTuple<'py> = (u64, Bound<'py, PyBytes>, Option<i64>, Bound<'py, PyBytes>);

/// Splits an RDB snapshot into one record per key.
#[pyclass(module = "pycluster.node._engine")]
#[derive(Default)]
pub(super) struct RdbSplitter {
    splitter: Splitter,
    done: bool,
}

#[pymethods]
impl RdbSplitter {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    fn feed<'py>(&mut self, py: Python<'py>, data: &[u8]) -> PyResult<Vec<RecordTuple<'py>>> {
        let mut records = Vec::new();
        self.done = self
            .splitter
            .feed(data, &mut records)
            .map_err(|error| PyValueError::new_err(error.to_string()))?;
        let records = records.into_iter().map(|record| {
            (
                record.db,
                PyBytes::new(py, &record.read_key),
                record.expiry_ms,
                PyBytes::new(py, &record.payload),
            )
        });
        Ok(records.collect())
    }

    fn take_payload_part<'py>(
        &mut self,
        py: Python<'py>,
        bytes_min: usize,
    ) -> Option<(Bound<'py, PyBytes>, Bound<'py, PyBytes>)> {
        let (key, part) = self.splitter.take_payload_part(bytes_min)?;
        Some((PyBytes::new(py, key), PyBytes::new(py, &part)))
    }

    #[getter]
    fn done(&self) -> bool {
        self.done
    }

    #[getter]
    fn functions(&self) -> u64 {
        self.splitter.library_count()
    }

    fn libraries<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyDict>> {
        let libraries = PyDict::new(py);
        for code in self.splitter.libraries() {
            let library = Library::parse(code)
                .map_err(|error| PyValueError::new_err(format!("invalid function library: {}", error.0)))?;
            libraries.set_item(String::from_utf8_lossy(&library.name), PyBytes::new(py, code))?;
        }
        Ok(libraries)
    }

    #[getter]
    fn warnings(&self) -> Vec<String> {
        self.splitter.warnings()
    }

    #[getter]
    fn search_catalog<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        self.splitter.search_catalog().map(|catalog| PyBytes::new(py, catalog))
    }

    fn take_trailing_bytes<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.splitter.take_trailing_bytes())
    }
}

/// Counts the keys of an RDB snapshot, and verifies its checksum.
#[pyclass(module = "pycluster.node._engine")]
pub(super) struct RdbKeyCounter {
    /// `None` after a version or a value type whose layout is unknown.
    splitter: Option<Splitter>,
}

#[pymethods]
impl RdbKeyCounter {
    #[new]
    fn new() -> Self {
        Self { splitter: Some(Splitter::counting()) }
    }

    fn feed(&mut self, py: Python<'_>, data: &[u8]) -> PyResult<()> {
        let Some(splitter) = &mut self.splitter else {
            return Ok(());
        };
        match py.detach(|| splitter.feed(data, &mut Vec::new())) {
            Ok(_) => {}
            Err(SplitError::Version(_) | SplitError::Type(_) | SplitError::Unsupported(_)) => {
                self.splitter = None;
            }
            Err(error) => return Err(PyValueError::new_err(error.to_string())),
        }
        Ok(())
    }

    #[getter]
    fn keys(&self) -> Option<u64> {
        self.splitter.as_ref().map(Splitter::key_count)
    }
}

/// Returns the commands that create the indexes and aliases of an encoded search catalog.
#[pyfunction]
pub(super) fn search_catalog_commands(catalog: &[u8]) -> PyResult<Vec<Vec<Vec<u8>>>> {
    let catalog = Catalog::decode(catalog).map_err(|error| PyValueError::new_err(error.to_string()))?;
    Ok(catalog.to_commands())
}

/// Checks an RDB file without loading it.
#[pyfunction]
pub(super) fn check_rdb(py: Python<'_>, path: PathBuf) -> PyResult<Bound<'_, PyDict>> {
    let now_ms = Now::read().unix_ms();
    let report = py
        .detach(|| {
            let options = Config::default().load_options(i64::MIN);
            read::check(std::fs::File::open(path)?, options, now_ms)
        })
        .map_err(super::error::os_error)?;
    let fields = PyDict::new(py);
    fields.set_item("version", report.version)?;
    fields.set_item("valkey", report.valkey)?;
    let aux: Vec<_> =
        report.aux.iter().map(|(name, value)| (PyBytes::new(py, name), PyBytes::new(py, value))).collect();
    fields.set_item("aux", aux)?;
    fields.set_item("databases", report.databases)?;
    let types = PyDict::new(py);
    for (name, count) in type_names().zip(report.types) {
        types.set_item(name, count)?;
    }
    fields.set_item("types", types)?;
    fields.set_item("expired", report.expired)?;
    fields.set_item("empty", report.counts.empty)?;
    fields.set_item("functions", report.counts.functions)?;
    fields.set_item("module_data", report.counts.module_data)?;
    fields.set_item("total_bytes", report.total_bytes)?;
    fields.set_item("good_bytes", report.valid_bytes)?;
    fields.set_item("has_checksum", report.has_checksum)?;
    let damage = report.error.map(|error| (error.offset, error.reason.to_string()));
    fields.set_item("damage", damage)?;
    Ok(fields)
}
