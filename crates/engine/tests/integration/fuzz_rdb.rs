//! Loads valid and corrupt RDB snapshots in chunks of arbitrary size.

use proptest::prelude::*;
use pycluster_store::rdb::read::RdbErrorKind;

use crate::fuzz::rdb;
use crate::fuzz::rdb_builder::{self, redis_8_12_snapshot, redis_snapshot, valkey_snapshot};
use crate::fuzz::rdb_compressed::{BlockMode, compress};

/// A corruption applied to a snapshot.
#[derive(Clone, Debug)]
enum Mutation {
    Set(u8),
    Flip(u8),
    Remove(usize),
    Insert(Vec<u8>),
    Copy { length: usize, to: prop::sample::Index },
    Truncate,
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let byte =
        prop_oneof![any::<u8>(), prop::sample::select(vec![0, 1, 0x3f, 0x7f, 0x80, 0x81, 0xc3, 0xfe, 0xff])];
    prop_oneof![
        4 => byte.clone().prop_map(Mutation::Set),
        4 => (0..8u8).prop_map(|bit| Mutation::Flip(1 << bit)),
        2 => (1..9usize).prop_map(Mutation::Remove),
        2 => prop::collection::vec(byte, 1..10).prop_map(Mutation::Insert),
        2 => (1..200usize, any::<prop::sample::Index>()).prop_map(|(length, to)| Mutation::Copy { length, to }),
        1 => Just(Mutation::Truncate),
    ]
}

fn mutate(snapshot: &mut Vec<u8>, position: prop::sample::Index, mutation: &Mutation) {
    if snapshot.is_empty() {
        return;
    }
    let at = position.index(snapshot.len());
    match mutation {
        Mutation::Set(byte) => snapshot[at] = *byte,
        Mutation::Flip(bits) => snapshot[at] ^= bits,
        Mutation::Remove(count) => drop(snapshot.drain(at..(at + count).min(snapshot.len()))),
        Mutation::Insert(bytes) => drop(snapshot.splice(at..at, bytes.iter().copied())),
        Mutation::Copy { length, to } => {
            let part = snapshot[at..(at + length).min(snapshot.len())].to_vec();
            let to = to.index(snapshot.len());
            snapshot.splice(to..to, part);
        }
        Mutation::Truncate => snapshot.truncate(at),
    }
}

fn chunk_sizes() -> impl Strategy<Value = Vec<usize>> {
    prop::collection::vec(prop_oneof![3 => 1usize..12, 2 => 1usize..5_000], 1..6)
}

#[test]
fn snapshots_with_all_record_types_load_with_any_chunk_size() {
    let snapshots = [(redis_snapshot(), 31, 1), (redis_8_12_snapshot(), 4, 0), (valkey_snapshot(), 1, 0)];
    for (snapshot, keys, expired) in snapshots {
        let snapshot = snapshot.finish();
        for chunk_sizes in [&[1][..], &[2, 3], &[100], &[4_096]] {
            let outcome = rdb::check_chunked_load(&snapshot, chunk_sizes);
            assert_eq!((outcome.error, outcome.keys, outcome.counts.expired), (None, keys, expired));
        }
    }
}

#[test]
fn truncated_snapshot_is_detected() {
    let snapshot = redis_snapshot().finish();
    for length in (0..snapshot.len()).step_by(61) {
        let outcome = rdb::check_chunked_load(&snapshot[..length], &[usize::MAX]);
        let error = outcome.error.expect("a truncated snapshot should fail to load");
        assert_eq!((error.reason, error.offset), (RdbErrorKind::Truncated, length as u64));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 10_000, ..ProptestConfig::default() })]
    #[test]
    fn corrupt_snapshot_is_rejected_or_loads_safely(
        snapshot in prop::sample::select(vec![redis_snapshot, redis_snapshot, redis_snapshot, redis_8_12_snapshot, valkey_snapshot]),
        is_compressed in prop::bool::weighted(0.1),
        changes in prop::collection::vec((any::<prop::sample::Index>(), mutation()), 1..4),
        chunk_sizes in chunk_sizes(),
    ) {
        let mut snapshot = snapshot().finish();
        if is_compressed {
            snapshot = compress(&snapshot, BlockMode::Linked);
        }
        changes.iter().for_each(|(position, change)| mutate(&mut snapshot, *position, change));
        rdb::check_chunked_load(&snapshot, &chunk_sizes);
    }

    #[test]
    fn arbitrary_bytes_after_a_header_are_handled_safely(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
        number in 0..37u8,
        chunk_sizes in chunk_sizes(),
    ) {
        let snapshot = rdb_builder::RdbBuilder::new(if number % 2 == 0 { "REDIS0017" } else { "VALKEY081" });
        rdb::check_chunked_load(&snapshot.opcode(number).string("key").raw(&bytes).0, &chunk_sizes);
    }
}
