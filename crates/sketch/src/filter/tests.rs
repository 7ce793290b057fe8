//! Tests of the error bounds, of the filters against exact models, and of damaged input.

use pycluster_hashing::murmur64a;

use super::{BloomLayout, CuckooLayout, Filter, FilterLoader, Insertion, Layout, Number};

type Bloom = Filter<BloomLayout, Vec<u8>>;
type Cuckoo = Filter<CuckooLayout, Vec<u8>>;
type Add<L> = fn(&mut Filter<L, Vec<u8>>, &[u8]) -> Insertion;

fn random(seed: u64, index: u64) -> u64 {
    murmur64a(&index.to_le_bytes(), seed)
}

fn item(seed: u64, index: u64) -> Vec<u8> {
    format!("item:{seed}:{index}").into_bytes()
}

fn add_expanding<L: Layout>(filter: &mut Filter<L, Vec<u8>>, add: Add<L>, item: &[u8]) -> Insertion {
    match add(filter, item) {
        Insertion::NeedsExpansion => {
            filter.expand(filter.layout().expanded().unwrap());
            add(filter, item)
        }
        result => result,
    }
}

fn filled<L: Layout>(layout: Option<L>, add: Add<L>, seed: u64, items: u64) -> Filter<L, Vec<u8>> {
    let mut filter = Filter::new(layout.unwrap());
    for index in 0..items {
        let result = add_expanding(&mut filter, add, &item(seed, index));
        assert!(matches!(result, Insertion::Added | Insertion::Present));
    }
    filter
}

fn false_positive_rate(contains: impl Fn(&[u8]) -> bool) -> f64 {
    const TRIALS: u64 = 200_000;
    (0..TRIALS).filter(|index| contains(&item(u64::MAX, *index))).count() as f64 / TRIALS as f64
}

#[test]
fn million_items_at_one_percent_fit_in_1_4_megabytes() {
    let filter = filled(BloomLayout::new(1_000_000, 0.01, 2, true), Bloom::add, 1, 1_000_000);
    assert!(filter.memory_bytes() < 1_400_000);
    assert!(false_positive_rate(|item| filter.contains(item)) <= 0.01);
}

#[test]
fn bloom_filter_meets_its_error_rate_and_has_no_false_negatives() {
    // The last two filters expand to 5 and 4 sub-filters.
    for (seed, capacity, error_rate, expansion, is_scaling) in [
        (1, 20_000, 0.01, 2, false),
        (2, 20_000, 0.001, 2, false),
        (3, 1_000, 0.01, 2, true),
        (4, 5_000, 0.05, 1, true),
    ] {
        let layout = BloomLayout::new(capacity, error_rate, expansion, is_scaling);
        let filter = filled(layout, Bloom::add, seed, 20_000);
        assert!((0..20_000).all(|index| filter.contains(&item(seed, index))));
        // A full non-scaling filter has the requested rate on average, so allow four standard deviations.
        let bound = error_rate + 4.0 * (error_rate / 200_000.0).sqrt();
        let rate = false_positive_rate(|item| filter.contains(item));
        assert!(rate < bound && rate > error_rate / 2.0, "{rate} for {error_rate}");
    }
}

#[test]
fn cuckoo_error_rate_is_proportional_to_the_compared_fingerprints() {
    for (seed, bucket_size, items) in [(1, 1, 3_000), (2, 2, 12_000), (3, 4, 40_000)] {
        let filter = filled(CuckooLayout::new(1 << 14, bucket_size, 20, 1), Cuckoo::add, seed, items);
        // A lookup compares two buckets of each sub-filter, and each fingerprint matches once in 255.
        let expected = 2.0 * items as f64 / filter.layout().buckets() as f64 / 255.0;
        let rate = false_positive_rate(|item| filter.contains(item));
        assert!((0.85..1.15).contains(&(rate / expected)), "{rate} instead of {expected}");
    }
}

#[test]
fn cuckoo_filter_contains_a_multiset_through_expansion_and_compaction() {
    for seed in 0..12 {
        let layout = CuckooLayout::new(64, 1 + seed as u8 % 4, 20, 1 + seed as u16 % 3);
        let (mut filter, mut model) = (Cuckoo::new(layout.unwrap()), Vec::new());
        for step in 0..3_000 {
            let choice = random(seed, step);
            if model.is_empty() || choice % 10 < if step < 1_500 { 7 } else { 2 } {
                model.push(item(seed, choice % 5_000));
                assert_eq!(
                    add_expanding(&mut filter, Cuckoo::add, &model[model.len() - 1]),
                    Insertion::Added
                );
            } else {
                let removed = model.swap_remove((choice / 10) as usize % model.len());
                assert!(filter.remove(&removed), "seed {seed}, step {step}");
            }
            assert_eq!(filter.layout().items(), model.len() as u64);
            if step % 100 == 0 {
                let occurrences = |item| model.iter().filter(|other| *other == item).count();
                assert!(model.iter().all(|item| filter.count(item) >= occurrences(item)));
            }
        }
        assert_eq!(filter.arrays().len(), 1);
    }
}

#[test]
fn rejected_item_leaves_a_full_cuckoo_filter_unchanged() {
    let mut filter = Cuckoo::new(CuckooLayout::new(64, 4, u16::MAX, 0).unwrap());
    for index in 0..200 {
        let before = filter.clone();
        assert_eq!(filter.add(&item(1, index)) == Insertion::Full, filter == before);
    }
    assert_eq!(filter.layout().items(), 64);
}

#[test]
fn impossible_dimensions_are_rejected() {
    for (capacity, error_rate) in [(0, 0.1), (1, 0.0), (1, -1.0), (1, f64::NAN), (1, 2.0), (u64::MAX, 0.1)] {
        assert_eq!(BloomLayout::new(capacity, error_rate, 2, true), None);
    }
    for (capacity, bucket_size, iterations, expansion) in [(8, 0, 1, 1), (8, 1, 0, 1), (u64::MAX, 1, 1, 1)] {
        assert_eq!(CuckooLayout::new(capacity, bucket_size, iterations, expansion), None);
    }
    let expansions = std::iter::successors(BloomLayout::new(1, 0.1, 1 << 15, true), BloomLayout::expanded);
    assert_eq!(expansions.count(), 3);
}

/// Saves and loads a filter. `change` may replace each number.
fn reloaded<L: Layout>(
    filter: &Filter<L, Vec<u8>>,
    mut change: impl FnMut(Number) -> Number,
) -> Result<Filter<L, Vec<u8>>, &'static str> {
    let mut loader = FilterLoader::default();
    for index in 0..=filter.arrays().len() {
        for number in filter.layout().numbers_before(index) {
            loader.push_number(change(number))?;
        }
        if let Some(array) = filter.arrays().get(index) {
            loader.begin_array(array.len() as u64)?;
            array.chunks(7).for_each(|part| loader.push_bytes(part));
        }
    }
    loader.finish()
}

fn check_round_trips<L: Layout + PartialEq>(filter: &Filter<L, Vec<u8>>) {
    assert!(filter.arrays().len() > 1);
    assert_eq!(reloaded(filter, |number| number).as_ref(), Ok(filter));
    let (mut copy, mut position) = (Filter::new(L::from_header(&filter.layout().to_header()).unwrap()), 0);
    while let Some(chunk) = filter.read_chunk(position, 50) {
        assert!(copy.write_chunk(position, &chunk));
        position += chunk.len() as u64;
    }
    assert!(!copy.write_chunk(position, b"x") && !copy.write_chunk(position - 1, b"xx"));
    assert_eq!(&copy, filter);
}

/// Damages both serialized forms, and passes each filter that is accepted to `exercise`.
fn fuzz<L: Layout>(filter: &Filter<L, Vec<u8>>, exercise: impl Fn(Filter<L, Vec<u8>>)) {
    let (mut accepted, mut rejected) = (0, 0);
    for seed in 0..10_000 {
        let mut values = (0..).map(|index| random(seed, index));
        let mut next = || values.next().unwrap();
        let loaded = reloaded(filter, |number| match next() % 40 {
            0 => Number::Integer(next() >> (next() % 64)),
            1 => Number::Integer([0, 1, 63, 64, u64::MAX][next() as usize % 5]),
            2 => Number::Double(f64::from_bits(next())),
            _ => number,
        });
        let mut header = filter.layout().to_header();
        let position = next() as usize % header.len();
        match next() % 8 {
            0 => header.truncate(position),
            1 => header.push(0),
            _ => header[position] = next() as u8 >> (next() % 8),
        }
        let layout = L::from_header(&header).filter(|layout| layout.array_lengths().sum::<usize>() < 1 << 16);
        for damaged in [loaded.ok(), layout.map(Filter::new)] {
            *if damaged.is_some() { &mut accepted } else { &mut rejected } += 1;
            damaged.into_iter().for_each(&exercise);
        }
    }
    assert!(accepted > 1_000 && rejected > 1_000, "{accepted}, {rejected}");
}

#[test]
fn serialized_bloom_filter_round_trips_or_is_rejected_or_usable() {
    let filter = filled(BloomLayout::new(20, 0.01, 2, true), Bloom::add, 1, 50);
    check_round_trips(&filter);
    fuzz(&filter, |mut damaged| {
        let is_stored = matches!(damaged.add(b"new"), Insertion::Added | Insertion::Present);
        assert_eq!(damaged.contains(b"new"), is_stored);
        assert!(
            damaged.layout().expanded().is_none_or(|next| next.capacity() >= damaged.layout().capacity())
        );
    });
}

#[test]
fn serialized_cuckoo_filter_round_trips_or_is_rejected_or_usable() {
    let filter = filled(CuckooLayout::new(16, 2, 20, 2), Cuckoo::add, 1, 40);
    check_round_trips(&filter);
    fuzz(&filter, |mut damaged| {
        if damaged.add(b"new") == Insertion::Added {
            assert!(damaged.count(b"new") > 0 && damaged.remove(b"new"));
        }
    });
}
