//! Decides which versions of a coordinator's offsets are deleted.
//!
//! The gaps between those that stay are at most an eighth of their age, so a day of versions from
//! every minute leaves about 70.

use milena_protocol::ids::Timestamp;

use super::versions::OffsetVersion;

/// The limits for one coordinator and kind of group. Only the three versions that a restore of the
/// cluster needs can exceed them.
const MAX_VERSIONS: usize = 256;
const MAX_BYTES: u64 = 64 << 20;
/// How many gaps fit into a version's age. The first that keeps the limits applies.
const DENSITIES: [i64; 4] = [8, 4, 2, 1];

#[derive(Clone, Debug, Default)]
pub struct VersionRetention {
    pub now: Timestamp,
    /// How long a topic can be restored to an earlier time.
    pub grace_ms: i64,
    /// When the topics were deleted that can still be restored.
    pub deletions: Vec<Timestamp>,
}

impl VersionRetention {
    /// Whether nothing of a time can be restored any more.
    pub fn has_expired(&self, at: Timestamp) -> bool {
        self.now.0.saturating_sub(at.0) > self.grace_ms
    }

    /// Returns those to delete among a coordinator's versions, which are in order and have their
    /// sizes. The bucket must have the `horizon` before they are deleted.
    pub fn surplus(
        &self,
        versions: &[(OffsetVersion, u64)],
        horizon: Option<Timestamp>,
    ) -> Vec<OffsetVersion> {
        let restorable = versions.iter().rposition(|(it, _)| it.is_restorable(horizon));
        let pending = restorable.map_or(0, |index| index + 1);
        // Without the first pending one, the horizon might never reach a version.
        let is_needed = |index: usize| {
            Some(index) == restorable || index == pending || index + 1 == versions.len()
        };
        let is_kept = |index: usize, density: Option<i64>| {
            is_needed(index)
                || density.is_some_and(|density| {
                    let is_current =
                        index >= pending || !self.has_expired(versions[index + 1].0.read_at);
                    (is_current && self.ends_gap(&versions[index..], density))
                        || (density > 1 && self.precedes_deletion(&versions[index..]))
                })
        };
        let fits = |density: &i64| {
            let kept = (0..versions.len()).filter(|index| is_kept(*index, Some(*density)));
            let sizes: Vec<u64> = kept.map(|index| versions[index].1).collect();
            sizes.len() <= MAX_VERSIONS && sizes.iter().sum::<u64>() <= MAX_BYTES
        };
        let density = DENSITIES.into_iter().find(fits);
        let surplus = (0..versions.len()).filter(|index| !is_kept(*index, density));
        surplus.map(|index| versions[index].0).collect()
    }

    /// Whether the first of at least two versions is the last of its gap. Gaps are aligned powers
    /// of two, so that they merge as they age, and the last of the merged gap is still there.
    fn ends_gap(&self, versions: &[(OffsetVersion, u64)], density: i64) -> bool {
        let [own, next] = [0, 1].map(|index| versions[index].0.read_at.0);
        let shift = (self.now.0.saturating_sub(next) / density).max(1).ilog2();
        own >> shift != next >> shift
    }

    /// Whether the first version is one of the last two before a deletion. The last may already
    /// lack the topic, because the deletion's time is noted a little later.
    fn precedes_deletion(&self, versions: &[(OffsetVersion, u64)]) -> bool {
        let (own, second_next) = (versions[0].0.read_at, versions.get(2).map(|it| it.0.read_at));
        self.deletions.iter().any(|at| own <= *at && second_next.is_none_or(|it| it > *at))
    }
}
