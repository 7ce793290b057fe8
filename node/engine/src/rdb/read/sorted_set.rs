//! Builds sorted sets from RDB data.

use super::distinct::Distinct;
use super::error::Reason;
use super::room::{Built, Room};
use super::text::Text;
use crate::collections::sorted_set::{ScoredMember, SortedSet, packed};
use crate::collections::{Object, PACKED_BYTES_MAX};
use crate::keyspace::{NewValue, ValueType};
use crate::memory::SlabAllocator;
use crate::resp::parse_double;

const DUPLICATE: Reason = Reason::Malformed("duplicate member in sorted set");

/// A buffered member: its score and its range in the `members` buffer.
#[derive(Clone, Copy, Debug)]
struct Gathered {
    score: f64,
    start: u32,
    bytes: u32,
}

impl Gathered {
    fn of<'m>(self, members: &'m [u8]) -> ScoredMember<'m> {
        let (start, bytes) = (self.start as usize, self.bytes as usize);
        ScoredMember { score: self.score, member: &members[start..start + bytes] }
    }
}

/// A sorted set that is being built.
#[derive(Debug, Default)]
pub struct SortedSetLoader {
    /// The buffered members, until the set is converted to an object.
    gathered: Vec<Gathered>,
    members: Vec<u8>,
    distinct: Distinct,
    /// The output buffer for the packed form.
    packed: Vec<u8>,
    set: Option<SortedSet>,
}

impl SortedSetLoader {
    /// Starts a new, empty sorted set.
    pub fn start(&mut self) {
        self.gathered.clear();
        self.members.clear();
        self.distinct.clear();
        self.set = None;
    }

    /// Starts a new sorted set that will have `count` members.
    pub fn start_for(&mut self, count: u64, room: &mut Room<'_>) {
        self.start();
        if count > room.limits.zset_entries as u64 {
            self.set = Some(SortedSet::new(room.hasher, true));
        }
    }

    /// Adds a member. With `check_length`, a long member switches the encoding to `skiplist`.
    ///
    /// # Errors
    /// Fails on a duplicate member or a NaN score.
    pub fn add(
        &mut self,
        room: &mut Room<'_>,
        member: Text<'_>,
        score: f64,
        check_length: bool,
    ) -> Result<(), Reason> {
        if score.is_nan() {
            return Err(Reason::Malformed("sorted set score is not a number"));
        }
        let mut digits = itoa::Buffer::new();
        let member = member.bytes(&mut digits);
        let is_long = check_length && member.len() > room.limits.zset_value_bytes;
        if self.set.is_none() && (is_long || self.gathered.len() >= room.limits.zset_entries) {
            self.become_object(room, true);
        } else if self.members.len() + member.len() > PACKED_BYTES_MAX {
            self.become_object(room, false);
        }
        let Some(set) = &mut self.set else { return self.gather(room, member, score) };
        set.skiplist |= is_long || set.len() >= room.limits.zset_entries;
        let mut is_new = false;
        set.update(room.slabs, member, |old| {
            is_new = old.is_none();
            is_new.then_some(score)
        });
        if is_new { Ok(()) } else { Err(DUPLICATE) }
    }

    fn gather(&mut self, room: &Room<'_>, member: &[u8], score: f64) -> Result<(), Reason> {
        let (gathered, members) = (&self.gathered, &self.members);
        let word_at = |index: usize| gathered[index].of(members).member;
        if !self.distinct.add(room.hasher, member, gathered.len(), word_at) {
            return Err(DUPLICATE);
        }
        let start = self.members.len() as u32;
        self.members.extend_from_slice(member);
        self.gathered.push(Gathered { score, start, bytes: member.len() as u32 });
        Ok(())
    }

    fn become_object(&mut self, room: &mut Room<'_>, skiplist: bool) {
        if self.set.is_some() {
            return;
        }
        let mut set = SortedSet::new(room.hasher, skiplist);
        for gathered in &self.gathered {
            set.insert(room.slabs, gathered.of(&self.members));
        }
        self.set = Some(set);
    }

    /// Adds members from alternating members and scores.
    ///
    /// # Errors
    /// Fails on an error from `words`, a member without a score, a duplicate member or an invalid score.
    pub fn add_all<'t>(
        &mut self,
        room: &mut Room<'_>,
        mut words: impl Iterator<Item = Result<Text<'t>, Reason>>,
    ) -> Result<(), Reason> {
        while let Some(member) = words.next() {
            let member = member?;
            let score = words.next().ok_or(Reason::Malformed("sorted set member without a score"))??;
            self.add(room, member, score_of(score)?, false)?;
        }
        Ok(())
    }

    /// Returns the finished sorted set.
    pub fn finish(&mut self, room: &mut Room<'_>) -> Built<'_> {
        if self.set.is_none() {
            if self.gathered.is_empty() {
                return Built::Empty;
            }
            let members = &self.members;
            self.gathered.sort_unstable_by(|one, other| one.of(members).order(other.of(members)));
            self.packed.clear();
            for gathered in &self.gathered {
                let ScoredMember { score, member } = gathered.of(members);
                // Normalize negative zero, which a Redis listpack cannot hold.
                packed::push(&mut self.packed, ScoredMember { score: score + 0.0, member });
            }
            if self.packed.len() <= PACKED_BYTES_MAX {
                let (value_type, bytes) = (ValueType::SortedSet, self.packed.as_slice());
                return Built::Value(NewValue::Packed { value_type, bytes, flag: false });
            }
            self.become_object(room, false);
        }
        match self.set.take() {
            Some(set) => Built::Value(NewValue::Object(Box::new(Object::SortedSet(set)))),
            None => Built::Empty,
        }
    }

    /// Frees the partially built sorted set.
    pub fn abandon(&mut self, slabs: &mut SlabAllocator) {
        if let Some(mut set) = self.set.take() {
            set.free_step(slabs, usize::MAX);
        }
    }
}

/// Parses a score that is stored as a string.
///
/// # Errors
/// Fails if the string is not a number.
pub fn score_of(text: Text<'_>) -> Result<f64, Reason> {
    match text {
        Text::Int(value) => Ok(value as f64),
        Text::Bytes(bytes) => {
            parse_double(bytes).ok_or(Reason::Malformed("sorted set score is not a number"))
        }
    }
}
