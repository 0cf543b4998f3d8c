//! Sends the clients of a demoted broker elsewhere. A request that waits for the disk gets no error
//! response, and a broker that cannot apply its demotion would still name itself as leader.
//!
//! Only the active controller's hold starts this, so an only broker continues to serve, and so do
//! brokers that all hang at once.

use std::time::Duration;

use milena_protocol::ids::Offset;

use super::disk_hold::{DiskCondition, DiskHold, worst_condition};
use crate::time::MonotonicTime;

/// The time that all brokers get to apply a demotion, before clients look for the new leaders.
const APPLY_TIME: Duration = Duration::from_millis(50);
/// How long after a demotion blocked clients are disconnected. A client may retry here before it
/// has new metadata. Those that still come later write to partitions that could not move.
const REDIRECT_TIME: Duration = Duration::from_secs(3);

/// Which requests of clients a broker serves, from most to fewest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientService {
    Full = 0,
    /// Its metadata is outdated, so it names no leaders. It serves the partitions that it has kept.
    WithoutMetadata = 1,
    /// Its metadata is outdated, and it leads nothing.
    None = 2,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ClientRedirect {
    /// The offset of the last demotion, and when this broker learned of it.
    demotion: Option<(Offset, MonotonicTime)>,
    /// The offset that the broker should have applied by now.
    due_offset: Option<Offset>,
}

impl ClientRedirect {
    /// Takes the hold if it is this broker's, and the last metadata offset that is in effect.
    /// Returns what to serve, and whether to disconnect the clients whose writes are blocked.
    pub fn step(
        &mut self,
        now: MonotonicTime,
        hold: Option<&DiskHold>,
        applied: Offset,
    ) -> (ClientService, bool) {
        let Some(hold) = hold else {
            *self = Self::default();
            return (ClientService::Full, false);
        };
        if hold.demotion_offset > self.demotion.map_or(Offset::NONE, |(offset, _)| offset)
            && worst_condition(&hold.directories) > Some(DiskCondition::Recovering)
        {
            self.demotion = Some((hold.demotion_offset, now));
        }
        let due = self.demotion.filter(|(_, at)| now.since(*at) >= APPLY_TIME);
        self.due_offset = self.due_offset.max(due.map(|(offset, _)| offset));
        let service = match hold.blocks_metadata() || Some(applied) < self.due_offset {
            false => ClientService::Full,
            true if hold.is_leading => ClientService::WithoutMetadata,
            true => ClientService::None,
        };
        (service, due.is_some_and(|(_, at)| now.since(at) < REDIRECT_TIME))
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{NodeId, Uuid};

    use super::super::disk_hold::DegradedDirectory;
    use super::*;

    #[test]
    fn clients_are_rejected_only_until_the_demotion_is_applied() {
        let (condition, latency) = (DiskCondition::Slow, Duration::ZERO);
        let directory = DegradedDirectory { id: Uuid::ZERO, path: "".into(), condition, latency };
        let mut redirect = ClientRedirect::default();
        let mut step = |at, is_leading, applied| {
            let (directories, demotion_offset) = (vec![directory.clone()], Offset(9));
            let hold = DiskHold { broker: NodeId(1), directories, demotion_offset, is_leading };
            redirect.step(MonotonicTime(at), Some(&hold), Offset(applied))
        };
        assert_eq!(step(0, false, 8), (ClientService::Full, false));
        assert_eq!(step(100, false, 8), (ClientService::None, true));
        assert_eq!(step(4000, true, 8), (ClientService::WithoutMetadata, false));
        assert_eq!(step(5000, false, 9), (ClientService::Full, false));
    }
}
