//! Metrics of replicas that move between the data directories of this node.

use std::fmt;

use super::{MetricsCollector, MetricsPage};

impl MetricsCollector {
    pub(super) fn moves(&self, page: &mut MetricsPage<'_>) -> fmt::Result {
        let moves = &self.state.directory_moves;
        let prefix = "kafka_server_replicaalterlogdirsmanager";
        let help = "Maximum lag of a replica in its new log directory, in records";
        page.gauge(&format!("{prefix}_maxlag"), help, moves.max_lag)?;
        let help = "Failed moves between log directories";
        page.gauge(&format!("{prefix}_failedpartitionscount"), help, moves.failed as i64)?;
        let prefix = "milena_directory_moves";
        let help = "Replicas being moved to another log directory";
        page.gauge(&format!("{prefix}_active"), help, moves.active)?;
        let help = "Bytes left to copy to other log directories";
        page.gauge(&format!("{prefix}_bytes_left"), help, moves.bytes_left as i64)?;
        let help = "Bytes copied to other log directories";
        page.counter(&format!("{prefix}_copied_bytes"), help, moves.copied_bytes)?;
        let help = "Replicas moved to another log directory";
        page.counter(&format!("{prefix}_completed"), help, moves.completed)
    }
}
