use super::*;
use crate::testing::next_skewed;

fn new_sketch(k: u64, width: u64, depth: u64, decay: f64) -> TopK {
    TopK::new(Parameters::new(k, Grid::new(width, depth).unwrap(), decay).unwrap())
}

fn save(sketch: &TopK) -> Vec<Vec<u8>> {
    let positions = 0..sketch.parameters().k();
    let records = positions.clone().flat_map(|position| sketch.heap_record(position)).collect();
    let items = positions.map(|position| [sketch.heap_item(position), b"\0"].concat());
    [sketch.bucket_bytes().to_vec(), records].into_iter().chain(items).collect()
}

fn load(parameters: Parameters, strings: &[Vec<u8>]) -> Option<TopK> {
    let mut builder = TopKBuilder::new(parameters);
    strings.iter().try_for_each(|string| builder.push(string)).ok()?;
    builder.finish()
}

#[test]
fn most_frequent_items_are_found_and_never_overestimated() {
    const ITEMS: usize = 5_000;
    for seed in 0..3 {
        let (mut sketch, mut rng, mut exact) =
            (new_sketch(20, 200, 4, 0.9), Rng::from_seed(seed), [0; ITEMS]);
        for _ in 0..20_000 {
            let item = next_skewed(&mut rng, ITEMS);
            exact[item] += 1;
            sketch.increment(item.to_string().as_bytes(), 1);
        }
        let mut ranked: Vec<usize> = (0..ITEMS).collect();
        ranked.sort_by_key(|item| std::cmp::Reverse(exact[*item]));
        let found = ranked[..20].iter().filter(|item| sketch.contains(item.to_string().as_bytes())).count();
        assert!(found >= 19, "{found} for seed {seed}");
        for (rank, item) in ranked.into_iter().enumerate() {
            let estimate = sketch.estimate(item.to_string().as_bytes());
            assert!(estimate <= exact[item] && (rank >= 10 || estimate * 100 >= exact[item] * 97), "{rank}");
        }
    }
}

#[test]
fn repeated_item_eventually_takes_over_a_bucket() {
    // Failed trials leave the buckets unchanged, so their content alone could not seed the decay.
    let mut sketch = new_sketch(1, 1, 1, 0.9);
    sketch.increment(b"old", 30);
    let displaced: Vec<_> = (0..1_000).filter_map(|_| sketch.increment(b"new", 1)).collect();
    assert_eq!(displaced, [Box::from(&b"old"[..])]);
}

#[test]
fn reloaded_sketch_continues_like_the_original() {
    let (mut original, mut rng) = (new_sketch(7, 8, 3, 0.9), Rng::from_seed(1));
    let mut reloaded = original.clone();
    for _ in 0..2_000 {
        reloaded = load(reloaded.parameters(), &save(&reloaded)).unwrap();
        // The items include the empty string and NUL bytes.
        let (item, increment) = (vec![0; next_skewed(&mut rng, 60)], next_skewed(&mut rng, 20) as u32);
        assert_eq!(reloaded.increment(&item, increment), original.increment(&item, increment));
    }
    assert_eq!(save(&reloaded), save(&original));
}

#[test]
fn heap_holds_the_same_items_as_a_naive_list() {
    let (mut heap, mut naive, mut rng) = (Heap::new(9), Vec::<(Vec<u8>, u32)>::new(), Rng::from_seed(2));
    for round in 0..3_000 {
        let item = next_skewed(&mut rng, 40).to_string().into_bytes();
        let count = round + rng.next_u64() as u32 % 50 + 1;
        let minimum = naive.iter().map(|(_, count)| *count).min().filter(|_| naive.len() == 9).unwrap_or(0);
        if let Some(displaced) = heap.offer(&item, count) {
            let index = naive.iter().position(|(other, _)| **other == *displaced).unwrap();
            assert_eq!(naive.remove(index).1, minimum);
        }
        if count >= minimum {
            naive.retain(|(other, _)| *other != item);
            naive.push((item, count));
        }
        let used = (0..9).map(|position| heap.get(position)).filter(|(_, count)| *count > 0);
        let mut actual: Vec<_> = used.map(|(item, count)| (item.to_vec(), count)).collect();
        actual.sort();
        naive.sort();
        assert_eq!(actual, naive);
        assert_eq!(heap.item_bytes(), naive.iter().map(|(item, _)| item.len()).sum());
    }
}

#[test]
fn damaged_strings_are_rejected_or_give_a_usable_sketch() {
    let (mut sketch, mut rng, mut accepted) = (new_sketch(4, 3, 2, 0.9), Rng::from_seed(3), 0);
    (0..6).for_each(|item| drop(sketch.increment(&[item], 10 * u32::from(item))));
    for _ in 0..2_000 {
        let mut strings = save(&sketch);
        let mut below = |limit: usize| rng.next_u64() as usize % limit;
        let (string, other) = (below(strings.len()), below(strings.len()));
        let at = below(strings[string].len());
        match below(5) {
            0 => strings[string].truncate(at),
            1 => strings[string] = strings[other].clone(),
            2 => drop(strings.remove(string)),
            _ => strings[string][at..].iter_mut().take(4).for_each(|byte| *byte = [0, 255][other % 2]),
        }
        let Some(mut damaged) = load(sketch.parameters(), &strings) else { continue };
        accepted += 1;
        (0..8).for_each(|item| drop(damaged.increment(&[item], 100_000)));
        assert!(damaged.list().iter().all(|(item, _)| damaged.contains(item)));
        assert_eq!(save(&load(sketch.parameters(), &save(&damaged)).unwrap()), save(&damaged));
    }
    assert!((500..1_500).contains(&accepted), "{accepted}");
}
