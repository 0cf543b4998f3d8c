//! What holds for the state after any records, since `replay` sets aside those that would break it.
//!
//! Other registries write missing references, gaps between versions and shared GUIDs, so nothing is
//! asserted about those. An assertion takes at most logarithmic time.

use super::state::{MAX_ID, Registry};
use super::version::Version;

impl Registry {
    /// Holds when a version enters the indexes, and when it leaves them.
    pub(super) fn assert_valid(&self, version: &Version) {
        assert!(version.number > 0, "versions are numbered from 1");
        let highest = self.highest_id(version.context());
        assert!((version.id..=MAX_ID).contains(&highest), "a context knows its highest id");
        self.assert_owns_id(version);
    }

    /// Holds when a version is decided, and when it is replayed.
    pub(super) fn assert_owns_id(&self, version: &Version) {
        let owner = self.with_id(version.id, version.context()).next();
        let is_same = owner.is_none_or(|owner| owner.schema.guid == version.schema.guid);
        assert!(is_same, "an id has one schema in its context");
    }

    pub(super) fn assert_indexed(&self, count: usize) {
        let all = [self.versions.len(), self.by_id.len(), self.by_guid.len(), self.by_words.len()];
        assert_eq!(all, [count; 4], "each index has each version once");
    }
}
