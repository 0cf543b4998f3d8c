//! Lets partitions continue without an [unresponsive](crate::liveness) broker before its session
//! expires.
//!
//! A demoted broker is not fenced. It only leaves the ISR, and gives up leadership, of partitions
//! that can accept `acks=all` writes without it, so a false positive never takes a partition
//! offline. It rejoins like any follower that has caught up.

use milena_protocol::ids::NodeId;

use super::machine::{Controller, ControllerDecision};
use crate::metadata::image::PartitionImage;

impl Controller {
    /// Removes a broker from each ISR that keeps a leader and `min.insync.replicas` without it. The
    /// result is the number of changed partitions.
    pub fn demote_broker(&self, id: NodeId) -> ControllerDecision<usize> {
        let involves =
            |partition: &PartitionImage| partition.isr.len() > 1 && partition.isr.contains(&id);
        let records = self.change_each(involves, |topic, partition| {
            let target = self.target_without(topic, partition, id);
            let is_writable = target.leader != NodeId::NONE
                && target.isr.len() >= self.min_insync_replicas(topic, partition);
            (is_writable && !target.is_unclean).then_some(target)
        });
        ControllerDecision { response: records.len(), records }
    }
}
