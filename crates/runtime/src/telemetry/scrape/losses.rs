//! Metrics of replicas that have lost records.

use std::fmt;

use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn losses(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let losses = &self.state.replica_losses;
        let help = "Replicas that may lack records and do not lead until they have caught up";
        page.gauge("milena_replicas_incomplete", help, losses.incomplete)?;
        let help = "Partitions that are unavailable until the logs of all replicas are compared";
        page.gauge("milena_replicas_waiting_for_comparison", help, losses.waiting.len())?;
        let help = "Replicas with lost or quarantined records that no operator has acknowledged";
        page.gauge("milena_replicas_with_lost_records", help, losses.lost.len())
    }
}
