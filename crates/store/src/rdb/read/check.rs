//! Validates an RDB file and collects statistics, without retaining its data.

use std::collections::BTreeMap;
use std::io::{self, Read};

use super::error::RdbError;
use super::loader::Loader;
use super::records::{LoadCounts, LoadOptions, LoadTarget, LoadedKey};
use crate::keyspace::{Keyspace, type_names};

/// The size of each read.
const READ_BYTES: usize = 1 << 20;

/// The result of checking an RDB file.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The RDB version, or 0 if the header is missing. `valkey` is true for Valkey's version numbering.
    pub version: u32,
    pub valkey: bool,
    /// The file's auxiliary fields.
    pub aux: Vec<(Vec<u8>, Vec<u8>)>,
    /// For each database, the number of keys and the number of keys with an expiry.
    pub databases: BTreeMap<u64, (u64, u64)>,
    /// The number of keys of each type, in the order of [`type_names`].
    pub types: Vec<u64>,
    pub counts: LoadCounts,
    /// The number of keys that have already expired.
    pub expired: u64,
    /// The size of the file, and the number of bytes parsed successfully.
    pub total_bytes: u64,
    pub valid_bytes: u64,
    /// True if the file has a checksum and it was verified.
    pub has_checksum: bool,
    pub error: Option<RdbError>,
    /// True if the snapshot is complete and the only error is trailing data, such as the commands after an
    /// AOF's RDB preamble.
    pub has_trailing_data: bool,
}

/// A load target that counts each key and then removes it.
struct KeyCounter {
    keyspace: Keyspace,
    database: u64,
    now_ms: i64,
    report: Report,
}

impl LoadTarget for KeyCounter {
    fn keyspace(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }

    fn database(&mut self, index: u64) -> Option<usize> {
        self.database = index;
        Some(0)
    }

    fn on_key_loaded(&mut self, key: &LoadedKey<'_>) {
        let (keys, volatile) = self.report.databases.entry(self.database).or_default();
        *keys += 1;
        *volatile += u64::from(key.expiry_ms.is_some());
        self.report.expired += u64::from(key.expiry_ms.is_some_and(|expiry_ms| expiry_ms < self.now_ms));
        if let Some(index) = type_names().position(|name| name == key.type_name) {
            self.report.types[index] += 1;
        }
        let hashed = self.keyspace.hash_key(key.key);
        self.keyspace.database_mut(0).remove(&hashed);
        while self.keyspace.free_step(usize::MAX) {}
    }
}

/// Reads an RDB file to its end or to the first error. It needs only as much memory as the largest value.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn check(mut file: impl Read, mut options: LoadOptions, now_ms: i64) -> io::Result<Report> {
    options.expired_before_ms = i64::MIN;
    let keyspace = Keyspace::new(pycluster_system::clock::random_seeds(), 1);
    let report = Report { types: vec![0; type_names().count()], ..Report::default() };
    let mut counter = KeyCounter { keyspace, database: 0, now_ms, report };
    let mut loader = Loader::new(options);
    let mut buffer = Vec::with_capacity(READ_BYTES);
    let mut error = None;
    let mut total_bytes = 0;
    loop {
        buffer.clear();
        if file.by_ref().take(READ_BYTES as u64).read_to_end(&mut buffer)? == 0 {
            break;
        }
        total_bytes += buffer.len() as u64;
        if error.is_none() && !loader.is_finished() {
            error = loader.feed(&buffer, &mut counter).err();
        }
    }
    loader.abandon(&mut counter.keyspace);
    let error = error.or_else(|| loader.finish().err());
    let has_trailing_data = error.is_none() && loader.check_length(total_bytes).is_err();
    let error = error.or_else(|| loader.check_length(total_bytes).err());
    let (version, valkey) = loader.version();
    Ok(Report {
        version,
        valkey,
        aux: loader.aux_fields().to_vec(),
        counts: loader.counts(),
        total_bytes,
        valid_bytes: loader.offset(),
        has_checksum: loader.has_checksum(),
        error,
        has_trailing_data,
        ..counter.report
    })
}
