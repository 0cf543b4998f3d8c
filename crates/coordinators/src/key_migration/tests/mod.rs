//! Migrations between two logs in memory, read by the real group coordinator's offset store.

use bytes::Bytes;
use milena_cluster::coordinator::partition_for;
use milena_cluster::coordinator::{CoordinatorRecord, ProducerIdentity, ReplayedRecord};
use milena_protocol::coordinator_record::offset::{OffsetCommitKey, OffsetCommitValue};
use milena_protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use milena_protocol::partition::TopicPartition;

use super::*;
use crate::group::offsets::GroupOffsets;
use crate::group::record::{self as group_record, ClassicGroupRecord};
use crate::transaction::{self, TransactionMetadata, TransactionState};

mod simulation;

/// Its hash is negative: partition 39 in 0.1.0, and 9 in Kafka.
const ID: &str = "billing";
const TARGET: PartitionIndex = PartitionIndex(9);
const PARTITIONS: usize = 50;

#[derive(Clone)]
enum Stored {
    Record(MigrationRecord),
    Marker(ProducerIdentity, bool),
}

/// A log with one entry per batch.
#[derive(Clone, Default)]
struct Log(Vec<Stored>);

fn producer(id: i64, epoch: i16) -> ProducerIdentity {
    ProducerIdentity { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

impl Log {
    fn push(&mut self, at: i64, record: CoordinatorRecord, transaction: Option<ProducerIdentity>) {
        self.append(&[MigrationRecord { record, timestamp: Timestamp(at), transaction }]);
    }

    fn append(&mut self, records: &[MigrationRecord]) {
        self.0.extend(records.iter().cloned().map(Stored::Record));
    }

    fn commit(&mut self, at: i64, offset: i64, transaction: Option<ProducerIdentity>) {
        let key =
            OffsetCommitKey { group: ID.into(), topic: "t".into(), partition: PartitionIndex(0) };
        let value = OffsetCommitValue { offset: Offset(offset), ..Default::default() };
        self.push(at, group_record::offset(key, &value).unwrap(), transaction);
    }

    fn delete(&mut self, at: i64) {
        let tombstone = group_record::no_offset(&ID.into(), &"t".into(), PartitionIndex(0));
        self.push(at, tombstone.unwrap(), None);
    }

    /// A record of a consumer group's member, whose content does not matter.
    fn member(&mut self, at: i64, key_type: u8, member: u8) {
        let key = [&[0, key_type, 0, 7], ID.as_bytes(), &[0, 1, member]].concat();
        let value = Some(Bytes::from_static(b"value"));
        self.push(at, CoordinatorRecord { key: key.into(), value }, None);
    }

    fn transaction(&mut self, at: i64, producer: ProducerIdentity, state: TransactionState) {
        let partition = TopicPartition { topic: "t".into(), partition: PartitionIndex(0) };
        let metadata = TransactionMetadata {
            producer,
            last_epoch: ProducerEpoch::NONE,
            previous_producer_id: producer.id,
            next_producer_id: ProducerId::NONE,
            timeout_ms: 1000,
            state,
            partitions: [partition].into(),
            started_at: Timestamp(at),
            updated_at: Timestamp(at),
            client_version: 0,
        };
        self.push(at, transaction::record::record(&ID.into(), &metadata, 2), None);
    }

    fn entries(&self) -> impl Iterator<Item = LogEntry<'_>> {
        (0..).map(Offset).zip(&self.0).map(|(offset, stored)| match stored {
            Stored::Record(MigrationRecord { record, timestamp, transaction }) => {
                let (key, value) = (&record.key, record.value.as_deref());
                let record = ReplayedRecord { offset, transaction: *transaction, key, value };
                LogEntry::Record { record, batch_offset: offset, timestamp: *timestamp }
            }
            &Stored::Marker(producer, is_commit) => LogEntry::Marker { producer, is_commit },
        })
    }

    fn view(&self) -> MovedKeys {
        let mut view = MovedKeys::new(TARGET, PARTITIONS);
        self.entries().for_each(|entry| view.apply(entry));
        view
    }

    fn progress(&self) -> CopyProgress {
        let mut progress = CopyProgress::default();
        self.entries().for_each(|entry| progress.apply(entry));
        progress
    }

    fn copy_from(&mut self, kind: StateKind, source: &Self) {
        self.append(&plan_copy(kind, &source.view(), &self.view()));
    }

    fn end_copies(&mut self, source: &Self) {
        for mut copy in self.progress().open_copies() {
            source.entries().for_each(|entry| copy.apply(entry));
            self.0.extend(copy.is_commit().map(|is_commit| Stored::Marker(copy.copy(), is_commit)));
        }
    }

    /// The committed offset that a coordinator loads, and whether another is pending.
    fn loaded(&self) -> (Option<i64>, bool) {
        let mut offsets = GroupOffsets::default();
        for entry in self.entries() {
            match entry {
                LogEntry::Record { record, .. } => {
                    if let Some(ClassicGroupRecord::Offset(key, value)) =
                        group_record::read(record.key, record.value)
                    {
                        offsets.replay(&record, key, value);
                    }
                }
                LogEntry::Marker { producer, is_commit } => {
                    offsets.complete_transaction(producer, is_commit);
                }
            }
        }
        let stored = offsets.get(ID, &TopicPartition::new("t", PartitionIndex(0)));
        (stored.map(|it| it.value.offset.0), !offsets.undecided_places(ID).is_empty())
    }

    fn members(&self) -> Vec<(u8, u8)> {
        let live = self.view().committed.into_iter().filter(|(_, it)| it.value.is_some());
        live.map(|(key, _)| (key[1], key[key.len() - 1])).collect()
    }

    fn transactions(&self) -> Vec<(String, TransactionMetadata)> {
        let mut latest = std::collections::BTreeMap::new();
        for entry in self.entries() {
            if let LogEntry::Record { record, .. } = entry {
                let (id, state) = transaction::record::read(&record).unwrap();
                latest.insert(id.to_string(), state.unwrap());
            }
        }
        latest.into_iter().collect()
    }
}

#[test]
fn a_newer_commit_in_the_target_wins_over_a_higher_log_offset_in_the_source() {
    let (mut source, mut target) = (Log::default(), Log::default());
    (1..=300).for_each(|offset| source.commit(offset, offset, None));
    target.commit(400, 1000, None);
    target.copy_from(StateKind::Groups, &source);
    assert_eq!(target.loaded(), (Some(1000), false));
}

#[test]
fn a_deletion_in_the_target_is_not_undone() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.commit(1, 300, None);
    target.delete(2);
    target.copy_from(StateKind::Groups, &source);
    assert_eq!(target.loaded(), (None, false));
}

#[test]
fn a_deletion_in_the_source_wins_over_an_older_open_transaction_in_the_target() {
    let (mut source, mut target) = (Log::default(), Log::default());
    target.commit(1, 300, Some(producer(7, 0)));
    source.delete(2);
    target.copy_from(StateKind::Groups, &source);
    target.0.push(Stored::Marker(producer(7, 0), true));
    assert_eq!(target.loaded(), (None, false));
}

/// If the source compacted it during a crash, the next copy would not repeat the commit after it.
#[test]
fn a_deletion_is_not_copied_over_a_newer_open_transaction() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.delete(1);
    target.commit(2, 300, Some(producer(7, 0)));
    assert_eq!(plan_copy(StateKind::Groups, &source.view(), &target.view()), []);
}

#[test]
fn the_cleanup_of_the_source_never_deletes_a_copy() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.commit(1, 300, None);
    source.member(1, 5, b'a');
    target.copy_from(StateKind::Groups, &source);
    source.append(&plan_cleanup(&source.view()));
    assert!(!source.view().has_values());
    target.copy_from(StateKind::Groups, &source);
    assert_eq!((target.loaded(), target.members().len()), ((Some(300), false), 2));
}

#[test]
fn a_copied_transaction_gets_the_outcome_of_its_original() {
    for (is_commit, expected) in [(true, 20), (false, 10)] {
        let (mut source, mut target) = (Log::default(), Log::default());
        source.commit(1, 10, Some(producer(7, 0)));
        source.0.push(Stored::Marker(producer(7, 0), true));
        source.commit(2, 20, Some(producer(7, 0)));
        target.copy_from(StateKind::Groups, &source);
        target.append(&[completion_record(Timestamp(3))]);
        target.end_copies(&source);
        assert_eq!(target.loaded(), (Some(10), true));
        assert!(!target.progress().is_complete());
        source.0.push(Stored::Marker(producer(7, 1), is_commit));
        // The outcome of the producer's next transaction does not count.
        source.0.push(Stored::Marker(producer(7, 2), !is_commit));
        target.end_copies(&source);
        assert_eq!(target.loaded(), (Some(expected), false));
        assert!(target.progress().is_complete());
    }
}

#[test]
fn a_commit_after_the_copy_wins_over_a_copied_transaction_that_ends_later() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.commit(50, 20, Some(producer(7, 0)));
    target.copy_from(StateKind::Groups, &source);
    // The target's clock is behind.
    target.commit(10, 30, None);
    source.0.push(Stored::Marker(producer(7, 0), true));
    target.end_copies(&source);
    assert_eq!(target.loaded(), (Some(30), false));
}

#[test]
fn a_copy_that_is_interrupted_after_any_record_is_repeated_to_the_same_result() {
    let (mut source, mut before) = (Log::default(), Log::default());
    source.member(1, 5, b'a');
    source.member(2, 8, b'a');
    source.commit(3, 10, None);
    source.commit(4, 20, Some(producer(7, 0)));
    before.member(0, 5, b'z');
    before.commit(5, 30, Some(producer(8, 0)));
    let plan = plan_copy(StateKind::Groups, &source.view(), &before.view());
    for written in 0..=plan.len() {
        for (is_commit, expected) in [(true, 30), (false, 20)] {
            let (mut source, mut target) = (source.clone(), before.clone());
            target.append(&plan[..written]);
            target.copy_from(StateKind::Groups, &source);
            source.0.push(Stored::Marker(producer(7, 0), true));
            target.0.push(Stored::Marker(producer(8, 0), is_commit));
            target.end_copies(&source);
            assert_eq!(target.loaded(), (Some(expected), false), "after {written} records");
            assert_eq!(target.members()[1..], [(5, b'a'), (8, b'a')], "after {written} records");
        }
    }
}

#[test]
fn an_interrupted_copy_keeps_the_order_of_open_transactions_in_the_target() {
    let [mut committed, mut deleted, mut before] = [(); 3].map(|()| Log::default());
    before.commit(1, 5, None);
    committed.commit(2, 10, None);
    deleted.delete(2);
    before.commit(4, 20, Some(producer(7, 0)));
    // The clock has been set back.
    before.commit(3, 30, Some(producer(8, 0)));
    for (name, source) in [("commit", committed), ("deletion", deleted)] {
        let plan = plan_copy(StateKind::Groups, &source.view(), &before.view());
        for written in 0..=plan.len() {
            let mut target = before.clone();
            target.append(&plan[..written]);
            target.copy_from(StateKind::Groups, &source);
            target.0.extend([7, 8].map(|id| Stored::Marker(producer(id, 0), true)));
            assert_eq!(target.loaded(), (Some(30), false), "{name}, after {written} records");
        }
    }
}

#[test]
fn a_pending_commit_follows_a_copied_tombstone_that_the_source_has_compacted() {
    let (mut source, mut target) = (Log::default(), Log::default());
    target.commit(1, 10, Some(producer(7, 0)));
    source.delete(2);
    target.commit(3, 30, Some(producer(8, 0)));
    let plan = plan_copy(StateKind::Groups, &source.view(), &target.view());
    target.append(&plan[..2]);
    target.copy_from(StateKind::Groups, &Log::default());
    target.0.extend([7, 8].map(|id| Stored::Marker(producer(id, 0), true)));
    assert_eq!(target.loaded(), (Some(30), false));
}

#[test]
fn a_commit_that_ends_behind_an_interrupted_copy_is_restored() {
    for transaction in [None, Some(producer(7, 0))] {
        let (mut source, mut target) = (Log::default(), Log::default());
        source.commit(1, 10, transaction);
        target.commit(2, 20, Some(producer(7, 0)));
        let plan = plan_copy(StateKind::Groups, &source.view(), &target.view());
        target.append(&plan[..plan.len() - 1]);
        for log in [&mut source, &mut target] {
            log.0.push(Stored::Marker(producer(7, 0), true));
        }
        target.copy_from(StateKind::Groups, &source);
        target.end_copies(&source);
        assert_eq!(target.loaded(), (Some(20), false), "{transaction:?}");
    }
}

#[test]
fn timestamps_do_not_reorder_the_commits_of_a_key_that_was_never_copied() {
    let mut target = Log::default();
    target.commit(20, 10, Some(producer(7, 0)));
    // The clock has been set back.
    target.commit(10, 30, None);
    target.0.push(Stored::Marker(producer(7, 0), true));
    target.copy_from(StateKind::Groups, &Log::default());
    assert_eq!(target.loaded(), (Some(30), false));
}

#[test]
fn old_members_are_not_added_to_a_group_that_formed_again_in_the_target() {
    let (mut source, mut target) = (Log::default(), Log::default());
    for key_type in [5, 8] {
        source.member(1, key_type, b'a');
        target.member(2, key_type, b'b');
    }
    target.copy_from(StateKind::Groups, &source);
    assert_eq!(target.members(), [(5, b'b'), (8, b'b')]);
}

#[test]
fn a_member_that_continued_in_the_target_keeps_its_subscription() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.member(1, 5, b'a');
    source.member(1, 8, b'a');
    target.member(2, 8, b'a');
    target.copy_from(StateKind::Groups, &source);
    assert_eq!(target.members(), [(5, b'a'), (8, b'a')]);
}

#[test]
fn the_higher_producer_epoch_wins_whatever_the_timestamps_are() {
    for (of_source, of_target) in [((9, 3), (1, 4)), ((1, 4), (9, 3))] {
        let (mut source, mut target) = (Log::default(), Log::default());
        source.transaction(of_source.0, producer(7, of_source.1), TransactionState::Empty);
        target.transaction(of_target.0, producer(7, of_target.1), TransactionState::Empty);
        target.copy_from(StateKind::Transactions, &source);
        assert_eq!(target.transactions()[0].1.producer, producer(7, 4));
    }
}

#[test]
fn an_open_transaction_whose_id_has_a_new_producer_keeps_a_coordinator() {
    let (mut source, mut target) = (Log::default(), Log::default());
    source.transaction(1, producer(7, 3), TransactionState::Ongoing);
    target.transaction(2, producer(8, 0), TransactionState::Empty);
    target.copy_from(StateKind::Transactions, &source);
    let [(_, current), (id, orphan)] = &target.transactions()[..] else { panic!("two ids") };
    assert_eq!(current.producer, producer(8, 0));
    assert_eq!((orphan.producer, orphan.state), (producer(7, 3), TransactionState::Ongoing));
    assert_eq!(partition_for(id, PARTITIONS), TARGET);
}
