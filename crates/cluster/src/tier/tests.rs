use milena_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp, Uuid};

use super::*;

fn writer(incarnation: u32, epoch: i32) -> Writer {
    Writer { fence: Fence { incarnation, leader_epoch: LeaderEpoch(epoch) }, id: 7 }
}

fn claim() -> Change {
    Change::Claim { topic: "orders".to_owned() }
}

fn history(entries: &[(i32, i64)]) -> Vec<EpochStart> {
    let entry =
        |&(epoch, start)| EpochStart { epoch: LeaderEpoch(epoch), start_offset: Offset(start) };
    entries.iter().map(entry).collect()
}

fn object(generation: u64, base: i64, end: i64) -> TierObject {
    TierObject {
        id: ObjectId { generation, nonce: (base * 1000 + end) as u64 },
        base_offset: Offset(base),
        end_offset: Offset(end),
        producers_bytes: 10,
        ..TierObject::default()
    }
}

fn append(objects: &[TierObject]) -> Change {
    Change::Append { objects: objects.to_vec(), epochs: history(&[(1, 0), (2, 15), (3, 15)]) }
}

fn commit(manifest: &Manifest, change: &Change) -> Manifest {
    manifest.apply(writer(0, 3), change).unwrap().unwrap()
}

/// Offsets 0 to 20 in two objects; epoch 3 starts at 15.
fn uploaded() -> Manifest {
    commit(&commit(&Manifest::default(), &claim()), &append(&[object(1, 0, 10), object(1, 10, 20)]))
}

#[test]
fn a_claim_fences_earlier_leaders_and_clusters() {
    let restored = uploaded().apply(writer(1, 0), &claim()).unwrap().unwrap();
    let fenced = Err(ChangeError::Fenced(writer(1, 0).fence));
    assert_eq!(restored.apply(writer(0, 3), &append(&[object(1, 20, 30)])), fenced);
    assert_eq!(restored.apply(writer(0, 9), &claim()), fenced);
}

#[test]
fn a_note_replaces_an_earlier_one_about_the_same_transaction() {
    let (producer_id, first_offset) = (ProducerId(1), Offset(4));
    let abort = AbortedRange { producer_id, first_offset, last_offset: Offset(25) };
    let aborted = commit(&uploaded(), &Change::Abort { transactions: vec![abort] });
    let note = AbortedRange::committed(first_offset, Offset(19));
    assert_eq!(commit(&aborted, &Change::Abort { transactions: vec![note] }).aborted, [note]);
}

#[test]
fn a_repeated_change_has_no_effect() {
    let old = vec![object(1, 0, 10).id, object(1, 10, 20).id];
    for change in [
        append(&[object(1, 20, 30)]),
        Change::Expire { log_start: Offset(12) },
        Change::Replace { old, new: vec![object(1, 0, 20)], compacted_end: Offset(20) },
        Change::Cut { end_offset: Offset(15) },
        Change::Clear { log_start: Offset(5) },
        Change::EndGeneration { generation: 1 },
    ] {
        assert_eq!(
            commit(&uploaded(), &change).apply(writer(0, 3), &change),
            Ok(None),
            "{change:?}"
        );
    }
}

#[test]
fn an_object_that_a_sweep_may_delete_cannot_be_committed() {
    let pending = object(1, 20, 30);
    let found = vec![object(1, 0, 10).id, pending.id];
    assert_eq!(uploaded().garbage(found.clone()), []);
    let next = commit(&uploaded(), &Change::EndGeneration { generation: 1 });
    assert_eq!(next.garbage(found), [pending.id]);
    assert_eq!(next.apply(writer(0, 3), &append(&[pending])), Err(ChangeError::Outdated));
}

#[test]
fn objects_of_another_lineage_are_rejected() {
    let epochs = history(&[(1, 0), (4, 17)]);
    let change = Change::Append { objects: vec![object(1, 20, 30)], epochs };
    assert_eq!(uploaded().apply(writer(0, 3), &change), Err(ChangeError::Diverged(Offset(15))));
}

#[test]
fn expiry_keeps_the_object_and_the_epoch_of_the_log_start() {
    let next = commit(&uploaded(), &Change::Expire { log_start: Offset(16) });
    assert_eq!((next.objects, next.epochs), (vec![object(1, 10, 20)], history(&[(3, 15)])));
}

#[test]
fn a_cut_keeps_the_first_records_of_an_object_but_not_its_producer_state() {
    let next = commit(&uploaded(), &Change::Cut { end_offset: Offset(15) });
    assert_eq!(next.objects[1].end_offset, Offset(15));
    assert_eq!(next.newest_with_producers(), Some(&object(1, 0, 10)));
}

#[test]
fn logs_are_compared_by_their_epochs() {
    let decide = |log_start, local_start, end, epochs: &[(i32, i64)]| {
        let log = LocalLog {
            log_start: Offset(log_start),
            local_start: Offset(local_start),
            end_offset: Offset(end),
            epochs: &history(epochs),
        };
        reconcile(&uploaded(), &log)
    };
    let same = [(1, 0), (3, 15)];
    assert_eq!(decide(0, 20, 25, &same), Reconciliation::Continue);
    assert_eq!(decide(30, 30, 30, &[]), Reconciliation::Continue);
    assert_eq!(decide(0, 0, 18, &same), Reconciliation::Diverged(Offset(18)));
    assert_eq!(decide(0, 0, 25, &[(1, 0)]), Reconciliation::Diverged(Offset(15)));
    assert_eq!(decide(0, 0, 0, &[]), Reconciliation::Diverged(Offset(0)));
    let missing = Reconciliation::Missing { base_offset: Offset(20), end_offset: Offset(22) };
    assert_eq!(decide(0, 22, 25, &same), missing);
}

#[test]
fn the_start_of_an_empty_manifest_says_nothing_about_records_on_the_disk() {
    let expired = commit(&uploaded(), &Change::Expire { log_start: Offset(20) });
    let epochs = history(&[(10_004, 0)]);
    for end in [5, 25].map(Offset) {
        let log = LocalLog {
            log_start: Offset(0),
            local_start: Offset(0),
            end_offset: end,
            epochs: &epochs,
        };
        assert_eq!(reconcile(&expired, &log), Reconciliation::StaleStart);
        assert_eq!(uploaded_end(&expired, &log), Offset(0));
    }
    let cleared = commit(&expired, &Change::Clear { log_start: Offset(0) });
    assert_eq!((cleared.log_start, cleared.end_offset), (Offset(0), Offset(0)));
}

#[test]
fn a_leader_cuts_the_bucket_only_if_a_setting_says_so_and_the_disk_has_the_rest() {
    let careful = LeaderStanding {
        leadership_start: Offset(18),
        is_starting: true,
        may_overwrite: false,
        overrules_copy: false,
        prefers_availability: false,
    };
    let epochs = history(&[(1, 0), (3, 15), (4, 18)]);
    let verdict = |local_start, end, standing| {
        let (local_start, end_offset) = (Offset(local_start), Offset(end));
        let log = LocalLog { log_start: Offset(0), local_start, end_offset, epochs: &epochs };
        judge(&uploaded(), &log, standing)
    };
    assert_eq!(verdict(0, 18, careful), Ok(Verdict::AdoptBucket));
    assert_eq!(verdict(0, 25, careful), Err(Impasse::Contradicted(Offset(18))));
    let overruling = LeaderStanding { may_overwrite: true, overrules_copy: true, ..careful };
    assert_eq!(verdict(0, 18, overruling), Ok(Verdict::Cut(Offset(18))));
    for willing in [
        LeaderStanding { may_overwrite: true, ..careful },
        LeaderStanding { prefers_availability: true, ..careful },
    ] {
        assert_eq!(verdict(0, 25, willing), Ok(Verdict::Cut(Offset(18))));
        assert_eq!(verdict(19, 25, willing), Err(Impasse::Missing(Offset(18)..Offset(19))));
    }
}

fn found(generation: u64, base: i64, end: i64) -> FoundObject {
    let (entry, epochs) = (object(generation, base, end), history(&[(1, base)]));
    FoundObject { entry, epochs, ..FoundObject::default() }
}

fn rebuilt(objects: Vec<FoundObject>, is_compacted: bool) -> RebuiltManifest {
    let empty = Manifest { generation: 9, ..Manifest::default() };
    let rebuilt = rebuild_manifest(empty, objects, is_compacted);
    assert_eq!(rebuilt.manifest.check_invariants(), Ok(()));
    rebuilt
}

#[test]
fn a_rebuilt_manifest_lists_no_failed_upload_and_nothing_that_was_cut_off() {
    let cut = |object| FoundObject { was_cut: true, ..object };
    let objects = vec![
        found(1, 0, 7),
        found(2, 0, 10),
        cut(found(2, 10, 20)),
        cut(found(2, 20, 30)),
        found(3, 15, 17),
    ];
    let RebuiltManifest { manifest, missing, unused, .. } = rebuilt(objects, false);
    let ends: Vec<i64> = manifest.objects.iter().map(|object| object.end_offset.0).collect();
    assert_eq!((ends, missing), (vec![10, 15, 17], vec![]));
    assert_eq!(unused, [object(1, 0, 7).id, object(2, 20, 30).id]);
}

#[test]
fn a_gap_between_found_objects_is_a_loss_or_in_a_compacted_topic_a_doubt() {
    let objects = vec![found(1, 5, 10), found(1, 20, 30)];
    let gaps = [Offset(0)..Offset(5), Offset(10)..Offset(20)];
    assert_eq!(rebuilt(objects.clone(), false).missing, gaps);
    let compacted = rebuilt(objects, true);
    assert_eq!((compacted.manifest.objects.len(), compacted.unverified), (2, gaps.to_vec()));
}

#[test]
fn a_rebuilt_manifest_lists_the_transactions_that_a_restore_has_aborted() {
    let (mut first, mut second) = (found(1, 0, 10), found(2, 10, 20));
    for (id, aborts) in [(1, true), (2, false)] {
        first.open.insert(ProducerId(id), Offset(id));
        second.first_markers.insert(ProducerId(id), (Offset(9 + id), aborts));
    }
    let (producer_id, first_offset, last_offset) = (ProducerId(1), Offset(1), Offset(10));
    let aborted = rebuilt(vec![first, second], false).manifest.aborted;
    assert_eq!(aborted, [AbortedRange { producer_id, first_offset, last_offset }]);
}

/// Producer 1 has a transaction from offset 4 to a marker.
fn abort_at(marker: i64) -> AbortedRange {
    AbortedRange {
        producer_id: ProducerId(1),
        first_offset: Offset(4),
        last_offset: Offset(marker),
    }
}

#[test]
fn a_rebuilt_manifest_notes_the_marker_that_follows_a_cut() {
    for aborts in [true, false] {
        let (mut cut, mut next) = (found(1, 0, 12), found(2, 10, 20));
        cut.first_markers.insert(ProducerId(1), (Offset(11), !aborts));
        next.first_markers.insert(ProducerId(1), (Offset(15), aborts));
        cut.aborted.extend((!aborts).then_some(abort_at(11)));
        next.aborted.extend(aborts.then_some(abort_at(15)));
        let committed = AbortedRange::committed(Offset(4), Offset(15));
        let notes = rebuilt(vec![cut, next], false).manifest.aborted;
        assert_eq!(notes, [if aborts { abort_at(15) } else { committed }]);
    }
}

#[test]
fn a_rebuilt_manifest_does_not_commit_a_transaction_whose_abort_is_in_a_gap() {
    let (mut first, mut third) = (found(1, 0, 10), found(1, 20, 30));
    first.open.insert(ProducerId(1), Offset(4));
    first.aborted.push(abort_at(12));
    third.first_markers.insert(ProducerId(1), (Offset(25), false));
    assert_eq!(rebuilt(vec![first, third], true).manifest.aborted, []);
}

#[test]
fn a_checkpoint_does_not_vouch_for_a_shorter_manifest() {
    let (manifest, mut checkpoints) = (uploaded(), Checkpoints::default());
    for (end, at) in [(10, 100), (20, 200), (30, 300)] {
        let (end_offset, complete_at) = (Offset(end), Timestamp(at));
        let partition = TierPartition { topic_id: Uuid::from_u128(5), ..manifest.partition };
        checkpoints.add(Checkpoint { partition, log_start: Offset(0), end_offset, complete_at });
    }
    let partition = TierPartition { topic_id: Uuid::from_u128(5), ..manifest.partition };
    let complete_at = checkpoints.complete_at(&Manifest { partition, ..manifest });
    assert_eq!(checkpoints.restorable_as_of([complete_at].into_iter()), Some(Timestamp(200)));
    checkpoints.add(Checkpoint::of_coordinator(partition.index, 0, Timestamp(150)));
    assert_eq!(checkpoints.restorable_as_of([complete_at].into_iter()), Some(Timestamp(150)));
    assert_eq!(checkpoints.restorable_as_of([Timestamp::NONE].into_iter()), None);
}
