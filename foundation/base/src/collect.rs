//! Collects into a `BTreeMap` or `BTreeSet` by inserting.
//!
//! Their `FromIterator` sorts first, which compiles another stable sort for each iterator type.

use std::collections::{BTreeMap, BTreeSet};

/// A B-tree whose entries are of type `T`.
pub trait BTreeOf<T>: Default + Extend<T> {}

impl<T: Ord> BTreeOf<T> for BTreeSet<T> {}
impl<K: Ord, V> BTreeOf<(K, V)> for BTreeMap<K, V> {}

/// The replacement of [`Iterator::collect`] for B-trees.
pub trait CollectBTree: Iterator + Sized {
    /// Collects the items. A key that repeats gets its last value.
    fn collect_btree<B: BTreeOf<Self::Item>>(self) -> B {
        let mut tree = B::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectBTree for I {}
