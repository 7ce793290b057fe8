//! Builds sorted sets from RDB data.

use pycluster_memory::SlabAllocator;
use pycluster_resp::parse_double;

use super::context::{BuildContext, BuiltValue};
use super::duplicates::DuplicateDetector;
use super::error::RdbErrorKind;
use super::string::RdbString;
use crate::collections::sorted_set::{ScoredMember, SortedSet, packed};
use crate::collections::{Object, PACKED_BYTES_MAX};
use crate::keyspace::{NewValue, ValueType};

const DUPLICATE_MEMBER_ERROR: RdbErrorKind = RdbErrorKind::Malformed("duplicate member in sorted set");

/// A buffered member: its score and its range in the `members` buffer.
#[derive(Clone, Copy, Debug)]
struct BufferedMember {
    score: f64,
    start: u32,
    bytes: u32,
}

impl BufferedMember {
    fn resolve<'m>(self, members: &'m [u8]) -> ScoredMember<'m> {
        let (start, bytes) = (self.start as usize, self.bytes as usize);
        ScoredMember { score: self.score, member: &members[start..start + bytes] }
    }
}

/// A sorted set that is being built.
#[derive(Debug, Default)]
pub(super) struct SortedSetLoader {
    /// The buffered members, until the set is converted to an object.
    buffered: Vec<BufferedMember>,
    members: Vec<u8>,
    duplicates: DuplicateDetector,
    /// The output buffer for the packed form.
    packed: Vec<u8>,
    set: Option<SortedSet>,
}

impl SortedSetLoader {
    /// Starts a new, empty sorted set.
    pub(super) fn start(&mut self) {
        self.buffered.clear();
        self.members.clear();
        self.duplicates.clear();
        self.set = None;
    }

    /// Starts a new sorted set that will have `count` members.
    pub(crate) fn start_with_count(&mut self, count: u64, context: &mut BuildContext<'_>) {
        self.start();
        if count > context.limits.zset_entries as u64 {
            self.set = Some(SortedSet::new(context.hasher, true));
        }
    }

    /// Adds a member. With `check_length`, a long member switches the encoding to `skiplist`.
    ///
    /// # Errors
    /// Fails on a duplicate member or a NaN score.
    pub(super) fn add(
        &mut self,
        context: &mut BuildContext<'_>,
        member: RdbString<'_>,
        score: f64,
        check_length: bool,
    ) -> Result<(), RdbErrorKind> {
        if score.is_nan() {
            return Err(RdbErrorKind::Malformed("sorted set score is not a number"));
        }
        let mut digits = itoa::Buffer::new();
        let member = member.bytes(&mut digits);
        let is_long = check_length && member.len() > context.limits.zset_value_bytes;
        if self.set.is_none() && (is_long || self.buffered.len() >= context.limits.zset_entries) {
            self.convert_to_object(context, true);
        } else if self.members.len() + member.len() > PACKED_BYTES_MAX {
            self.convert_to_object(context, false);
        }
        let Some(set) = &mut self.set else { return self.buffer_member(context, member, score) };
        set.skiplist |= is_long || set.len() >= context.limits.zset_entries;
        let mut is_new = false;
        set.update(context.slabs, member, |old| {
            is_new = old.is_none();
            is_new.then_some(score)
        });
        if is_new { Ok(()) } else { Err(DUPLICATE_MEMBER_ERROR) }
    }

    fn buffer_member(
        &mut self,
        context: &BuildContext<'_>,
        member: &[u8],
        score: f64,
    ) -> Result<(), RdbErrorKind> {
        let (buffered, members) = (&self.buffered, &self.members);
        let element_at = |index: usize| buffered[index].resolve(members).member;
        if !self.duplicates.add(context.hasher, member, buffered.len(), element_at) {
            return Err(DUPLICATE_MEMBER_ERROR);
        }
        let start = self.members.len() as u32;
        self.members.extend_from_slice(member);
        self.buffered.push(BufferedMember { score, start, bytes: member.len() as u32 });
        Ok(())
    }

    fn convert_to_object(&mut self, context: &mut BuildContext<'_>, skiplist: bool) {
        if self.set.is_some() {
            return;
        }
        let mut set = SortedSet::new(context.hasher, skiplist);
        for buffered in &self.buffered {
            set.insert(context.slabs, buffered.resolve(&self.members));
        }
        self.set = Some(set);
    }

    /// Adds members from alternating members and scores.
    ///
    /// # Errors
    /// Fails on an error from `elements`, a member without a score, a duplicate member or an invalid score.
    pub(super) fn add_all<'t>(
        &mut self,
        context: &mut BuildContext<'_>,
        mut elements: impl Iterator<Item = Result<RdbString<'t>, RdbErrorKind>>,
    ) -> Result<(), RdbErrorKind> {
        while let Some(member) = elements.next() {
            let member = member?;
            let score =
                elements.next().ok_or(RdbErrorKind::Malformed("sorted set member without a score"))??;
            self.add(context, member, parse_score(score)?, false)?;
        }
        Ok(())
    }

    /// Returns the finished sorted set.
    pub(super) fn finish(&mut self, context: &mut BuildContext<'_>) -> BuiltValue<'_> {
        if self.set.is_none() {
            if self.buffered.is_empty() {
                return BuiltValue::Empty;
            }
            let members = &self.members;
            self.buffered.sort_unstable_by(|one, other| one.resolve(members).compare(other.resolve(members)));
            self.packed.clear();
            for buffered in &self.buffered {
                let ScoredMember { score, member } = buffered.resolve(members);
                // Normalize negative zero, which a Redis listpack cannot hold.
                packed::push(&mut self.packed, ScoredMember { score: score + 0.0, member });
            }
            if self.packed.len() <= PACKED_BYTES_MAX {
                let (value_type, bytes) = (ValueType::SortedSet, self.packed.as_slice());
                return BuiltValue::Value(NewValue::Packed { value_type, bytes, flag: false });
            }
            self.convert_to_object(context, false);
        }
        match self.set.take() {
            Some(set) => BuiltValue::Value(NewValue::Object(Box::new(Object::SortedSet(set)))),
            None => BuiltValue::Empty,
        }
    }

    /// Frees the partially built sorted set.
    pub(super) fn abandon(&mut self, slabs: &mut SlabAllocator) {
        if let Some(mut set) = self.set.take() {
            set.free_step(slabs, usize::MAX);
        }
    }
}

/// Parses a score that is stored as a string.
///
/// # Errors
/// Fails if the string is not a number.
pub(super) fn parse_score(text: RdbString<'_>) -> Result<f64, RdbErrorKind> {
    match text {
        RdbString::Int(value) => Ok(value as f64),
        RdbString::Bytes(bytes) => {
            parse_double(bytes).ok_or(RdbErrorKind::Malformed("sorted set score is not a number"))
        }
    }
}
