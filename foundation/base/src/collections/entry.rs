//! Finding or inserting a value with one search.

use super::map::{OrdMap, Slot};

/// A key that has been looked up in a map.
#[derive(Debug)]
pub struct Entry<'a, K, V> {
    map: &'a mut OrdMap<K, V>,
    key: K,
    slot: Result<Slot, Slot>,
}

impl<K: Ord, V> OrdMap<K, V> {
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { slot: self.search(&key), map: self, key }
    }
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn and_modify(self, change: impl FnOnce(&mut V)) -> Self {
        if let Ok(slot) = self.slot {
            change(self.map.value_at(slot));
        }
        self
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        let slot = match self.slot {
            Ok(slot) => slot,
            Err(slot) => self.map.insert_at(slot, self.key, value()),
        };
        self.map.value_at(slot)
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }
}

impl<'a, K, V: Default> Entry<'a, K, V> {
    pub fn or_default(self) -> &'a mut V {
        self.or_insert_with(V::default)
    }
}
