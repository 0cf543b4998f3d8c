//! The checker finds each anomaly of a queue in a small history, and accepts what at-least-once
//! delivery allows.
//!
//! A delivery is written as its offset, its times in milliseconds (requested, received, decided,
//! and confirmed or `?`), its delivery count and its action.

use milena_nemesis::history::queue::DropReason::{self, Deleted, DeliveryLimit, Rejected};
use milena_nemesis::history::queue::GroupKind::{self, DeadLetters, Defaults, Ordered, Plain};
use milena_nemesis::history::queue::QueueAnomaly::{self, *};
use milena_nemesis::history::queue::{
    Action, DELIVERY_LIMIT, Delivery, Job, QueueHistory, QueueRules, StoredJob, check,
};

const JOB: Job = Job { serial: 0, key: Some(1), due_ms: 0, releases: 0, outcome: Action::Accept };
const OTHER: Job = Job { serial: 1, ..JOB };

struct Case(QueueHistory, QueueRules);

fn stored(job: Job, ms: u64) -> StoredJob {
    StoredJob { job, timestamp: ms * 1000, digest: 0 }
}

fn queue(group: GroupKind, jobs: &[Job], deliveries: &str) -> Case {
    let parse = |text: &str| {
        let words: Vec<&str> = text.split(' ').collect();
        let at = |index: usize| words[index].parse::<u64>().ok().map(|ms| ms * 1000);
        let offset: usize = words[0].parse().unwrap();
        Delivery {
            worker: "worker",
            position: (0, offset as i64),
            job: jobs[offset],
            digest: Some(0),
            count: words[5].parse().unwrap(),
            action: Action::parse(words[6]).unwrap(),
            requested_at: at(1).unwrap(),
            received_at: at(2).unwrap(),
            decided_at: at(3).unwrap(),
            confirmed_at: at(4),
        }
    };
    let log = (0..).zip(jobs).map(|(offset, job)| ((0, offset), stored(*job, 0))).collect();
    let deliveries = [(group, deliveries.split_terminator(", ").map(parse).collect())].into();
    Case(QueueHistory { log, deliveries, ..QueueHistory::default() }, QueueRules::default())
}

fn one(deliveries: &str) -> Case {
    queue(DeadLetters, &[JOB], deliveries)
}

fn two(deliveries: &str) -> Case {
    queue(Ordered, &[JOB, OTHER], deliveries)
}

fn accepted() -> Case {
    one("0 1 2 3 4 1 accept")
}

impl Case {
    fn with<T>(mut self, change: impl FnOnce(&mut QueueHistory) -> T) -> Self {
        change(&mut self.0);
        self
    }

    fn with_dead_letter(self, copy: Job) -> Self {
        self.with(|it| it.dead_letters.insert((DeadLetters, (0, 0)), copy))
    }

    /// The counts of the only group, each from a partition of its own.
    fn with_drops(mut self, reasons: &[DropReason]) -> Self {
        let group = *self.0.deliveries.keys().next().unwrap();
        for (partition, reason) in reasons.iter().enumerate() {
            self.0.drops.entry(group).or_default().note(&partition.to_string(), *reason, 1);
        }
        Self(self.0, QueueRules { has_drop_counts: true, ..self.1 })
    }

    /// The first job is deleted at this time in milliseconds.
    fn with_deletion(self, ms: u64) -> Self {
        self.with(|it| it.deletions.push(((0, 1), ms * 1000)))
    }

    fn with_deposed_leaders(self) -> Self {
        Self(self.0, QueueRules { has_deposed_leaders: true, ..self.1 })
    }

    #[track_caller]
    fn shows(self, expected: &[QueueAnomaly]) {
        assert_eq!(check(&self.0, &self.1).kinds(), expected);
    }
}

#[test]
fn a_job_may_return_until_its_acceptance_is_confirmed() {
    accepted().shows(&[]);
    one("0 1 2 3 4 1 release, 0 3 5 6 7 2 accept").shows(&[]);
    one("0 1 2 3 ? 1 accept").shows(&[]);
    one("0 1 2 3 ? 1 accept, 0 5 6 7 8 2 accept").shows(&[]);
    one("0 1 2 2 ? 1 abandon, 0 3 4 5 6 2 accept").shows(&[]);
}

#[test]
fn a_job_must_be_accepted_or_become_a_dead_letter() {
    one("").shows(&[Unfinished]);
    one("0 1 2 3 4 5 release").shows(&[Unfinished]);
    one("0 1 2 3 4 1 reject").shows(&[Unfinished]);
    one("0 1 2 3 4 1 reject").with_dead_letter(JOB).shows(&[]);
    one("0 1 2 3 4 1 reject").with_dead_letter(OTHER).shows(&[AlteredCopy]);
    accepted().with_dead_letter(JOB).shows(&[AcceptedWithDeadLetter]);
}

#[test]
fn a_dropped_job_must_be_counted_with_its_reason() {
    let rejected = || queue(Plain, &[JOB], "0 1 2 3 4 1 reject");
    rejected().with_drops(&[Rejected]).shows(&[]);
    rejected().with_drops(&[]).shows(&[Uncounted]);
    rejected().with_drops(&[DeliveryLimit, Deleted]).shows(&[Uncounted]);
    let poison = [Job { releases: DELIVERY_LIMIT, ..JOB }];
    queue(Plain, &poison, "0 1 2 3 4 1 release").with_drops(&[DeliveryLimit]).shows(&[]);
    queue(Plain, &poison, "0 1 2 3 4 1 release").with_drops(&[Rejected]).shows(&[Uncounted]);
    one("").with_deletion(1).with_drops(&[Deleted]).shows(&[]);
    one("").with_deletion(1).with_drops(&[]).shows(&[Uncounted]);
}

#[test]
fn each_count_covers_one_job() {
    let unseen = || queue(Defaults, &[JOB, OTHER], "").with_deletion(1);
    unseen().with_drops(&[DeliveryLimit, Deleted]).shows(&[]);
    unseen().with_drops(&[DeliveryLimit, DeliveryLimit]).shows(&[]);
    unseen().with_drops(&[DeliveryLimit]).shows(&[Uncounted]);
    unseen().with_drops(&[Deleted, Deleted]).shows(&[Uncounted]);
}

#[test]
fn a_count_does_not_excuse_a_job_that_had_no_reason_to_be_dropped() {
    queue(Plain, &[JOB], "").with_drops(&DropReason::ALL).shows(&[Unfinished]);
    one("0 1 2 3 4 1 reject").with_drops(&DropReason::ALL).shows(&[Unfinished]);
}

#[test]
fn a_restart_excuses_only_the_counts_that_it_may_have_taken() {
    let restarted = |from_ms: u64| {
        let rejected = queue(Plain, &[JOB], "0 1 2 3 4 1 reject").with_drops(&[]);
        rejected.with(|it| it.unobserved.push(from_ms * 1000..9000))
    };
    restarted(3).shows(&[]);
    restarted(5).shows(&[Uncounted]);
}

#[test]
fn a_deletion_unblocks_a_key() {
    two("1 5 6 7 8 1 accept").with_deletion(4).shows(&[]);
    two("1 5 6 7 8 1 accept").with_deletion(7).shows(&[Overtaken]);
}

#[test]
fn a_finished_job_may_not_return() {
    for group in [Plain, DeadLetters, Ordered] {
        let twice = queue(group, &[JOB], "0 1 2 3 4 1 accept, 0 5 6 7 8 2 accept");
        twice.with_deposed_leaders().shows(&[AcceptedTwice, Repeated]);
    }
    one("0 1 2 3 4 1 reject, 0 5 6 7 8 2 release").with_dead_letter(JOB).shows(&[Repeated]);
}

#[test]
fn a_second_acceptance_may_succeed_only_after_its_lock_has_expired() {
    one("0 2001 2002 2003 2004 2 accept, 0 0 2005 2006 2007 1 accept").shows(&[]);
    one("0 1 2 3 4 2 accept, 0 0 5 6 7 1 accept").shows(&[AcceptedTwice]);
}

#[test]
fn only_a_deposed_leader_may_deliver_a_job_after_its_successor() {
    let again = |at| two(&format!("0 1 2 3 ? 1 accept, 1 4 5 6 7 1 accept, 0 8 9 9 {at} 2 accept"));
    again("9").with_deposed_leaders().shows(&[Repeated]);
    again("?").with_deposed_leaders().shows(&[]);
    again("?").shows(&[Repeated]);
}

#[test]
fn a_job_has_one_holder_until_its_lock_expires() {
    one("0 1 2 6 7 1 accept, 0 3 4 5 ? 2 release").shows(&[HeldByTwo]);
    one("0 1 2 6 ? 1 accept, 0 3 4 5 6 2 accept").shows(&[]);
}

#[test]
fn a_stored_release_raises_the_delivery_count() {
    one("0 1 2 3 4 3 release, 0 5 6 7 8 2 accept").shows(&[FallingCount]);
    one("0 1 2 3 4 1 release, 0 5 6 7 ? 2 release, 0 8 9 9 9 2 accept").shows(&[]);
}

#[test]
fn a_successor_may_arrive_before_a_confirmation_but_not_after_a_release() {
    two("0 1 2 3 5 1 reject, 1 1 4 6 7 1 accept").shows(&[]);
    two("0 1 2 3 4 1 release, 1 5 6 7 8 1 accept").shows(&[Unfinished, Overtaken]);
}

#[test]
fn only_jobs_of_one_key_and_partition_may_not_be_held_at_once() {
    let at_once = "0 1 2 4 5 1 accept, 1 1 3 4 5 1 accept";
    let with_keys = |keys: [_; 2]| queue(Ordered, &keys.map(|key| Job { key, ..JOB }), at_once);
    two(at_once).shows(&[Overtaken]);
    with_keys([Some(0), Some(0)]).shows(&[Overtaken]);
    with_keys([Some(1), Some(2)]).shows(&[]);
    with_keys([None, None]).shows(&[]);
    queue(Plain, &[JOB, OTHER], at_once).shows(&[]);
    let apart = two(at_once).with(|it| {
        it.log = [((0, 0), stored(JOB, 0)), ((1, 1), stored(OTHER, 0))].into();
        it.deliveries.get_mut(&Ordered).unwrap()[1].position = (1, 1);
    });
    apart.shows(&[]);
}

#[test]
fn an_exhausted_job_unblocks_its_key_and_may_not_return() {
    let jobs = [Job { releases: DELIVERY_LIMIT, ..JOB }, OTHER];
    let exhausted = "0 1 2 3 4 1 release, 1 5 6 7 8 1 accept";
    queue(Ordered, &jobs, exhausted).shows(&[]);
    queue(Ordered, &jobs, &format!("{exhausted}, 0 9 9 9 9 2 release")).shows(&[Repeated]);
}

#[test]
fn a_job_may_not_be_early() {
    queue(Plain, &[Job { due_ms: 2, ..JOB }], "0 1 2 3 4 1 accept").shows(&[]);
    queue(Plain, &[Job { due_ms: 3, ..JOB }], "0 1 2 3 4 1 accept").shows(&[Early]);
}

#[test]
fn deliveries_writes_and_reads_must_match_the_log() {
    accepted().with(|it| it.log.clear()).shows(&[Misread]);
    accepted().with(|it| it.log.insert((0, 0), stored(OTHER, 0))).shows(&[Misread]);
    accepted().with(|it| it.log.get_mut(&(0, 0)).unwrap().digest = 1).shows(&[Misread]);
    accepted().with(|it| it.note_record((0, 0), stored(OTHER, 0))).shows(&[Misread]);
    accepted().with(|it| it.acknowledged.push(((0, 0), JOB))).shows(&[]);
    accepted().with(|it| it.acknowledged.push(((0, 0), OTHER))).shows(&[LostWrite]);
    assert_eq!(two("").0.vanished_in(&one("").0), [OTHER]);
}

#[test]
fn each_job_is_copied_unchanged_and_on_time_at_least_once() {
    let due = Job { due_ms: 2, ..JOB };
    let copied = |copies: &[StoredJob]| {
        let Case(mut history, rules) = queue(Plain, &[due], "0 1 2 3 4 1 accept");
        history.copies.extend((0..).zip(copies).map(|(offset, copy)| ((0, offset), *copy)));
        Case(history, QueueRules { has_target: true, ..rules })
    };
    copied(&[stored(due, 2), stored(due, 5)]).shows(&[]);
    copied(&[stored(due, 1)]).shows(&[EarlyCopy]);
    copied(&[stored(Job { key: None, ..due }, 2)]).shows(&[LostCopy, AlteredCopy]);
}
