//! The algorithms for set intersection, union and difference.

use pycluster_memory::SlabAllocator;
use pycluster_protocol::CommandError;
use pycluster_store::collections::{BuiltSet, Member, SetBuilder, SetEncoding, SetView};
use pycluster_store::keyspace::{Database, HashedKey, ValueType};

use super::edit::limits;
use crate::call::Call;

/// An input of a set operation: the set's key, or `None` if the key does not exist.
pub(super) type Source<'k> = Option<HashedKey<'k>>;

/// Looks up the `count` keys starting at argument `first`. Missing keys become `None`.
///
/// # Errors
/// WRONGTYPE if a key holds another type.
pub(super) fn lookup_sources<'a>(
    call: &mut Call<'a>,
    first: usize,
    count: usize,
) -> Result<Vec<Source<'a>>, CommandError> {
    let mut lookup_sources = Vec::with_capacity(count);
    for index in first..first + count {
        let key = call.key(index);
        let found = call.keys.collection(&key, ValueType::Set)?.is_some();
        lookup_sources.push(found.then_some(key));
    }
    Ok(lookup_sources)
}

/// Returns the set at a key that is known to exist.
fn view_of<'d>(database: &'d Database, key: &HashedKey<'_>) -> SetView<'d> {
    let entry = database.find(key).expect("the key was just looked up and nothing has been removed since");
    SetView::new(entry.collection())
}

/// Calls `visit` for each member of the intersection, until it returns false.
pub(super) fn intersect<'d>(sets: &[SetView<'d>], mut visit: impl FnMut(Member<'d>) -> bool) {
    let Some((smallest, others)) = sets.split_first() else { return };
    for member in smallest.members() {
        if others.iter().all(|set| set.contains_member(member)) && !visit(member) {
            break;
        }
    }
}

/// Returns the source sets sorted by ascending size, or `None` if any of them is missing.
pub(super) fn sets_by_size<'d>(
    database: &'d Database,
    lookup_sources: &[Source<'_>],
) -> Option<Vec<SetView<'d>>> {
    let mut sets: Vec<SetView<'d>> = lookup_sources
        .iter()
        .map(|source| source.map(|key| view_of(database, &key)))
        .collect::<Option<_>>()?;
    sets.sort_by_key(SetView::len);
    Some(sets)
}

pub(super) fn union<'h>(
    database: &Database,
    lookup_sources: &[Source<'_>],
    slabs: &mut SlabAllocator,
    mut builder: SetBuilder<'h>,
) -> SetBuilder<'h> {
    for key in lookup_sources.iter().flatten() {
        view_of(database, key).members().for_each(|member| {
            builder.add(slabs, member);
        });
    }
    builder
}

/// Returns the members of the first source that are in no other source, or `None` if the result is trivially
/// empty.
///
/// Either looks up each member of the first set in the other sets, or removes the other sets' members from a
/// copy of the first set, whichever is estimated to be cheaper. The choice matches Valkey's, because it
/// affects the encoding of the result.
pub(super) fn difference<'h>(
    database: &Database,
    lookup_sources: &[Source<'_>],
    slabs: &mut SlabAllocator,
    mut builder: SetBuilder<'h>,
) -> Option<SetBuilder<'h>> {
    let (first, others) = lookup_sources.split_first()?;
    let first_key = (*first)?;
    let others: Vec<HashedKey<'_>> = others.iter().flatten().copied().collect();
    if others.iter().any(|key| key.bytes == first_key.bytes) {
        return None;
    }
    let first = view_of(database, &first_key);
    let mut others: Vec<SetView<'_>> = others.iter().map(|key| view_of(database, key)).collect();
    let lookup_cost = first.len() * (others.len() + 1) / 2;
    let removal_cost = first.len() + others.iter().map(SetView::len).sum::<usize>();
    if lookup_cost <= removal_cost {
        others.sort_by_key(|set| std::cmp::Reverse(set.len()));
        for member in first.members() {
            if !others.iter().any(|set| set.contains_member(member)) {
                builder.add(slabs, member);
            }
        }
    } else {
        first.members().for_each(|member| {
            builder.add(slabs, member);
        });
        for set in others {
            set.members().for_each(|member| {
                builder.remove(slabs, member);
            });
            if builder.is_empty() {
                break;
            }
        }
    }
    Some(builder)
}

/// Runs `build` with the database and an empty `SetBuilder`, and returns the resulting set.
pub(super) fn build_set(
    call: &mut Call<'_>,
    build: impl for<'h> FnOnce(&Database, &mut SlabAllocator, SetBuilder<'h>) -> Option<SetBuilder<'h>>,
) -> Option<BuiltSet> {
    let limits = limits(&call.server.config);
    let mut database = call.keys.database_mut();
    let (database, slabs, hasher) = database.read_with_allocator();
    let empty = SetBuilder::new(SetEncoding::IntSet, hasher, limits);
    build(database, slabs, empty).map(SetBuilder::build)
}
