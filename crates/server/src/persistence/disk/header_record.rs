//! Records which snapshot a node last wrote, so that its next start recognizes a file that has replaced it.
//!
//! The record exists only if `node/data_files/apply.py` has created it. It has two slots, each with the first
//! bytes of a snapshot, which include the replication position. After a crash, one of them matches the file.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const SLOT_BYTES: usize = 512;

/// Calls `publish`, which renames `snapshot` to its final path, and updates `record` if that exists.
pub(super) fn publish_with_record(
    snapshot: &Path,
    record: &Path,
    publish: impl FnOnce() -> Result<(), (&'static str, io::Error)>,
) -> Result<(), (&'static str, io::Error)> {
    if !record.is_file() {
        return publish();
    }
    let failed = |error| ("record the header of", error);
    let mut header = [0; SLOT_BYTES];
    File::open(snapshot).and_then(|file| file.read_at(&mut header, 0)).map_err(failed)?;
    let record = OpenOptions::new().write(true).open(record).map_err(failed)?;
    let write_slot = |offset| record.write_all_at(&header, offset).and_then(|()| record.sync_data());
    write_slot(SLOT_BYTES as u64).map_err(failed)?;
    publish()?;
    write_slot(0).map_err(failed)
}
