//! Checks a compacted topic against a model: no value is lost, and no deleted or aborted value is
//! visible.

use std::collections::BTreeMap;

/// The last value of each key that a consumer read.
pub type TableContents = BTreeMap<u64, u64>;

/// The expected contents of the table, as known to the writer.
#[derive(Clone, Debug, Default)]
pub struct TableModel {
    /// The value of each key whose last change has a known outcome; `None` if it has no value.
    values: BTreeMap<u64, Option<u64>>,
    pub last_committed: u64,
}

impl TableModel {
    /// Marks the keys of a transaction as unknown, and returns their values for [`Self::abort`].
    /// A key that is not in the model must be new.
    pub fn begin(&mut self, changes: &[(u64, Option<u64>)]) -> Vec<(u64, Option<u64>)> {
        changes.iter().map(|(key, _)| (*key, self.values.remove(key).flatten())).collect()
    }

    /// Applies a transaction that committed.
    pub fn commit(&mut self, number: u64, changes: &[(u64, Option<u64>)]) {
        self.values.extend(changes.iter().copied());
        self.last_committed = number;
    }

    /// Restores the values from before a transaction that will never commit.
    pub fn abort(&mut self, before: &[(u64, Option<u64>)]) {
        self.values.extend(before.iter().copied());
    }

    /// Returns the number of keys with a known state.
    pub fn key_count(&self) -> usize {
        self.values.len()
    }

    /// Describes the keys that were read wrongly. `self` is the model before the read and `after`
    /// the model after it. Keys that changed in between are not checked.
    pub fn differences(&self, after: &Self, read: &TableContents) -> BTreeMap<u64, String> {
        let stable = self.values.iter().filter(|(key, value)| after.values.get(key) == Some(value));
        let describe = |(key, expected): (&u64, &Option<u64>)| {
            let difference = match (*expected, read.get(key).copied()) {
                (None, Some(found)) => format!("is deleted or aborted, but has the value {found}"),
                (Some(expected), None) => format!("has lost its value {expected}"),
                (Some(expected), Some(found)) if expected != found => {
                    format!("has the value {found} in place of {expected}")
                }
                _ => return None,
            };
            Some((*key, difference))
        };
        stable.filter_map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Key 1 has a value, 2 is deleted, and 3 was written by an aborted transaction.
    fn model() -> TableModel {
        let mut model = TableModel::default();
        model.commit(1, &[(1, Some(1)), (2, Some(1))]);
        model.commit(2, &[(2, None)]);
        let before = model.begin(&[(1, None), (3, Some(3))]);
        model.abort(&before);
        model
    }

    fn wrong_keys(after: &TableModel, read: &[(u64, u64)]) -> Vec<u64> {
        model().differences(after, &read.iter().copied().collect()).into_keys().collect()
    }

    #[test]
    fn lost_stale_deleted_and_aborted_values_are_found() {
        assert!(wrong_keys(&model(), &[(1, 1)]).is_empty());
        assert_eq!(wrong_keys(&model(), &[]), [1]);
        assert_eq!(wrong_keys(&model(), &[(1, 9)]), [1]);
        assert_eq!(wrong_keys(&model(), &[(1, 1), (2, 1), (3, 3)]), [2, 3]);
    }

    #[test]
    fn a_key_that_changes_during_the_read_is_not_judged() {
        let mut after = model();
        after.begin(&[(1, None)]);
        assert!(wrong_keys(&after, &[]).is_empty());
    }
}
