//! Which release another node runs, and whether this one may run beside it.
//!
//! A rolling upgrade works from the previous release only. Before an upgrade from any other, all
//! nodes stop.

use crate::metadata::image::{
    BrokerImage, METADATA_VERSION, MILENA_VERSION, NEWEST_LEVEL, OWN_FORMATS_LEVEL,
};

/// The highest `metadata.version` of the first release.
pub(crate) const FIRST_METADATA_VERSION: i16 = 30;
/// Apache Kafka has this feature wherever it supports [`FIRST_METADATA_VERSION`].
const SHARE_VERSION: &str = "share.version";

/// The program of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Kafka,
    /// A release before the previous one.
    Older,
    Previous,
    /// This release, or a later one.
    Current,
}

impl Release {
    /// Derives it from the highest level that the node supports of each feature. The second release
    /// has Kafka's features, and behaves like Kafka towards other nodes.
    pub fn of(highest: impl Fn(&str) -> Option<i16>) -> Self {
        match highest(MILENA_VERSION) {
            Some(NEWEST_LEVEL..) => Self::Current,
            Some(OWN_FORMATS_LEVEL) => Self::Previous,
            Some(_) => Self::Older,
            None if highest(METADATA_VERSION) == Some(FIRST_METADATA_VERSION)
                && highest(SHARE_VERSION).is_none() =>
            {
                Self::Older
            }
            None => Self::Kafka,
        }
    }

    /// The program that a broker ran when it registered.
    pub fn of_broker(broker: &BrokerImage) -> Self {
        Self::of(|name| broker.features.get(name).map(|(_, highest)| *highest))
    }
}

/// Why a node cannot run beside another. The message completes "the node at ADDRESS".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeObstacle {
    #[error(
        "runs a release that is older than the previous one, from which there is no rolling \
         upgrade; stop all nodes, install this release on each, and start them"
    )]
    OlderRelease,
    #[error(
        "is in a cluster whose feature levels are older than a rolling upgrade needs; run `milena \
         cluster features upgrade {0}={1}` first, or stop all nodes before you start this release"
    )]
    Level(&'static str, i16),
}

impl UpgradeObstacle {
    /// Judges a running node. `level` is its cluster's `milena.version`, and `has_first_placement`
    /// whether it keeps groups where the first release did.
    pub fn of(peer: Release, level: i16, has_first_placement: bool) -> Option<Self> {
        match peer {
            Release::Older => Some(Self::OlderRelease),
            Release::Previous if (1..OWN_FORMATS_LEVEL).contains(&level) => {
                Some(Self::Level(MILENA_VERSION, OWN_FORMATS_LEVEL))
            }
            Release::Previous if level == 0 && has_first_placement => {
                Some(Self::Level(METADATA_VERSION, FIRST_METADATA_VERSION + 1))
            }
            Release::Previous | Release::Current | Release::Kafka => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_features_of_a_node_show_its_release() {
        let kafka = [(METADATA_VERSION, 30), (SHARE_VERSION, 1)];
        for (features, expected) in [
            (&kafka[..], Release::Kafka),
            (&[(METADATA_VERSION, 25)], Release::Kafka),
            (&[(METADATA_VERSION, 30)], Release::Older),
            (&[(MILENA_VERSION, 5)], Release::Older),
            (&[(MILENA_VERSION, 6)], Release::Previous),
            (&[(MILENA_VERSION, 7)], Release::Current),
            (&[(MILENA_VERSION, 8)], Release::Current),
        ] {
            let highest = |name: &str| features.iter().find(|it| it.0 == name).map(|it| it.1);
            assert_eq!(Release::of(highest), expected, "{features:?}");
        }
    }

    #[test]
    fn a_rolling_upgrade_needs_the_previous_release_at_its_level_or_at_0() {
        let passes = |peer, level, first| UpgradeObstacle::of(peer, level, first).is_none();
        for level in 0..=6 {
            assert!(!passes(Release::Older, level, false));
            assert_eq!(passes(Release::Previous, level, false), [0, 6].contains(&level));
            // These have started after a full stop.
            assert!(passes(Release::Current, level, true));
        }
        assert!(!passes(Release::Previous, 0, true), "two brokers would coordinate one group");
    }
}
