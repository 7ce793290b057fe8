//! The parts of indexes that travel in snapshots. They are hints, which make a rebuild faster.
//!
//! Each auxiliary field has the format's version (`u8`), a hash of the index's name (`u64`), the kind of its
//! contents (`u8`), the contents, and a checksum of all of these (`u64`). Numbers are little-endian.

use pycluster_hashing::murmur64a;

use super::{BackfillCause, Search};
use crate::rdb::Encoder;
use crate::rdb::write::write_aux;

/// The name of the auxiliary RDB fields. They follow the catalog.
pub const SAVED_INDEX_AUX_FIELD: &str = "pycluster-index";
const FORMAT_VERSION: u8 = 1;

/// The contents are the memory of the complete index in bytes (`u64`).
const KIND_SIZE: u8 = 0;
/// The contents are a chunk of a vector graph.
const KIND_GRAPH: u8 = 1;

const DAMAGED: &str = "it is damaged";
const MISMATCHED: &str = "it is incomplete or does not match the index's definition";

impl Search {
    /// Writes the size of each index, and starts saving the vector graphs as they are now. An altered index has
    /// the graphs of its previous version, whose fields keep their positions.
    pub(crate) fn begin_save(&mut self, out: &mut Encoder) {
        for live in &mut self.indexes {
            if let Some(bytes) = live.complete_bytes() {
                write_field([&field_header(&live.name, KIND_SIZE)[..], &bytes.to_le_bytes()].concat(), out);
            }
            live.most_complete_mut().begin_save();
            self.unsaved_names.push(live.name.clone());
        }
    }

    /// Writes the next chunk of the graphs, if there is one. Returns false if the save is complete.
    pub(crate) fn save_step(&mut self, out: &mut Encoder) -> bool {
        while let Some(name) = self.unsaved_names.last() {
            // The graphs of an index that was dropped or replaced remain incomplete, and so are not restored.
            if let Ok(position) = self.indexes.binary_search_by(|live| live.name.cmp(name)) {
                let mut field = field_header(name, KIND_GRAPH);
                if self.indexes[position].most_complete_mut().save_chunk(&mut field) {
                    write_field(field, out);
                    return true;
                }
            }
            self.unsaved_names.pop();
        }
        false
    }

    pub(crate) fn abort_save(&mut self) {
        self.unsaved_names.clear();
        self.indexes.iter_mut().for_each(|live| live.most_complete_mut().abort_save());
    }

    /// Returns the memory that only the save in progress needs.
    pub(crate) fn save_bytes(&self) -> usize {
        if self.unsaved_names.is_empty() {
            return 0;
        }
        self.indexes.iter().map(|live| live.previous().unwrap_or(&live.index).save_bytes()).sum()
    }

    /// Reads one auxiliary field.
    ///
    /// # Errors
    /// Returns the reason why the field cannot be used. The index is then built from the keys alone.
    pub(crate) fn load_saved(&mut self, field: &[u8]) -> Result<(), &'static str> {
        let (checked, checksum) = field.split_last_chunk::<8>().ok_or(DAMAGED)?;
        let [FORMAT_VERSION, rest @ ..] = checked else { return Err("its format version is unknown") };
        if hash(checked) != *checksum {
            return Err(DAMAGED);
        }
        let (name_hash, rest) = rest.split_first_chunk::<8>().ok_or(DAMAGED)?;
        let live = self.indexes.iter_mut().find(|live| hash(&live.name) == *name_hash).ok_or(MISMATCHED)?;
        // A load that keeps the existing keys also keeps their index, which no backfill would complete.
        if live.backfill_cause() != Some(BackfillCause::ReplacedKeys) {
            return Ok(());
        }
        match rest {
            [KIND_SIZE, size @ ..] => {
                live.set_saved_bytes(u64::from_le_bytes(size.try_into().or(Err(DAMAGED))?))
            }
            [KIND_GRAPH, chunk @ ..] => live.index.load_chunk(chunk).or(Err(MISMATCHED))?,
            _ => return Err(DAMAGED),
        }
        Ok(())
    }
}

fn field_header(name: &[u8], kind: u8) -> Vec<u8> {
    [&[FORMAT_VERSION][..], &hash(name), &[kind]].concat()
}

fn write_field(mut field: Vec<u8>, out: &mut Encoder) {
    field.extend(hash(&field));
    write_aux(SAVED_INDEX_AUX_FIELD, &field, out);
}

fn hash(bytes: &[u8]) -> [u8; 8] {
    murmur64a(bytes, 0).to_le_bytes()
}
