//! The set data type: unordered strings, stored as an intset while all members are integers.

mod builder;
mod encoding;
pub mod intset;
mod member;
mod object;
mod packed_set;
mod view;

pub use builder::{BuiltSet, SetBuilder};
pub use encoding::{SetEncoding, SetLimits};
pub use member::MemberRecord;
pub(crate) use object::SetObject;
pub use packed_set::PackedSet;
pub(crate) use packed_set::{STRINGS_TAG, packed_encoding};
pub use view::{Member, Members, SetView, encoding_of};
