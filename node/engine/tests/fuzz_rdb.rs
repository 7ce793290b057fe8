//! Loads valid and corrupt RDB snapshots in chunks of arbitrary size.

use proptest::prelude::*;

#[path = "fuzz/rdb.rs"]
mod rdb;
#[path = "fuzz/rdb_image.rs"]
mod rdb_image;
#[path = "fuzz/rdb_packed.rs"]
mod rdb_packed;

use pycluster_engine::rdb::read::Reason;
use rdb_image::{later_redis, redis, valkey};
use rdb_packed::{Blocks, packed};

/// A corruption applied to a snapshot.
#[derive(Clone, Debug)]
enum Mutation {
    Set(u8),
    Flip(u8),
    Remove(usize),
    Insert(Vec<u8>),
    Copy { length: usize, to: prop::sample::Index },
    Cut,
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
        1 => Just(Mutation::Cut),
    ]
}

fn mutate(image: &mut Vec<u8>, place: prop::sample::Index, mutation: &Mutation) {
    if image.is_empty() {
        return;
    }
    let at = place.index(image.len());
    match mutation {
        Mutation::Set(byte) => image[at] = *byte,
        Mutation::Flip(bits) => image[at] ^= bits,
        Mutation::Remove(count) => drop(image.drain(at..(at + count).min(image.len()))),
        Mutation::Insert(bytes) => drop(image.splice(at..at, bytes.iter().copied())),
        Mutation::Copy { length, to } => {
            let part = image[at..(at + length).min(image.len())].to_vec();
            let to = to.index(image.len());
            image.splice(to..to, part);
        }
        Mutation::Cut => image.truncate(at),
    }
}

fn pieces() -> impl Strategy<Value = Vec<usize>> {
    prop::collection::vec(prop_oneof![3 => 1usize..12, 2 => 1usize..5_000], 1..6)
}

#[test]
fn snapshots_with_all_record_types_load_with_any_chunk_size() {
    let images = [(redis(), 31, 1), (later_redis(), 4, 0), (valkey(), 1, 0)];
    for (image, keys, expired) in images {
        let image = image.end();
        for pieces in [&[1][..], &[2, 3], &[100], &[4_096]] {
            let outcome = rdb::check(&image, pieces);
            assert_eq!((outcome.error, outcome.keys, outcome.counts.expired), (None, keys, expired));
        }
    }
}

#[test]
fn truncated_snapshot_is_detected() {
    let image = redis().end();
    for length in (0..image.len()).step_by(61) {
        let outcome = rdb::check(&image[..length], &[usize::MAX]);
        let error = outcome.error.expect("a truncated snapshot should fail to load");
        assert_eq!((error.reason, error.offset), (Reason::Truncated, length as u64));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 10_000, ..ProptestConfig::default() })]
    #[test]
    fn corrupt_snapshot_is_rejected_or_loads_safely(
        image in prop::sample::select(vec![redis, redis, redis, later_redis, valkey]),
        is_packed in prop::bool::weighted(0.1),
        changes in prop::collection::vec((any::<prop::sample::Index>(), mutation()), 1..4),
        pieces in pieces(),
    ) {
        let mut image = image().end();
        if is_packed {
            image = packed(&image, Blocks::Linked);
        }
        changes.iter().for_each(|(place, change)| mutate(&mut image, *place, change));
        rdb::check(&image, &pieces);
    }

    #[test]
    fn arbitrary_bytes_after_a_header_are_handled_safely(
        bytes in prop::collection::vec(any::<u8>(), 0..300),
        number in 0..37u8,
        pieces in pieces(),
    ) {
        let image = rdb_image::Image::new(if number % 2 == 0 { "REDIS0017" } else { "VALKEY081" });
        rdb::check(&image.op(number).text("key").raw(&bytes).0, &pieces);
    }
}
