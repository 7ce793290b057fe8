//! The fields of Redis's RDB type `vectorset`, in encoding version 0.
//!
//! | Part | Fields |
//! |---|---|
//! | Header | dimensions, element count, `M << 8 \| quantization`, flags |
//! | Projection, if flagged | input dimensions, the matrix as a string |
//! | Each element | name, attributes if flagged, vector, the number of integers that follow |
//! | Its integers | ID, `node version << 24 \| level`, its layers from the bottom up, `range << 32 \| norm` |
//! | Each layer | link count, link capacity, the linked IDs, and in node version 1 the longest link |
//!
//! Every link appears at both of its ends. The loader uses only the later appearance, so each element is
//! complete when it has been read, and the graph is valid whatever the input.

mod chunk;
mod load;
mod parse;
mod save;

pub use load::Loader;

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;

/// A field of the RDB form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'a> {
    Integer(u64),
    String(&'a [u8]),
    /// Starts a string of this length, whose parts follow. Only saving produces it.
    StringStart(usize),
    StringPart(&'a [u8]),
}

/// The description of invalid input.
pub type Malformed = &'static str;
