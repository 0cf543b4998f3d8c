//! The health rules for tiered storage.

use std::collections::BTreeSet;

use milena_protocol::ids::NodeId;

use super::catalog::{DAMAGED_OBJECTS, FAILING_BACKUP, FAILING_UPLOADS};
use super::finding::{AffectedItems, Finding};
use crate::tier::TierProblems;

/// The problems that all nodes report.
#[derive(Debug, Default)]
pub(super) struct TierCheck {
    damage: AffectedItems,
    uploads: AffectedItems,
    /// All brokers report the controller's failure.
    backup: BTreeSet<String>,
}

impl TierCheck {
    pub(super) fn add(
        &mut self,
        node: NodeId,
        problems: &TierProblems,
        may_see_topic: &dyn Fn(&str) -> bool,
    ) {
        for (items, reported) in
            [(&mut self.damage, &problems.damage), (&mut self.uploads, &problems.uploads)]
        {
            for (partition, reason) in reported {
                let topic = partition.rsplit_once('-').map_or(&**partition, |(topic, _)| topic);
                items.add(
                    may_see_topic(topic).then(|| format!("{partition} on node {node}: {reason}")),
                );
            }
        }
        self.backup.extend(problems.backup.iter().cloned());
    }

    /// Returns the failure and the warnings. Clients do not notice a failing upload.
    pub(super) fn findings(self) -> (Finding, [Finding; 2]) {
        let uploads = self.uploads.into_finding(&FAILING_UPLOADS);
        let warnings = [uploads, Finding::new(&FAILING_BACKUP, self.backup.into_iter().collect())];
        (self.damage.into_finding(&DAMAGED_OBJECTS), warnings)
    }
}
