//! Filters as extension values: their storage, their RDB form and their incremental operations.

use std::marker::PhantomData;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use pycluster_memory::PagedBytes;
use pycluster_sketch::filter::{BloomLayout, CuckooLayout, Filter, FilterLoader, Layout, Number, Storage};

use crate::collections::extension::{
    ExtensionLoader, ExtensionType, ExtensionValue, FieldSink, ModuleField, Rewrite,
};

const ENCODING_VERSION: u16 = 4;
const SAVE_STEP_BYTES: usize = 64 << 10;
const REWRITE_CHUNK_BYTES: usize = 64 << 10;
/// The iterator of the first chunk, which holds the layout.
pub const HEADER_ITERATOR: u64 = 1;

pub(crate) static BLOOM_TYPE: ExtensionType = extension_type::<BloomLayout>("MBbloom--");
pub(crate) static CUCKOO_TYPE: ExtensionType = extension_type::<CuckooLayout>("MBbloomCF");

/// How many filters this process has loaded from RDB data or from chunks. A client's penetration guard uses
/// the count to detect that an older copy may have replaced its filter.
pub static FILTERS_LOADED: AtomicU64 = AtomicU64::new(0);

/// A filter in the keyspace.
pub type Stored<L> = Filter<L, FilterBytes>;

/// The layout of a kind of filter that the keyspace can store.
pub trait StoredLayout: Layout + Send + 'static {
    /// The command that recreates a chunk of such a filter.
    const LOADCHUNK: &[u8];

    fn value_type() -> &'static ExtensionType;
}

impl StoredLayout for BloomLayout {
    const LOADCHUNK: &[u8] = b"BF.LOADCHUNK";

    fn value_type() -> &'static ExtensionType {
        &BLOOM_TYPE
    }
}

impl StoredLayout for CuckooLayout {
    const LOADCHUNK: &[u8] = b"CF.LOADCHUNK";

    fn value_type() -> &'static ExtensionType {
        &CUCKOO_TYPE
    }
}

/// Returns the description of the type whose Redis name is `name`.
const fn extension_type<L: StoredLayout>(name: &'static str) -> ExtensionType {
    ExtensionType {
        name,
        saved_version: ENCODING_VERSION,
        loaded_versions: ENCODING_VERSION..=ENCODING_VERSION,
        new_loader: |_| Box::new(Loader::<L>(FilterLoader::default(), PhantomData)),
        unpack: None,
    }
}

/// The cursors for saving and defragmenting are positions in the concatenation of the filter's arrays.
impl<L: StoredLayout> ExtensionValue for Stored<L> {
    fn value_type(&self) -> &'static ExtensionType {
        L::value_type()
    }

    fn memory_bytes(&self) -> usize {
        Stored::memory_bytes(self)
    }

    fn duplicate(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.copy_with(|array| FilterBytes(array.0.duplicate())))
    }

    fn is_shareable(&self) -> bool {
        true
    }

    fn share(&self) -> Box<dyn ExtensionValue> {
        Box::new(self.copy_with(|array| FilterBytes(array.0.share())))
    }

    fn save_step(&self, cursor: u64, out: &mut dyn FieldSink) -> Option<u64> {
        let (index, start) = self.locate(cursor).unwrap_or((self.arrays().len(), 0));
        if start == 0 {
            for number in self.layout().numbers_before(index) {
                out.write(match number {
                    Number::Integer(value) => ModuleField::Integer(value),
                    Number::Double(value) => ModuleField::Double(value),
                });
            }
        }
        let array = self.arrays().get(index)?;
        let end = array.length().min(start + SAVE_STEP_BYTES);
        if array.length() <= SAVE_STEP_BYTES {
            // Only a string that is written in one piece is compressed.
            out.write(ModuleField::String(&self.read_chunk(cursor, SAVE_STEP_BYTES)?));
        } else {
            if start == 0 {
                out.begin_string(array.length());
            }
            array.slices(start..end).for_each(|slice| out.write_string_part(slice));
        }
        Some(cursor + (end - start) as u64)
    }

    fn rewrite_step(&self, key: &[u8], cursor: u64, emit: &mut dyn FnMut(&[&[u8]])) -> Rewrite {
        rewrite_step(self, key, cursor, emit)
    }

    fn part_count(&self) -> usize {
        PagedBytes::part_count_for(Stored::memory_bytes(self))
    }

    fn free_step(&mut self, mut budget: usize) -> bool {
        self.arrays_mut().iter_mut().all(|array| array.0.free_step(&mut budget))
    }

    fn relocate_step(&mut self, cursor: u64) -> Option<u64> {
        let (index, offset) = self.locate(cursor)?;
        Some(cursor + (self.arrays_mut()[index].0.relocate(offset) - offset) as u64)
    }
}

/// Emits the LOADCHUNK command for the chunk after `iterator`.
fn rewrite_step<L: StoredLayout>(
    filter: &Stored<L>,
    key: &[u8],
    iterator: u64,
    emit: &mut dyn FnMut(&[&[u8]]),
) -> Rewrite {
    let Some((next, chunk)) = next_chunk(filter, iterator, REWRITE_CHUNK_BYTES) else { return Rewrite::Done };
    emit(&[L::LOADCHUNK, key, itoa::Buffer::new().format(next).as_bytes(), &chunk]);
    Rewrite::Continue(next)
}

/// Returns the chunk after `iterator`, with its own iterator.
pub fn next_chunk<L: StoredLayout>(
    filter: &Stored<L>,
    iterator: u64,
    bytes_max: usize,
) -> Option<(u64, Vec<u8>)> {
    let Some(position) = iterator.checked_sub(HEADER_ITERATOR) else {
        return Some((HEADER_ITERATOR, filter.layout().to_header()));
    };
    filter.read_chunk(position, bytes_max).map(|chunk| (iterator + chunk.len() as u64, chunk))
}

#[derive(Debug)]
struct Loader<L>(FilterLoader<FilterBytes>, PhantomData<L>);

impl<L: StoredLayout> ExtensionLoader for Loader<L> {
    fn push(&mut self, field: ModuleField<'_>) -> Result<(), &'static str> {
        match field {
            ModuleField::Integer(value) => self.0.push_number(Number::Integer(value)),
            ModuleField::Double(value) => self.0.push_number(Number::Double(value)),
            ModuleField::String(bytes) => {
                self.0.begin_array(bytes.len() as u64).map(|()| self.0.push_bytes(bytes))
            }
            ModuleField::Float(_) => Err("unexpected field in a Bloom or cuckoo filter"),
        }
    }

    fn begin_string(&mut self, length: u64) -> Result<bool, &'static str> {
        self.0.begin_array(length).map(|()| true)
    }

    fn push_string_part(&mut self, part: &[u8]) {
        self.0.push_bytes(part);
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn ExtensionValue>, &'static str> {
        let filter = self.0.finish::<L>()?;
        FILTERS_LOADED.fetch_add(1, Ordering::Relaxed);
        Ok(Box::new(filter))
    }
}

/// The array of one sub-filter.
#[derive(Debug)]
pub struct FilterBytes(PagedBytes);

impl Storage for FilterBytes {
    fn zeroed(length: usize) -> Self {
        Self(PagedBytes::zeroed(length))
    }

    fn memory_bytes(length: usize) -> usize {
        PagedBytes::memory_bytes_for(length)
    }

    fn length(&self) -> usize {
        self.0.length()
    }

    #[inline]
    fn byte(&self, offset: usize) -> u8 {
        self.0.byte(offset)
    }

    #[inline]
    fn byte_mut(&mut self, offset: usize) -> &mut u8 {
        self.0.byte_mut(offset)
    }

    #[inline]
    fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        self.0.slices(range)
    }

    fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.0.write(offset, bytes);
    }
}
