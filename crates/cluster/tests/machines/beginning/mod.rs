//! Clusters that were created before eligible leader replicas (KIP-966) became the default.

use milena_cluster::configs::StaticValues;
use milena_cluster::controller::features::{ELIGIBLE_LEADERS, bootstrap};
use milena_cluster::metadata::image::METADATA_VERSION;
use milena_protocol::metadata_record::MetadataRecord;

const METADATA_LEVEL: i16 = 30;

/// Returns the bootstrap records of such a cluster, which are feature levels only.
pub fn without_eligible() -> Vec<MetadataRecord> {
    let mut records = bootstrap(&StaticValues::new());
    records.retain_mut(|record| match record {
        MetadataRecord::FeatureLevel(level) => {
            if level.name == METADATA_VERSION {
                level.feature_level = METADATA_LEVEL;
            }
            level.name != ELIGIBLE_LEADERS
        }
        _ => false,
    });
    records
}
