//! An ordered list of INFO fields.

use std::fmt::Display;

use pycluster_config::format_memory;
use pycluster_system::text::escape_controls;

/// The fields of a section.
#[derive(Debug, Default)]
pub(super) struct Fields(Vec<(Vec<u8>, String)>);

impl Fields {
    /// Adds a field.
    pub(super) fn add(&mut self, name: impl Into<String>, value: impl Display) {
        self.add_raw(name.into().into_bytes(), value);
    }

    /// Adds a field whose name may not be UTF-8. Control characters are escaped, so that client-supplied text
    /// cannot inject another field.
    pub(crate) fn add_raw(&mut self, name: Vec<u8>, value: impl Display) {
        let mut escaped = Vec::with_capacity(name.len());
        for chunk in name.utf8_chunks() {
            escaped.extend(
                escape_controls(chunk.valid().to_owned()).bytes().chain(chunk.invalid().iter().copied()),
            );
        }
        self.0.push((escaped, escape_controls(value.to_string())));
    }

    /// Adds several fields with the same value, typically Redis metrics that do not apply to pycluster.
    pub(crate) fn add_all(&mut self, names: &[&str], value: impl Display) {
        for name in names {
            self.add(*name, &value);
        }
    }

    /// Adds a byte count and its `_human` variant.
    pub(crate) fn add_bytes(&mut self, name: &str, bytes: u64) {
        self.add(name, bytes);
        self.add(format!("{name}_human"), format_memory(bytes));
    }

    /// Adds a number with two decimal places.
    pub(crate) fn add_ratio(&mut self, name: &str, ratio: f64) {
        self.add(name, format_args!("{ratio:.2}"));
    }

    /// Adds `part` as a percentage of `total`.
    pub(crate) fn add_percent(&mut self, name: &str, part: u64, total: u64) {
        self.add(name, format_args!("{:.2}%", 100.0 * part as f64 / total.max(1) as f64));
    }

    /// Returns the fields as pairs of name and value.
    pub(crate) fn into_pairs(self) -> Vec<(Vec<u8>, String)> {
        self.0
    }
}
