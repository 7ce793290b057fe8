use pycluster_hashing::Rng;

use super::*;
use crate::testing::next_skewed;

fn sketch(width: u64, depth: u64, counts: &[(&str, u64)]) -> CountMinSketch {
    let mut sketch = CountMinSketch::new(Grid::new(width, depth).unwrap());
    for (item, count) in counts {
        sketch.increment(item.as_bytes(), *count);
    }
    sketch
}

#[test]
fn estimates_are_never_too_low_and_rarely_exceed_the_error_bound() {
    const ITEMS: usize = 4_000;
    const DRAWS: u32 = 20_000;
    for (seed, error, probability) in [(1, 0.01, 0.25), (2, 0.002, 0.05), (3, 0.001, 0.01)] {
        let mut sketch = CountMinSketch::new(grid_for_error(error, probability).unwrap());
        let (mut rng, mut exact) = (Rng::from_seed(seed), [0; ITEMS]);
        for _ in 0..DRAWS {
            let item = next_skewed(&mut rng, ITEMS);
            exact[item] += 1;
            assert!(sketch.increment(item.to_string().as_bytes(), 1) >= exact[item]);
        }
        let excess = |item: &usize| sketch.estimate(item.to_string().as_bytes()) - exact[*item];
        let outliers = (0..ITEMS).filter(|item| f64::from(excess(item)) > error * f64::from(DRAWS)).count();
        assert!(outliers as f64 <= probability * ITEMS as f64, "{outliers} for seed {seed}");
        assert_eq!(sketch.total(), u64::from(DRAWS));
    }
}

#[test]
fn dimensions_follow_from_the_error_and_its_probability() {
    assert_eq!(grid_for_error(0.001, 0.01), Grid::new(2_000, 7));
    assert_eq!(grid_for_error(0.9, 0.5), Grid::new(3, 1));
    for invalid in [0.0, 1.0, -0.5, f64::NAN, f64::INFINITY, 1e-320] {
        assert_eq!(grid_for_error(invalid, 0.5), Err(GridError::Width));
        assert_eq!(grid_for_error(0.5, invalid), Err(GridError::Depth));
    }
}

#[test]
fn counters_saturate() {
    let mut sketch = sketch(10, 2, &[("a", u64::from(u32::MAX) - 1)]);
    assert_eq!(sketch.increment(b"a", 5), u32::MAX);
    assert_eq!(sketch.increment(b"b", u64::MAX), u32::MAX);
    assert_eq!(sketch.total(), u64::MAX);
}

#[test]
fn merge_equals_a_sketch_of_the_weighted_counts() {
    let (first, second) = (sketch(900, 3, &[("a", 5), ("b", 2)]), sketch(900, 3, &[("b", 1), ("c", 7)]));
    let merged = CountMinSketch::merge(first.grid(), &[(&first, 3), (&second, 4), (&first, -1)]);
    assert_eq!(merged, Ok(sketch(900, 3, &[("a", 10), ("b", 8), ("c", 28)])));
}

#[test]
fn merge_rejects_other_dimensions_and_sums_out_of_range() {
    let source = sketch(10, 2, &[("a", 2)]);
    let transposed = Grid::new(2, 10).unwrap();
    assert_eq!(CountMinSketch::merge(transposed, &[(&source, 1)]), Err(MergeError::DifferentDimensions));
    for weight in [-1, 1 << 31, i64::MAX, i64::MIN] {
        assert_eq!(CountMinSketch::merge(source.grid(), &[(&source, weight)]), Err(MergeError::Overflow));
    }
}

#[test]
fn counter_bytes_must_match_the_dimensions() {
    let source = sketch(10, 2, &[("a", 2)]);
    let restore = |bytes: &[u8]| CountMinSketch::from_parts(source.grid(), 2, bytes);
    assert_eq!(restore(source.counter_bytes()).as_ref(), Some(&source));
    assert!([0, 76, 79, 81, 84].iter().all(|length| restore(&vec![0; *length]).is_none()));
}
