//! The iterators of a map. All ascend by key.

use std::mem::take;

/// Iterates over the entries of a map that it has consumed.
pub type IntoIter<K, V> = std::vec::IntoIter<(K, V)>;

/// Iterates over a range of entries: the end of a leaf, whole leaves, and the start of a leaf.
#[derive(Debug)]
pub struct Range<'a, K, V> {
    pub(super) front: &'a [(K, V)],
    pub(super) leaves: &'a [Vec<(K, V)>],
    pub(super) back: &'a [(K, V)],
}

impl<K, V> Clone for Range<'_, K, V> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<'a, K, V> Iterator for Range<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        match (self.front, self.leaves) {
            ([], [leaf, rest @ ..]) => (self.front, self.leaves) = (leaf.as_slice(), rest),
            ([], []) => (self.front, self.back) = (self.back, &[]),
            _ => {}
        }
        let [(key, value), rest @ ..] = self.front else { return None };
        self.front = rest;
        Some((key, value))
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<K, V> DoubleEndedIterator for Range<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        match (self.leaves, self.back) {
            ([rest @ .., leaf], []) => (self.leaves, self.back) = (rest, leaf.as_slice()),
            ([], []) => (self.front, self.back) = (&[], self.front),
            _ => {}
        }
        let [rest @ .., (key, value)] = self.back else { return None };
        self.back = rest;
        Some((key, value))
    }
}

/// Iterates over all entries.
#[derive(Debug)]
pub struct Iter<'a, K, V> {
    pub(super) range: Range<'a, K, V>,
    pub(super) left: usize,
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self { range: self.range.clone(), left: self.left }
    }
}

/// Iterates over all keys.
#[derive(Debug)]
pub struct Keys<'a, K, V>(pub(super) Iter<'a, K, V>);

impl<K, V> Clone for Keys<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Iterates over all values.
#[derive(Debug)]
pub struct Values<'a, K, V>(pub(super) Iter<'a, K, V>);

impl<K, V> Clone for Values<'_, K, V> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

/// Implements the iterator traits for an `Iter`, or for a wrapper that yields a part of its items.
macro_rules! exact_iterator {
    ($name:ident $(.$iter:tt)?, $entry:pat => $part:ident: $item:ty) => {
        impl<'a, K, V> Iterator for $name<'a, K, V> {
            type Item = $item;

            fn next(&mut self) -> Option<Self::Item> {
                let $entry = self$(.$iter)?.range.next()?;
                self$(.$iter)?.left -= 1;
                Some($part)
            }

            fn size_hint(&self) -> (usize, Option<usize>) {
                (self$(.$iter)?.left, Some(self$(.$iter)?.left))
            }

            fn last(mut self) -> Option<Self::Item> {
                self.next_back()
            }
        }

        impl<K, V> DoubleEndedIterator for $name<'_, K, V> {
            fn next_back(&mut self) -> Option<Self::Item> {
                let $entry = self$(.$iter)?.range.next_back()?;
                self$(.$iter)?.left -= 1;
                Some($part)
            }
        }

        impl<K, V> ExactSizeIterator for $name<'_, K, V> {}
    };
}

exact_iterator!(Iter, entry => entry: (&'a K, &'a V));
exact_iterator!(Keys.0, (key, _) => key: &'a K);
exact_iterator!(Values.0, (_, value) => value: &'a V);

/// Iterates over all entries, with mutable values.
#[derive(Debug)]
pub struct IterMut<'a, K, V> {
    pub(super) front: &'a mut [(K, V)],
    pub(super) leaves: &'a mut [Vec<(K, V)>],
}

impl<'a, K, V> Iterator for IterMut<'a, K, V> {
    type Item = (&'a K, &'a mut V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.front.is_empty()
            && let [leaf, rest @ ..] = take(&mut self.leaves)
        {
            (self.front, self.leaves) = (leaf.as_mut_slice(), rest);
        }
        let [(key, value), rest @ ..] = take(&mut self.front) else { return None };
        self.front = rest;
        Some((key, value))
    }
}
