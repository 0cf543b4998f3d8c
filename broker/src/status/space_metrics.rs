//! Metrics of the space in the data directories, and in that of the metadata log.

use std::fmt;
use std::path::Path;

use milena_runtime::telemetry::scrape::page::{FeatureMetrics, MetricsPage};
use milena_storage::{DirectorySpace, SpaceState};

use crate::broker::Broker;

/// Each directory's path and space, and the bytes that are set aside in it.
#[derive(Debug)]
pub(super) struct SpaceMetrics(Vec<(String, DirectorySpace, u64)>);

impl SpaceMetrics {
    pub(super) fn of(broker: &Broker) -> Self {
        let set_aside = broker.metrics.observed.set_aside.lock();
        let directories = broker.replicas.all_directories().map(|directory| {
            let path = directory.path();
            let kept = set_aside.iter().filter(|kept| Path::new(&kept.path).starts_with(path));
            (path.display().to_string(), directory.space(), kept.map(|kept| kept.bytes).sum())
        });
        Self(directories.collect())
    }
}

impl FeatureMetrics for SpaceMetrics {
    fn write(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let rows = || self.0.iter().map(|(path, space, kept)| ([("path", &**path)], space, *kept));
        let reached = |state: SpaceState| {
            rows().map(move |(labels, space, _)| (labels, u64::from(space.state >= state)))
        };
        let help = "1 if the directory is almost full or full, 0 otherwise";
        page.rows("milena_log_directory_low", help, reached(SpaceState::Low))?;
        let help = "1 if the directory rejects records for lack of space, 0 otherwise";
        page.rows("milena_log_directory_full", help, reached(SpaceState::Full))?;
        let times = rows()
            .filter_map(|(labels, space, _)| Some((labels, space.time_until_full?.as_secs())));
        let help = "Time until the directory is full at the current rate, if it is filling";
        page.rows("milena_log_directory_time_until_full_seconds", help, times)?;
        let kept = rows().map(|(labels, _, kept)| (labels, kept));
        let help = "Size of the stray logs and quarantined files that wait for an operator";
        page.rows("milena_log_directory_set_aside_bytes", help, kept)
    }
}
