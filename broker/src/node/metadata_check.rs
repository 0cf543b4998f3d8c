//! Stops the start of a node that would misread or ignore a part of its cluster's metadata.

use milena_cluster::configs::{ConfigResolver, ConfigValueSource, broker_keys};
use milena_cluster::metadata::image::NEWEST_LEVEL;
use milena_runtime::config::check_stored_settings;

/// A controller checks the feature levels of other nodes only.
pub(super) fn check_metadata(resolver: &ConfigResolver<'_>) -> Result<(), String> {
    let level = resolver.image.milena_version();
    if level > NEWEST_LEVEL {
        return Err(format!(
            "the cluster has milena.version {level}, and this release supports up to \
             {NEWEST_LEVEL}; start a later release"
        ));
    }
    let overwrite = broker_keys::MILENA_TIER_OVERWRITE_BUCKET.declaration;
    let in_file = resolver.value_at(overwrite, ConfigValueSource::StaticBroker);
    // A simulation plants a bug this way.
    if in_file.is_some_and(|it| it == "true") && !milena_client::simulation::is_active() {
        return Err("milena.tier.overwrite.bucket=true in a node's own settings would overwrite \
                    the bucket in every later conflict; remove it, and run `milena cluster config \
                    set milena.tier.overwrite.bucket=true`, which lasts for an hour"
            .to_owned());
    }
    check_stored_settings(resolver)
}
