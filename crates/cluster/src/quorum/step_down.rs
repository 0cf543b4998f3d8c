//! Decides which voters step down when concurrent joins have produced too many.

use std::time::Duration;

use milena_protocol::ids::NodeId;

use crate::time::MonotonicTime;

/// How much longer a voter waits than the one with the next higher id: longer than the quorum takes
/// to remove a voter.
const STEP_DOWN_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoterSnapshot {
    pub voters: Vec<NodeId>,
    pub is_leading: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterAction {
    /// It keeps its vote, because there are not too many voters.
    Stay,
    /// It waits, because other voters go first.
    Wait,
    /// It hands over leadership, which it must do before it can be removed.
    HandOver,
    /// It gives up its vote.
    StepDown,
}

/// Decides when this voter gives up its vote. The voter with the highest id goes at once. Each
/// other one goes only if the same voters are still there after its delay, so that two voters that
/// see each other do not both go. The leader is the last.
pub struct StepDownPolicy {
    me: NodeId,
    limit: usize,
    /// The last snapshot, and since when it has been the same.
    seen: Option<(VoterSnapshot, MonotonicTime)>,
}

impl StepDownPolicy {
    /// Creates the policy of the voter `me`, in a quorum that should have at most `limit` voters.
    pub fn new(me: NodeId, limit: usize) -> Self {
        Self { me, limit, seen: None }
    }

    pub fn decide(&mut self, snapshot: VoterSnapshot, now: MonotonicTime) -> VoterAction {
        let count = snapshot.voters.len();
        if count <= self.limit {
            return VoterAction::Stay;
        }
        let higher = snapshot.voters.iter().filter(|id| **id > self.me).count();
        let is_leading = snapshot.is_leading;
        let before = u32::try_from(if is_leading { count } else { higher }).unwrap_or(u32::MAX);
        let known = self.seen.take().filter(|(seen, _)| *seen == snapshot);
        let since = known.map_or(now, |(_, since)| since);
        self.seen = Some((snapshot, since));
        match (now.since(since) >= STEP_DOWN_DELAY * before, is_leading) {
            (false, _) => VoterAction::Wait,
            (true, true) => VoterAction::HandOver,
            (true, false) => VoterAction::StepDown,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voters that remain of five where the limit is three. Node 1 was a voter before, and has
    /// no policy. Each other node begins to decide after a number of quarters of the delay, or has
    /// decided to stay before.
    fn remaining(mut leader: NodeId, begins: [Option<u32>; 4]) -> Vec<NodeId> {
        let begin = MonotonicTime::default();
        let mut voters: Vec<NodeId> = (1..=5).map(NodeId).collect();
        let deciding = (2..=5).zip(begins);
        let deciding =
            deciding.filter_map(|(id, from)| Some((from?, StepDownPolicy::new(NodeId(id), 3))));
        let mut deciding: Vec<(u32, StepDownPolicy)> = deciding.collect();
        for quarter in 0..100 {
            // All nodes see the same voters in one quarter.
            let (seen, leading) = (voters.clone(), leader);
            let is_there = |(from, policy): &&mut (u32, StepDownPolicy)| {
                *from <= quarter && seen.contains(&policy.me)
            };
            for (_, policy) in deciding.iter_mut().filter(is_there) {
                let snapshot =
                    VoterSnapshot { voters: seen.clone(), is_leading: policy.me == leading };
                match policy.decide(snapshot, begin.plus(STEP_DOWN_DELAY / 4 * quarter)) {
                    VoterAction::Stay | VoterAction::Wait => {}
                    VoterAction::HandOver => leader = NodeId(1),
                    VoterAction::StepDown => {
                        assert_ne!(policy.me, leading, "a leader hands over first");
                        voters.retain(|id| *id != policy.me);
                    }
                }
            }
        }
        voters
    }

    /// Surplus voters step down, but two that see each other do not both leave.
    #[test]
    fn as_many_voters_stay_as_the_limit_says() {
        let moments = [Some(0), Some(1), Some(3), None];
        for (leader, case) in
            (1..=5).flat_map(|id| (0..256usize).map(move |case| (NodeId(id), case)))
        {
            let begins = [1, 4, 16, 64].map(|share| moments[case / share % 4]);
            // Together with node 1, no more than three can have decided to stay before.
            if begins.iter().filter(|begin| begin.is_none()).count() <= 2 {
                let left = remaining(leader, begins);
                assert_eq!(left.len(), 3, "{leader} leads, {begins:?}: {left:?} are left");
            }
        }
    }
}
