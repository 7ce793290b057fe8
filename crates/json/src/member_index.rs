//! Temporary indexes of member names, with which one command finds many members of a large object without
//! scanning the object for each.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::marker::PhantomData;

use crate::ValueRef;
use crate::outline::OUTLINED_BYTES_MIN;
use crate::value::Child;

/// Building an index costs about this many scans of the object, so it is built after that much scanning.
const SCANS_BEFORE_INDEX: usize = 3;

/// The indexes of the objects in one borrowed document.
#[derive(Debug, Default)]
pub struct MemberIndexes<'a> {
    by_address: BTreeMap<usize, MemberIndex>,
    document: PhantomData<&'a [u8]>,
}

impl<'a> MemberIndexes<'a> {
    /// Returns the index of `object` if it has been built.
    #[inline]
    pub(crate) fn get(&self, object: ValueRef<'a>) -> Option<&MemberIndex> {
        self.by_address.get(&object.text.as_ptr().addr()).filter(|index| index.is_built())
    }

    /// Records a scan of `object` that ended at `found`, or at the object's end.
    #[inline]
    pub(crate) fn record_scan(&mut self, object: ValueRef<'a>, found: Option<Child<'a>>) {
        if scanned_bytes(object, found) >= OUTLINED_BYTES_MIN {
            self.by_address.entry(object.text.as_ptr().addr()).or_default().record_scan(object, found);
        }
    }
}

/// The index of one object. Every method must receive that same object.
#[derive(Debug, Default)]
pub(crate) struct MemberIndex {
    scanned_bytes: usize,
    /// The hash of each member's name and the member's offset, sorted.
    entries: Vec<(u32, u32)>,
}

impl MemberIndex {
    /// Finds a member by its quoted name, and builds the index once that is cheaper than scanning.
    pub(crate) fn find<'a>(&mut self, object: ValueRef<'a>, name: &[u8]) -> Option<Child<'a>> {
        if self.is_built() {
            return self.look_up(object, name);
        }
        let found = object.children().find(|member| member.name == name);
        self.record_scan(object, found);
        found
    }

    /// Finds a member by its quoted name. The index must have been built.
    pub(crate) fn look_up<'a>(&self, object: ValueRef<'a>, name: &[u8]) -> Option<Child<'a>> {
        let wanted = hash(name);
        self.entries[self.entries.partition_point(|entry| entry.0 < wanted)..]
            .iter()
            .take_while(|entry| entry.0 == wanted)
            .map(|entry| object.child_at(entry.1 as usize))
            .find(|member| member.name == name)
    }

    fn is_built(&self) -> bool {
        !self.entries.is_empty()
    }

    fn record_scan(&mut self, object: ValueRef<'_>, found: Option<Child<'_>>) {
        self.scanned_bytes += scanned_bytes(object, found);
        if self.scanned_bytes > SCANS_BEFORE_INDEX * object.text.len() {
            let entry = |member: Child<'_>| (hash(member.name), object.offset_of(member) as u32);
            self.entries = object.children().map(entry).collect();
            self.entries.sort_unstable();
        }
    }
}

fn scanned_bytes(object: ValueRef<'_>, found: Option<Child<'_>>) -> usize {
    found.map_or(object.text.len(), |member| object.offset_of(member))
}

fn hash(name: &[u8]) -> u32 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(name) as u32
}
