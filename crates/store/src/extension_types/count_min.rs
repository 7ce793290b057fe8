//! The extension type of count-min sketches, and its RDB form: the width, the depth and the total count as
//! integers, and the counters as one string. CMS.LOADCHUNK recreates a large sketch in parts.
//!
//! Encoding version 1, which Redis 8.12 writes, has the size of a counter as a fourth integer.

use std::borrow::Cow;

use pycluster_sketch::count_min::{COUNTER_BYTES, CountMinSketch};
use pycluster_sketch::grid::Grid;

use super::saving::{SAVE_STEP_BYTES, save_string_step};
use crate::collections::extension::{
    ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField, Rewrite,
};

/// A smaller sketch is rewritten as one RESTORE, which Redis can load too.
const CHUNKED_BYTES_MIN: usize = 1 << 20;

pub static TYPE: ExtensionType = ExtensionType {
    name: "CMSk-TYPE",
    saved_version: 0,
    loaded_versions: 0..=1,
    new_loader: |version| {
        Box::new(Loader { has_counter_size: version > 0, header: Vec::new(), sketch: None })
    },
    unpack: None,
};

impl ExtensionValue for CountMinSketch {
    fn value_type(&self) -> &'static ExtensionType {
        &TYPE
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.counter_bytes().len()
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.clone())
    }

    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        if cursor == 0 {
            for number in [self.grid().width().into(), self.grid().depth().into(), self.total()] {
                out.write(ModuleField::Integer(number));
            }
        }
        let end = save_string_step(self.counter_bytes(), cursor as usize, out);
        (end < self.counter_bytes().len()).then_some(end as u64)
    }

    fn rewrite_step(&self, key: &[u8], cursor: u64, emit: &mut dyn FnMut(&[&[u8]])) -> Rewrite {
        let bytes = self.counter_bytes();
        if bytes.len() < CHUNKED_BYTES_MIN {
            return Rewrite::Restore;
        }
        if cursor == 0 {
            let [width, depth] = [self.grid().width(), self.grid().depth()].map(|size| size.to_string());
            emit(&[b"CMS.INITBYDIM", key, width.as_bytes(), depth.as_bytes()]);
        }
        let (total, offset) = (self.total().cast_signed().to_string(), cursor.to_string());
        let end = bytes.len().min(cursor as usize + SAVE_STEP_BYTES);
        emit(&[b"CMS.LOADCHUNK", key, total.as_bytes(), offset.as_bytes(), &bytes[cursor as usize..end]]);
        if end < bytes.len() { Rewrite::Continue(end as u64) } else { Rewrite::Done }
    }
}

#[derive(Debug)]
struct Loader {
    has_counter_size: bool,
    header: Vec<u64>,
    sketch: Option<CountMinSketch>,
}

impl ExtensionLoader for Loader {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        match (&self.header[..], field) {
            ([] | [_] | [_, _], ModuleField::Integer(number)) => self.header.push(number),
            ([_, _, _], ModuleField::Integer(size)) if self.has_counter_size => self.header.push(size),
            (&[width, depth, total, ref size @ ..], ModuleField::String(counters))
                if self.sketch.is_none() && size.is_empty() != self.has_counter_size =>
            {
                let size = size.first().copied().unwrap_or(COUNTER_BYTES as u64);
                let counters = resize_counters(counters, size)?;
                let grid =
                    Grid::new(width, depth).map_err(|_| "a count-min sketch has invalid dimensions")?;
                let mut sketch = CountMinSketch::from_parts(grid, total, &counters)
                    .ok_or("the counters of a count-min sketch do not match its dimensions")?;
                sketch.source_count_max = u32::MAX >> (8 * (COUNTER_BYTES as u64).saturating_sub(size));
                self.sketch = Some(sketch);
            }
            _ => return Err("unexpected field in a count-min sketch"),
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        Ok(Box::new(self.sketch.ok_or("a count-min sketch is incomplete")?))
    }
}

/// Converts little-endian counters of `size` bytes to [`COUNTER_BYTES`].
fn resize_counters(counters: &[u8], size: u64) -> Result<Cow<'_, [u8]>, &'static str> {
    if size == COUNTER_BYTES as u64 {
        return Ok(Cow::Borrowed(counters));
    }
    if ![1, 2, 8].contains(&size) || !counters.len().is_multiple_of(size as usize) {
        return Err("a count-min sketch has an invalid counter size");
    }
    let mut resized = Vec::with_capacity(counters.len() / size as usize * COUNTER_BYTES);
    for counter in counters.chunks(size as usize) {
        let count = counter.iter().rfold(0_u64, |count, byte| count << 8 | u64::from(*byte));
        let count = u32::try_from(count).map_err(|_| "a count-min sketch has a count above 4294967295")?;
        resized.extend(count.to_le_bytes());
    }
    Ok(Cow::Owned(resized))
}
