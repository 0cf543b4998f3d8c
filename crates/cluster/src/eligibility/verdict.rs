//! What a replica's conditions mean for each duty.

use milena_protocol::ids::NodeId;

use super::condition::{ConditionSet, ReplicaCondition};

/// Something that a replica or its broker may be chosen for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// To lead a partition that would otherwise have no leader.
    Lead,
    /// The same, although it may lack records. The choice determines which are lost, so it follows
    /// the assignment order that the operator sees, and no report.
    LeadUncleanly,
    /// To lead in place of a running leader that cannot store records.
    TakeOver,
    /// To be in an ISR that has this many other members.
    StayInSync { others: usize, min_in_sync: usize },
    /// To get a replica of a new partition, or one that a command adds.
    ReceiveReplica,
    /// To get a replica from the balancer. A last resort gets only those that have to move.
    ReceiveMove,
    /// To copy the leader's records.
    CatchUp,
    /// To keep the records of a replica that a reassignment or its cancellation deletes.
    Replace,
}

/// Whether a replica is eligible for a duty, with its worst relevant condition. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Fit,
    /// It is eligible, but should be chosen only if no other is better.
    LastResort(ReplicaCondition),
    Unfit(ReplicaCondition),
}

impl Verdict {
    pub fn is_eligible(self) -> bool {
        !matches!(self, Self::Unfit(_))
    }

    /// Why the replica is not fit; `None` if it is.
    pub fn reason(self) -> Option<ReplicaCondition> {
        match self {
            Self::Fit => None,
            Self::LastResort(condition) | Self::Unfit(condition) => Some(condition),
        }
    }
}

/// Judges a replica for a duty. A further condition never improves the verdict.
pub fn judge(conditions: ConditionSet, duty: Duty) -> Verdict {
    use ReplicaCondition::*;

    let rule = match duty {
        Duty::Lead => {
            const { Rule::unfit(&[OutOfSync]).avoiding(&[Slow, Lossy, Full, Hung, Unreachable]) }
        }
        Duty::LeadUncleanly => const { Rule::unfit(&[]) },
        Duty::TakeOver => {
            const { Rule::unfit(&[OutOfSync, Full, Hung, Unreachable]).avoiding(&[Slow, Lossy]) }
        }
        Duty::StayInSync { others, min_in_sync } => {
            // Lower latency is not worth the last redundancy, but a stuck replica provides none.
            let is_stuck = conditions.contains(Hung) || conditions.contains(Unreachable);
            let is_needed = others < min_in_sync.max(if is_stuck { 1 } else { 2 });
            if is_needed {
                const { Rule::unfit(&[]) }
            } else {
                const { Rule::unfit(&[Held, Lossy, Unreachable]) }
            }
        }
        Duty::ReceiveReplica => {
            const RULE: Rule = Rule::unfit(&[Cordoned]).avoiding(&[
                Low,
                Slow,
                Lossy,
                Full,
                Hung,
                Unreachable,
                Drained,
            ]);
            RULE
        }
        Duty::ReceiveMove => {
            const RULE: Rule =
                Rule::unfit(&[Held, Lossy, Unreachable, Drained, Cordoned]).avoiding(&[Low, Full]);
            RULE
        }
        Duty::CatchUp => const { Rule::unfit(&[CopyPaused, Full, Hung]) },
        Duty::Replace => {
            const RULE: Rule =
                Rule::unfit(&[Unreported, Unsynced, Unscanned, Unconfirmed, Incomplete, Damaged]);
            RULE
        }
    };
    match conditions.worst_among(rule.unfit) {
        Some(condition) => Verdict::Unfit(condition),
        None => conditions.worst_among(rule.avoided).map_or(Verdict::Fit, Verdict::LastResort),
    }
}

/// Returns the first replica with the best verdict; `None` if all are unfit.
pub fn choose_leader(
    replicas: &[NodeId],
    duty: Duty,
    conditions_of: &dyn Fn(NodeId) -> ConditionSet,
) -> Option<NodeId> {
    let judged = replicas.iter().map(|id| (*id, judge(conditions_of(*id), duty)));
    let eligible = judged.filter(|(_, verdict)| verdict.is_eligible());
    eligible.min_by_key(|(_, verdict)| *verdict).map(|(id, _)| id)
}

/// The conditions that matter for one duty.
#[derive(Clone, Copy)]
struct Rule {
    unfit: ConditionSet,
    avoided: ConditionSet,
}

impl Rule {
    /// The conditions that rule out every duty.
    const ABSENT: ConditionSet = ConditionSet::of(&[
        ReplicaCondition::Offline,
        ReplicaCondition::Stopping,
        ReplicaCondition::Fenced,
    ]);

    const fn unfit(conditions: &[ReplicaCondition]) -> Self {
        let unfit = Self::ABSENT.union(ConditionSet::of(conditions));
        Self { unfit, avoided: ConditionSet::of(&[]) }
    }

    const fn avoiding(self, conditions: &[ReplicaCondition]) -> Self {
        Self { avoided: ConditionSet::of(conditions), ..self }
    }
}
