//! The extension type of top-k sketches, and its RDB form: k, the width and the depth as integers, the decay as
//! a double, the buckets and the heap records as one string each, and then k NUL-terminated items.

use std::ops::Range;

use pycluster_sketch::grid::Grid;
use pycluster_sketch::top_k::{HEAP_RECORD_BYTES, Parameters, TopK, TopKBuilder};

use super::saving::{SAVE_STEP_BYTES, save_string_step};
use crate::collections::extension::{ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField};

const RECORDS_PER_STEP: usize = SAVE_STEP_BYTES / HEAP_RECORD_BYTES;
/// An allowance for the tag and the length of a string field.
const FIELD_OVERHEAD_BYTES: usize = 8;

pub static TYPE: ExtensionType = ExtensionType {
    name: "TopK-TYPE",
    saved_version: 0,
    loaded_versions: 0..=0,
    new_loader: |_| Box::new(Loader::default()),
    unpack: None,
};

impl ExtensionValue for TopK {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.allocated_bytes()
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    /// The cursor counts the bytes of the buckets, then the records, and then the items.
    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        let (parameters, cursor) = (self.parameters(), cursor as usize);
        let (k, grid) = (parameters.k(), parameters.grid());
        if cursor == 0 {
            for number in [k as u64, grid.width().into(), grid.depth().into()] {
                out.write(ModuleField::Integer(number));
            }
            out.write(ModuleField::Double(parameters.decay()));
        }
        let records_start = self.bucket_bytes().len();
        let items_start = records_start + k;
        let next = if cursor < records_start {
            save_string_step(self.bucket_bytes(), cursor, out)
        } else if cursor < items_start {
            records_start + save_records(self, cursor - records_start..k, out)
        } else {
            items_start + save_items(self, cursor - items_start..k, out)
        };
        (next < items_start + k).then_some(next as u64)
    }

    fn part_count(&self) -> usize {
        self.parameters().k()
    }

    fn free_step(&mut self, budget: usize) -> bool {
        self.free_items(budget)
    }
}

/// Writes some of the `remaining` heap records, and returns the next position.
fn save_records(sketch: &TopK, remaining: Range<usize>, out: &mut dyn FieldSink) -> usize {
    if remaining.start == 0 {
        out.begin_string(remaining.len() * HEAP_RECORD_BYTES);
    }
    let end = remaining.end.min(remaining.start + RECORDS_PER_STEP);
    let records: Vec<_> = (remaining.start..end).map(|position| sketch.heap_record(position)).collect();
    out.write_string_part(records.as_flattened());
    end
}

/// Writes some of the `remaining` items, and returns the next position.
fn save_items(sketch: &TopK, mut remaining: Range<usize>, out: &mut dyn FieldSink) -> usize {
    let mut written_bytes = 0;
    while written_bytes < SAVE_STEP_BYTES
        && let Some(position) = remaining.next()
    {
        let item = sketch.heap_item(position);
        out.write(ModuleField::String(&[item, b"\0"].concat()));
        written_bytes += item.len() + FIELD_OVERHEAD_BYTES;
    }
    remaining.start
}

#[derive(Debug, Default)]
struct Loader {
    header: Vec<u64>,
    builder: Option<TopKBuilder>,
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        match (&self.header[..], &mut self.builder, field) {
            ([] | [_] | [_, _], _, ModuleField::Integer(number)) => self.header.push(number),
            (&[k, width, depth], None, ModuleField::Double(decay)) => {
                let grid = Grid::new(width, depth).map_err(|_| "a top-k has invalid dimensions")?;
                let parameters =
                    Parameters::new(k, grid, decay).map_err(|_| "a top-k has an invalid k or decay")?;
                self.builder = Some(TopKBuilder::new(parameters));
            }
            (_, Some(builder), ModuleField::String(bytes)) => builder.push(bytes)?,
            _ => return Err("unexpected field in a top-k"),
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        Ok(Box::new(self.builder.and_then(TopKBuilder::finish).ok_or("a top-k is incomplete")?))
    }
}
