//! Writes sets, as an intset, a listpack or member by member.

use super::PACKED_MEMORY_BYTES_MAX;
use super::table_walk::TableWalk;
use crate::collections::{Object, SetEncoding, SetView, encoding_of};
use crate::keyspace::Collection;
use crate::rdb::opcode::{TYPE_SET, TYPE_SET_INTSET, TYPE_SET_LISTPACK};
use crate::rdb::{Encoder, Format};

/// The possible widths of intset members, in bytes.
const INTSET_WIDTHS: [usize; 3] = [2, 4, 8];

/// An incremental writer for a set.
#[derive(Debug)]
pub(super) enum SetWriter {
    Intset,
    Listpack,
    Members(TableWalk),
}

impl SetWriter {
    /// Creates a writer for the encoding that `OBJECT ENCODING` reports, if `format` supports it.
    pub(super) fn new(set: Collection<'_>, format: Format) -> Self {
        let small = match set {
            Collection::Object(Object::Set(set)) => set.memory_bytes() <= PACKED_MEMORY_BYTES_MAX,
            _ => true,
        };
        match encoding_of(set) {
            SetEncoding::IntSet if small => Self::Intset,
            SetEncoding::ListPack if small && format.supports_version_11() => Self::Listpack,
            _ => Self::Members(TableWalk::new()),
        }
    }

    pub(super) fn type_code(&self) -> u8 {
        match self {
            Self::Intset => TYPE_SET_INTSET,
            Self::Listpack => TYPE_SET_LISTPACK,
            Self::Members(_) => TYPE_SET,
        }
    }

    /// Writes until `out` holds `until` bytes. Returns true when the set is complete.
    pub(super) fn step(&mut self, set: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        let view = SetView::new(set);
        match self {
            Self::Intset => write_intset(view, out),
            Self::Listpack => out.write_listpack(|pack| {
                let mut digits = itoa::Buffer::new();
                view.members().for_each(|member| pack.push_string(member.text(&mut digits)));
            }),
            Self::Members(walk) => {
                if walk.take_first_step() {
                    out.write_length(view.len() as u64);
                }
                let SetView::Object(set) = view else {
                    let mut digits = itoa::Buffer::new();
                    view.members().for_each(|member| out.write_string(member.text(&mut digits)));
                    return true;
                };
                return walk.step(out, until, |cursor, out| {
                    set.scan_batch(cursor, |member| out.write_string(member))
                });
            }
        }
        true
    }
}

/// Writes an intset:
///
/// ```text
/// width: u32, count: u32, integers of that width in ascending order
/// ```
fn write_intset(set: SetView<'_>, out: &mut Encoder) {
    let mut integers: Vec<i64> = set.members().filter_map(|member| member.as_integer()).collect();
    integers.sort_unstable();
    let fits = |width: usize| {
        let unused_bits = 64 - 8 * width as u32;
        integers.iter().all(|value| value << unused_bits >> unused_bits == *value)
    };
    let width = match set {
        // Keep the stored width, which is the width of the widest member that the set has ever had.
        SetView::Ints(bytes) => usize::from(bytes[0]),
        _ => INTSET_WIDTHS.into_iter().find(|width| fits(*width)).unwrap_or(8),
    };
    let mut bytes = Vec::with_capacity(8 + width * integers.len());
    bytes.extend_from_slice(&(width as u32).to_le_bytes());
    bytes.extend_from_slice(&(integers.len() as u32).to_le_bytes());
    for value in integers {
        bytes.extend_from_slice(&value.to_le_bytes()[..width]);
    }
    out.write_string(&bytes);
}
