//! A set of conditions has the verdict of its worst member. So the choices among three replicas
//! with one condition each stand for all combinations.

use milena_protocol::ids::NodeId;

use super::ReplicaCondition::*;
use super::*;

const DUTIES: [Duty; 9] = [
    Duty::Lead,
    Duty::LeadUncleanly,
    Duty::TakeOver,
    Duty::StayInSync { others: 0, min_in_sync: 1 },
    Duty::StayInSync { others: 2, min_in_sync: 2 },
    Duty::ReceiveReplica,
    Duty::ReceiveMove,
    Duty::CatchUp,
    Duty::Replace,
];

/// The verdict for each of [`DUTIES`]: `.` is fit, `?` a last resort, and `x` unfit.
fn expected(condition: Option<ReplicaCondition>) -> &'static [u8; 9] {
    match condition {
        None => b".........",
        Some(Unreported | Unsynced | Unscanned | Unconfirmed) => b"........x",
        Some(Incomplete | Damaged) => b"........x",
        Some(OutOfSync) => b"x.x......",
        Some(Low) => b".....??..",
        Some(Slow) => b"?.?..?...",
        Some(Held) => b"....x.x..",
        Some(Lossy) => b"?.?.x?x..",
        Some(Unreachable) => b"?.x.x?x..",
        Some(CopyPaused) => b".......x.",
        Some(Full) => b"?.x..??x.",
        Some(Hung) => b"?.x..?.x.",
        Some(Drained) => b".....?x..",
        Some(Cordoned) => b".....xx..",
        Some(Offline | Stopping | Fenced) => b"xxxxxxxxx",
    }
}

/// Checks every set that adds some of `rest` to `set`.
fn check_supersets(column: usize, set: ConditionSet, worst: Verdict, rest: &[ReplicaCondition]) {
    assert_eq!(judge(set, DUTIES[column]), worst, "{set:?} for {:?}", DUTIES[column]);
    let mut rest = rest;
    while let [condition, later @ ..] = rest {
        // The conditions ascend, so this one is the worst so far.
        let worst = match (expected(Some(*condition))[column], worst) {
            (b'x', _) => Verdict::Unfit(*condition),
            (b'?', Verdict::Fit | Verdict::LastResort(_)) => Verdict::LastResort(*condition),
            _ => worst,
        };
        check_supersets(column, set.with_if(*condition, true), worst, later);
        rest = later;
    }
}

#[test]
fn every_set_of_conditions_has_the_verdict_of_its_worst() {
    assert!(ReplicaCondition::ALL.iter().map(|it| *it as usize).eq(0..=Fenced as usize));
    (0..DUTIES.len()).for_each(|column| {
        check_supersets(column, ConditionSet::default(), Verdict::Fit, &ReplicaCondition::ALL);
    });
}

#[test]
fn only_a_hung_replica_leaves_a_single_other_one_in_sync() {
    let stays = |disk, min_in_sync| {
        let duty = Duty::StayInSync { others: 1, min_in_sync };
        judge(ConditionSet::of(&[Held, disk]), duty).is_eligible()
    };
    assert_eq!([stays(Slow, 1), stays(Hung, 1), stays(Hung, 2)], [true, false, true]);
}

#[test]
fn the_first_of_the_best_eligible_replicas_is_chosen_among_any_three() {
    let (ids, count) = ([0, 1, 2].map(NodeId), ReplicaCondition::ALL.len() + 1);
    for case in 0..count.pow(3) {
        let digits = [case % count, case / count % count, case / count / count];
        let states = digits.map(|digit| ReplicaCondition::ALL.get(digit).copied());
        let state = |id: NodeId| states[id.0 as usize];
        for (column, duty) in DUTIES.into_iter().enumerate().take(3) {
            let mark = |id: &NodeId| expected(state(*id))[column];
            let fit = ids.into_iter().find(|id| mark(id) == b'.');
            let spare = ids.into_iter().filter(|id| mark(id) == b'?').min_by_key(|id| state(*id));
            let chosen = choose_leader(&ids, duty, &|id| ConditionSet::default().with(state(id)));
            assert_eq!(chosen, fit.or(spare), "{states:?} for {duty:?}");
        }
    }
}
