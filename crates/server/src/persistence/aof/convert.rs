//! Converts a finished RDB snapshot into commands, key by key, to produce a base for
//! `aof-use-rdb-preamble no`.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::DISCONNECTED_AUX_FIELD;
use pycluster_store::rdb::read::{LoadOptions, LoadTarget, LoadedKey, Loader};
use pycluster_store::search::MERGE_CATALOG_COMMAND;
use pycluster_system::clock::random_seeds;

use super::annotations::PositionMarker;
use super::directory::create_file;
use super::value_commands::KeyWriter;
use crate::replication::{loaded_position, write_command};

/// The size of each read, and the amount of output to buffer before each write.
const READ_CHUNK_BYTES: usize = 256 << 10;
const WRITE_BUFFER_BYTES: usize = 1 << 20;
/// The number of members of a large value to free per step.
const MEMBERS_FREED_PER_STEP: usize = 10_000;

/// A load target that serializes each key and then removes it, so at most one value is in memory at a time.
struct Converter {
    keyspace: Keyspace,
    db: Option<usize>,
    writer: KeyWriter,
    commands: Vec<u8>,
    file: File,
    /// The first write error, which is reported after the current chunk.
    error: Option<io::Error>,
}

/// Replaces the snapshot at `path` with an equivalent file of commands that starts with the annotation
/// `timestamp_line`.
///
/// # Errors
/// Fails on an I/O error, a corrupt snapshot or cancellation. The snapshot is left in place.
pub(super) fn convert_to_commands(
    path: &Path,
    timestamp_line: Option<String>,
    options: LoadOptions,
    databases: usize,
    is_cancelled: &AtomicBool,
) -> io::Result<()> {
    let temporary = path.with_extension("commands");
    let mut converter = Converter {
        keyspace: Keyspace::new(random_seeds(), databases),
        db: None,
        writer: KeyWriter::default(),
        commands: timestamp_line.unwrap_or_default().into_bytes(),
        file: create_file(&temporary)?,
        error: None,
    };
    let result = converter.run(path, options, is_cancelled);
    let result = result.and_then(|()| fs::rename(&temporary, path));
    if result.is_err() {
        // A failure is harmless, because the next conversion overwrites the file.
        let _ = fs::remove_file(&temporary);
    }
    result
}

impl Converter {
    fn run(&mut self, path: &Path, options: LoadOptions, is_cancelled: &AtomicBool) -> io::Result<()> {
        let snapshot = File::open(path)?;
        let mut loader = Loader::new(options);
        let mut buffer = Vec::with_capacity(READ_CHUNK_BYTES);
        while !loader.is_finished() {
            if is_cancelled.load(Ordering::Relaxed) {
                return Err(io::Error::other("the conversion to commands was cancelled"));
            }
            buffer.clear();
            (&snapshot).take(READ_CHUNK_BYTES as u64).read_to_end(&mut buffer)?;
            if buffer.is_empty() {
                break;
            }
            loader.feed(&buffer, self).map_err(io::Error::other)?;
            self.error.take().map_or(Ok(()), Err)?;
        }
        loader.finish().map_err(io::Error::other)?;
        for code in loader.take_libraries() {
            write_command(&mut self.commands, [b"FUNCTION".as_slice(), b"LOAD", &code].into_iter());
        }
        if let Some(ids) = loader.aux_value(DISCONNECTED_AUX_FIELD.as_bytes()) {
            let record = [DISCONNECTED_AUX_FIELD.as_bytes(), ids].join(&b' ');
            write_command(&mut self.commands, [b"ECHO".as_slice(), &record].into_iter());
        }
        for (name, text) in self.keyspace.state_fields(true) {
            let record = [name.as_bytes(), text.as_bytes()].join(&b' ');
            write_command(&mut self.commands, [b"ECHO".as_slice(), &record].into_iter());
        }
        let Self { keyspace, commands, .. } = self;
        keyspace
            .once
            .encode(None, |message| write_command(commands, [b"ECHO".as_slice(), message].into_iter()));
        let catalog = keyspace.search.catalog();
        if !catalog.is_unused() {
            write_command(commands, [MERGE_CATALOG_COMMAND, &catalog.encode()].into_iter());
        }
        if let Some(position) = loaded_position(&loader) {
            self.commands.extend(PositionMarker { position, skipped_bytes: 0 }.encode());
        }
        self.flush()?;
        self.file.sync_all()
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_all(&self.commands)?;
        self.commands.clear();
        self.commands.shrink_to(WRITE_BUFFER_BYTES);
        Ok(())
    }
}

impl LoadTarget for Converter {
    fn keyspace(&mut self) -> &mut Keyspace {
        &mut self.keyspace
    }

    fn on_key_loaded(&mut self, key: &LoadedKey<'_>) {
        let hashed = self.keyspace.hash_key(key.key);
        if let Some(entry) = self.keyspace.database(key.db).find(&hashed) {
            if self.db != Some(key.db) {
                self.db = Some(key.db);
                let db = key.db.to_string();
                write_command(&mut self.commands, [b"SELECT", db.as_bytes()].into_iter());
            }
            self.writer.reset();
            while self.error.is_none() && !self.writer.step(&mut self.commands, entry, WRITE_BUFFER_BYTES) {
                self.error = self.file.write_all(&self.commands).err();
                self.commands.clear();
            }
        }
        self.keyspace.database_mut(key.db).remove(&hashed);
        while self.keyspace.free_step(MEMBERS_FREED_PER_STEP) {}
        if self.commands.len() >= WRITE_BUFFER_BYTES
            && self.error.is_none()
            && let Err(error) = self.flush()
        {
            self.error = Some(error);
        }
    }
}
