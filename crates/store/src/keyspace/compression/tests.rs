use pycluster_hashing::Rng;
use pycluster_resp::slot::SlotSet;

use crate::keyspace::{Keyspace, NewExpiry, NewValue, Value};

const HOUR_US: u64 = 3_600_000_000;

/// Returns a record that is mostly its kind's template, which only a dictionary can compress.
fn record(kind: u64, index: usize) -> Vec<u8> {
    [noise(kind, 300), index.to_string().into_bytes(), noise(!(index as u64), 20)].concat()
}

fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut rng = Rng::from_seed(seed);
    (0..length).map(|_| rng.next_below(256) as u8).collect()
}

fn enabled() -> Keyspace {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
    keyspace.set_compression(true);
    keyspace.update_compression(1);
    keyspace
}

fn set(keyspace: &mut Keyspace, db: usize, index: usize, value: &[u8]) {
    let name = format!("key:{index}");
    let key = keyspace.hash_key(name.as_bytes());
    keyspace.database_mut(db).set(&key, NewValue::Bytes(value), NewExpiry::None);
}

fn fill(keyspace: &mut Keyspace, db: usize, kind: u64, indexes: std::ops::Range<usize>) {
    indexes.for_each(|index| set(keyspace, db, index, &record(kind, index)));
}

/// Returns a value if it is stored compressed.
fn compressed(keyspace: &Keyspace, db: usize, index: usize) -> Option<Vec<u8>> {
    let name = format!("key:{index}");
    match keyspace.database(db).find(&keyspace.hash_key(name.as_bytes()))?.value() {
        Value::Compressed(frame) => Some(frame.to_vec()),
        _ => None,
    }
}

fn finish(keyspace: &mut Keyspace) -> i64 {
    let growth_bytes = keyspace.compression_step(|| true);
    assert!(!keyspace.has_compression_work());
    growth_bytes
}

/// Whether a value with the template of `kind` shrinks, which shows that the dictionary contains the template.
fn knows(keyspace: &mut Keyspace, kind: u64) -> bool {
    set(keyspace, 0, usize::MAX, &record(kind, 0));
    let is_known = compressed(keyspace, 0, usize::MAX).is_some();
    set(keyspace, 0, usize::MAX, b"");
    is_known
}

#[test]
fn saved_bytes_are_exactly_the_growth_when_compression_is_switched_off() {
    let mut keyspace = enabled();
    fill(&mut keyspace, 0, 1, 0..1_000);
    set(&mut keyspace, 1, 0, &record(1, 0).repeat(200));
    finish(&mut keyspace);
    let totals = keyspace.compression_status().totals;
    assert_eq!(totals.values, 1_001);
    assert!(totals.raw_bytes > 5 * totals.stored_bytes, "{totals:?}");

    keyspace.set_compression(false);
    assert_eq!(finish(&mut keyspace), totals.saved_bytes as i64);
    assert_eq!(keyspace.compression_status().totals, Default::default());
    assert_eq!(keyspace.compression_status().working_bytes, 0);
    assert!(!keyspace.is_compression_active());
}

#[test]
fn dictionary_follows_a_change_of_the_data() {
    let mut keyspace = enabled();
    fill(&mut keyspace, 0, 1, 0..1_000);
    finish(&mut keyspace);
    fill(&mut keyspace, 1, 2, 0..1_000);
    finish(&mut keyspace);
    for index in 0..1_000 {
        assert_eq!(compressed(&keyspace, 0, index), Some(record(1, index)));
        assert_eq!(compressed(&keyspace, 1, index), Some(record(2, index)));
    }
    assert_eq!(keyspace.compression_status().dictionaries, 1);
}

#[test]
fn random_values_do_not_displace_templates_from_the_dictionary() {
    let mut keyspace = enabled();
    // The sample covers all these values, but the dictionary has room for only a fifth of them.
    for index in 0..960 {
        let value = if index % 4 == 0 {
            record(index as u64 / 4 % 30, index)
        } else {
            noise(1_000 + index as u64, 400)
        };
        set(&mut keyspace, 0, index, &value);
    }
    finish(&mut keyspace);
    assert!((0..30).all(|kind| knows(&mut keyspace, kind)));
}

#[test]
fn values_that_edits_have_built_are_compressed_once_they_take_much_memory() {
    let mut keyspace = enabled();
    let mut edit = |indexes: std::ops::Range<usize>, offset: usize, now_us: u64| {
        for index in indexes {
            let name = format!("key:{index}");
            let key = keyspace.hash_key(name.as_bytes());
            keyspace.database_mut(0).write_at(&key, offset, b"x");
        }
        keyspace.update_compression(now_us);
        finish(&mut keyspace);
        keyspace.compression_status().totals.values
    };
    assert_eq!(edit(0..20, 1_000, HOUR_US), 0);
    assert_eq!(edit(0..20, 100_000, HOUR_US), 20);
    // Values that do not grow cause no pass.
    assert_eq!(edit(0..15, 100_000, HOUR_US + 60_000_000), 5);
}

#[test]
fn hourly_rotation_forgets_deleted_values_and_skips_unchanged_data() {
    let mut keyspace = enabled();
    fill(&mut keyspace, 0, 1, 0..500);
    fill(&mut keyspace, 1, 2, 0..500);
    finish(&mut keyspace);
    keyspace.update_compression(2 * HOUR_US);
    assert!(!keyspace.has_compression_work());

    keyspace.clear(1);
    assert!(knows(&mut keyspace, 2));
    keyspace.update_compression(2 * HOUR_US);
    finish(&mut keyspace);
    assert!(knows(&mut keyspace, 1) && !knows(&mut keyspace, 2));
    assert_eq!(keyspace.compression_status().dictionaries, 1);
}

#[test]
fn flush_drops_the_dictionary_once_the_keys_are_freed() {
    let mut keyspace = enabled();
    fill(&mut keyspace, 0, 1, 0..500);
    finish(&mut keyspace);
    keyspace.clear_lazily(0);
    assert!(!knows(&mut keyspace, 1));
    assert!(!keyspace.has_compression_work());
    while keyspace.free_step(100) {}
    keyspace.update_compression(2);
    assert_eq!(keyspace.compression_status().dictionaries, 0);
}

#[test]
fn hidden_keys_of_an_import_are_sampled_and_compressed() {
    let mut keyspace = enabled();
    let mut slots = SlotSet::default();
    pycluster_resp::slot::SlotIndex::all().for_each(|slot| slots.insert(slot));
    keyspace.hide_slots(Some(&slots));
    fill(&mut keyspace, 0, 1, 0..500);
    finish(&mut keyspace);
    assert_eq!(keyspace.compression_status().totals.values, 500);
}

#[test]
fn pass_is_repeated_for_keys_that_moved_behind_its_cursor() {
    let mut keyspace = enabled();
    fill(&mut keyspace, 1, 1, 0..500);
    finish(&mut keyspace);
    keyspace.set_compression(false);
    while keyspace.compression_status().totals.values > 250 {
        keyspace.compression_step(|| false);
    }
    keyspace.swap(0, 1);
    finish(&mut keyspace);
    assert!(!keyspace.is_compression_active());
}

#[test]
fn random_values_get_no_dictionary_and_are_only_probed() {
    let mut keyspace = enabled();
    (0..1_000).for_each(|index| set(&mut keyspace, 0, index, &noise(index as u64, 300)));
    finish(&mut keyspace);
    assert_eq!(keyspace.compression_status().rotations, 0);

    // Values of this size are tried again after the next successful probe. Other sizes are not affected.
    (0..200).for_each(|index| set(&mut keyspace, 1, index, &[0; 300]));
    assert!(compressed(&keyspace, 1, 0).is_none() && compressed(&keyspace, 1, 199).is_some());
    set(&mut keyspace, 1, 0, &[0; 600]);
    assert!(compressed(&keyspace, 1, 0).is_some());
}

#[test]
fn values_that_are_read_in_place_stay_uncompressed() {
    let mut keyspace = enabled();
    let unwritten_change = [&b"\xfc\x01\x28"[..], &[0; 300]].concat();
    set(&mut keyspace, 0, 0, &unwritten_change);
    set(&mut keyspace, 0, 1, &[&b"HYLL"[..], &[0; 300]].concat());
    keyspace.set_compression(false);
    keyspace.set_compression(true);
    finish(&mut keyspace);
    assert_eq!(keyspace.compression_status().totals.values, 0);
}

#[test]
fn estimate_is_close_to_the_saving_even_if_few_keys_are_eligible() {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
    fill(&mut keyspace, 0, 1, 0..2_000);
    (0..20_000).for_each(|index| set(&mut keyspace, 1, index, b"short"));
    assert_eq!(keyspace.poll_compression_estimate(1), None);
    finish(&mut keyspace);
    let estimate = keyspace.poll_compression_estimate(2).unwrap();
    assert_eq!(keyspace.compression_status().working_bytes, 0);

    keyspace.set_compression(true);
    finish(&mut keyspace);
    let saved_bytes = keyspace.compression_status().totals.saved_bytes;
    assert!(estimate.saved_bytes.abs_diff(saved_bytes) < saved_bytes / 5, "{estimate:?} for {saved_bytes}");
}

#[test]
fn estimate_covers_all_parts_of_long_values() {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
    let value = |index: usize| [noise(1, 4_096), noise(!(index as u64), 4_096)].concat();
    (0..300).for_each(|index| set(&mut keyspace, 0, index, &value(index)));
    keyspace.poll_compression_estimate(1);
    finish(&mut keyspace);
    let saved_share = keyspace.poll_compression_estimate(2).unwrap().saved_bytes as f64 / (300.0 * 8_192.0);
    assert!((0.2..0.75).contains(&saved_share), "{saved_share}");
}
