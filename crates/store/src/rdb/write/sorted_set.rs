//! Writes sorted sets, as a listpack or member by member.

use pycluster_resp::{as_integer, push_double};

use super::PACKED_MEMORY_BYTES_MAX;
use crate::collections::Object;
use crate::collections::listpack::Appender;
use crate::collections::sorted_set::{Direction, ScoredMember, SortedSet, packed};
use crate::keyspace::Collection;
use crate::rdb::Encoder;
use crate::rdb::opcode::{TYPE_SORTED_SET, TYPE_SORTED_SET_LISTPACK};

/// An incremental writer for a sorted set.
#[derive(Debug)]
pub(super) enum SortedSetWriter {
    Listpack,
    /// `remaining` is the number of lowest-ranked members still to write, or `None` before the first step.
    Members {
        remaining: Option<usize>,
    },
}

impl SortedSetWriter {
    /// Creates a writer for the encoding that `OBJECT ENCODING` reports.
    pub(super) fn new(set: Collection<'_>) -> Self {
        match set {
            Collection::Object(Object::SortedSet(set))
                if set.skiplist || set.memory_bytes() > PACKED_MEMORY_BYTES_MAX =>
            {
                Self::Members { remaining: None }
            }
            _ => Self::Listpack,
        }
    }

    pub(super) fn type_code(&self) -> u8 {
        match self {
            Self::Listpack => TYPE_SORTED_SET_LISTPACK,
            Self::Members { .. } => TYPE_SORTED_SET,
        }
    }

    /// Writes until `out` holds `until` bytes. Returns true when the sorted set is complete.
    pub(super) fn step(&mut self, set: Collection<'_>, out: &mut Encoder, until: usize) -> bool {
        match (self, set) {
            (Self::Members { remaining }, Collection::Object(Object::SortedSet(set))) => {
                let remaining = remaining.get_or_insert_with(|| {
                    out.write_length(set.len() as u64);
                    set.len()
                });
                return write_members(set, remaining, out, until);
            }
            (_, Collection::Object(Object::SortedSet(set))) => out.write_listpack(|pack| {
                set.iter(0, Direction::Ascending).for_each(|member| append_scored_member(pack, member));
            }),
            (_, Collection::Packed { bytes, .. }) => out.write_listpack(|pack| {
                packed::members(bytes).for_each(|member| append_scored_member(pack, member.scored));
            }),
            (_, Collection::Object(_)) => {
                panic!("SortedSetWriter was given a value that is not a sorted set")
            }
        }
        true
    }
}

/// Writes members in descending rank order, as Redis does, so that a reader can insert each at the head of
/// its skiplist.
fn write_members(set: &SortedSet, remaining: &mut usize, out: &mut Encoder, until: usize) -> bool {
    let Some(rank) = remaining.checked_sub(1) else { return true };
    for ScoredMember { score, member } in set.iter(rank, Direction::Descending) {
        out.write_string(member);
        out.write_raw(&score.to_le_bytes());
        *remaining -= 1;
        if out.bytes_pending() >= until {
            break;
        }
    }
    *remaining == 0
}

fn append_scored_member(pack: &mut Appender<'_>, ScoredMember { score, member }: ScoredMember<'_>) {
    pack.push_string(member);
    match as_integer(score) {
        Some(integer) => pack.push_int(integer),
        None => {
            let mut text = Vec::new();
            push_double(&mut text, score);
            pack.push_string(&text);
        }
    }
}
