//! Stops the start of a node that would misread or ignore a part of its cluster's metadata.

use milena_cluster::configs::ConfigResolver;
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
    check_stored_settings(resolver)
}
