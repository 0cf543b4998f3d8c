//! Compares the collections with the standard B-trees under random operations.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};

use milena_seeds::{Rng, quick_or_long};

use super::map::LEAF_ENTRIES;
use super::*;

fn change(map: &mut OrdMap<u64, u64>, model: &mut BTreeMap<u64, u64>, key: u64, rng: &mut Rng) {
    let value = rng.below(1000);
    let run = key..key + rng.below(150);
    match rng.below(12) {
        0 => assert_eq!(map.insert(key, value), model.insert(key, value)),
        1 => assert_eq!(map.entry(key).or_insert(value), model.entry(key).or_insert(value)),
        2 | 3 => run.for_each(|it| assert_eq!(map.insert(it, value), model.insert(it, value))),
        4 | 5 => run.rev().for_each(|it| {
            assert_eq!(map.entry(it).or_insert(it), model.entry(it).or_insert(it));
        }),
        6 => run.for_each(|it| assert_eq!(map.remove(&it), model.remove(&it))),
        7 => run.take(20).for_each(|_| assert_eq!(map.pop_first(), model.pop_first())),
        8 => run.take(20).for_each(|_| assert_eq!(map.pop_last(), model.pop_last())),
        9 => {
            let take = |key: &u64, _: &mut u64| run.contains(key) || key % 50 == value;
            assert_eq!(map.extract(take), model.extract_if(.., take).collect::<Vec<_>>());
        }
        10 => {
            let (mut upper, mut expected) = (map.split_off(&key), model.split_off(&key));
            assert_same(&upper, &expected);
            assert_same(map, model);
            map.append(&mut upper);
            model.append(&mut expected);
        }
        _ => map.values_mut().chain(model.values_mut()).for_each(|it| *it += value),
    }
}

fn assert_same(map: &OrdMap<u64, u64>, model: &BTreeMap<u64, u64>) {
    let sizes = usize::from(map.leaves.len() > 1)..=LEAF_ENTRIES;
    assert!(map.leaves.iter().all(|leaf| sizes.contains(&leaf.len())));
    assert_eq!(map.len(), model.len());
    assert!(map.iter().eq(model) && map.keys().rev().eq(model.keys().rev()));
    assert!(map.clone() == *map && map.clone().into_iter().eq(model.clone()));
}

#[test]
fn a_map_behaves_like_a_b_tree() {
    for seed in 0..quick_or_long(12, 3000) {
        let mut rng = Rng::new(seed);
        let (mut map, mut model) = (OrdMap::new(), BTreeMap::new());
        let keys = [4, 200, 1000][seed as usize % 3];
        for _ in 0..300 {
            let key = rng.below(keys);
            change(&mut map, &mut model, key, &mut rng);
            assert_same(&map, &model);
            assert_eq!(map.get(&key), model.get(&key), "seed {seed}");

            let mut bound = || {
                let key = rng.below(keys);
                [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded][rng.index(3)]
            };
            let bounds = (bound(), bound());
            let mut actual = map.range(bounds);
            let mut expected = model.iter().filter(|(key, _)| bounds.contains(*key));
            for _ in 0..=map.len() {
                if rng.one_in(2) {
                    assert_eq!(actual.next(), expected.next(), "seed {seed}");
                } else {
                    assert_eq!(actual.next_back(), expected.next_back(), "seed {seed}");
                }
            }
        }
    }
}

#[test]
fn sets_combine_and_compare_like_b_trees() {
    let items = |bits: u8| (0..4).filter(move |bit| bits >> bit & 1 == 1);
    for pair in (0..=u8::MAX).map(|bits| [items(bits), items(bits >> 4)]) {
        let [left, right] = pair.clone().map(OrdSet::<u8>::from_iter);
        let [one, other] = pair.map(BTreeSet::from_iter);
        assert!(left.difference(&right).eq(one.difference(&other)));
        assert!(left.intersection(&right).eq(one.intersection(&other)));
        assert!(left.union(&right).eq(one.union(&other)));
        assert_eq!(left.is_subset(&right), one.is_subset(&other));
        assert_eq!((left == right, left.cmp(&right)), (one == other, one.cmp(&other)));
        assert_eq!(format!("{left:?}"), format!("{one:?}"));
    }
}

#[test]
fn a_map_that_becomes_sparse_returns_its_memory() {
    let mut map: OrdMap<usize, ()> = (0..100 * LEAF_ENTRIES).map(|key| (key, ())).collect();
    assert_eq!(map.leaves.len(), 100);
    map.retain(|key, ()| key % LEAF_ENTRIES == 0);
    assert!(map.leaves.iter().all(|leaf| leaf.capacity() <= 12));
}

/// A client chooses the order of its keys, and each split at the front shifts all leaves.
#[test]
fn the_list_of_leaves_grows_more_slowly_than_a_large_map() {
    const COUNT: usize = 400_000;
    let map: OrdMap<usize, ()> = (0..COUNT).rev().map(|key| (key, ())).collect();
    assert!(map.leaves.len() < 12 * COUNT.isqrt(), "{} leaves", map.leaves.len());
    assert!(map.into_keys().eq(0..COUNT));
}
