//! Python bindings for settings.

use pycluster_commands::registry;
use pycluster_config::{self as config, Config};
use pycluster_server::acl::{RuleContext, Users};
use pyo3::exceptions::{PyLookupError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyString};

/// The codec for setting values. Invalid UTF-8 is surrogate-escaped, as in Python's `sys.argv`.
const TEXT_CODEC: (&str, &str) = ("utf-8", "surrogateescape");

/// Converts a `Mapping[str, str]` to pairs of name and value.
pub(super) fn read_settings(settings: &Bound<'_, PyAny>) -> PyResult<Vec<(Vec<u8>, Vec<u8>)>> {
    let to_bytes = |text: Bound<'_, PyString>| text.call_method1("encode", TEXT_CODEC)?.extract::<Vec<u8>>();
    let items = settings.call_method0("items")?.try_iter()?;
    let pairs = items.map(|item| {
        let (name, value) = item?.extract::<(Bound<'_, PyString>, Bound<'_, PyString>)>()?;
        Ok((to_bytes(name)?, to_bytes(value)?))
    });
    pairs.collect()
}

/// Borrows the result of [`read_settings`] as slices.
pub(super) fn as_slice_pairs(settings: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = (&[u8], &[u8])> {
    settings.iter().map(|(name, value)| (name.as_slice(), value.as_slice()))
}

/// Converts pairs of name and value to a `dict[str, str]`.
pub(super) fn settings_to_dict<'py>(
    py: Python<'py>,
    settings: impl IntoIterator<Item = (&'static str, Vec<u8>)>,
) -> PyResult<Bound<'py, PyDict>> {
    let texts = PyDict::new(py);
    for (name, value) in settings {
        texts.set_item(name, PyBytes::new(py, &value).call_method1("decode", TEXT_CODEC)?)?;
    }
    Ok(texts)
}

/// Returns the metadata of all settings.
#[pyfunction]
pub(super) fn settings(py: Python<'_>) -> PyResult<Vec<Bound<'_, PyDict>>> {
    let defaults = Config::default();
    let described = config::settings().map(|row| {
        let info = PyDict::new(py);
        info.set_item("name", row.name)?;
        info.set_item("aliases", row.names().skip(1).collect::<Vec<_>>())?;
        info.set_item("default", row.get(&defaults))?;
        info.set_item("has_effect", row.has_effect())?;
        info.set_item("unit", row.unit())?;
        info.set_item("range", row.describe_values())?;
        info.set_item("changes_live", row.is_mutable())?;
        info.set_item("is_secret", row.sensitive)?;
        info.set_item("scope", row.scope.name())?;
        info.set_item("tags", row.tags.iter().map(|tag| tag.name()).collect::<Vec<_>>())?;
        Ok(info)
    });
    described.collect()
}

/// Validates a setting's value and returns it as CONFIG GET would report it.
#[pyfunction]
pub(super) fn read_setting<'py>(
    py: Python<'py>,
    name: &str,
    value: &Bound<'py, PyString>,
) -> PyResult<Bound<'py, PyAny>> {
    let row = config::settings()
        .find(|row| row.names().any(|known| known == name))
        .ok_or_else(|| PyLookupError::new_err(name.to_owned()))?;
    let mut config = Config::default();
    let value = value.call_method1("encode", TEXT_CODEC)?.extract::<Vec<u8>>()?;
    row.set(&mut config, &value).map_err(|reason| PyValueError::new_err(reason.into_owned()))?;
    let basis = RuleContext { commands: registry(), all_channels: false };
    Users::from_settings(&config.users, basis).map_err(PyValueError::new_err)?;
    PyBytes::new(py, &row.get_bytes(&config)).call_method1("decode", TEXT_CODEC)
}

/// Returns the lowercase names of all commands, without subcommands.
#[pyfunction]
pub(super) fn command_names() -> Vec<&'static str> {
    registry().top_level().iter().map(|entry| entry.spec.name).collect()
}
