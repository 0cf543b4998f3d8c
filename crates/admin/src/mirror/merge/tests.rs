use milena_cluster::mirror::ledger::{KnownLag, TailCut};

use super::*;

const NOW: i64 = 100_000;

fn progress(partition: i32, leader_epoch: i32, end: i64, source_end: i64) -> PartitionProgress {
    PartitionProgress {
        partition,
        leader_epoch,
        log_end_offset: end,
        committed_offset: end,
        source_end: Some(source_end),
        current_at: Some(NOW - 2000),
        ..PartitionProgress::default()
    }
}

/// A coordinator that has read these ends of topic `t` so many milliseconds ago.
fn coordinator(ends: [i64; 2], age: i64) -> CoordinatorReport {
    CoordinatorReport {
        contacted_at: Some(NOW - age),
        error: (age > CONTACT_TIMEOUT_MS).then(|| "no route".to_owned()),
        source_ends: [("t".to_owned(), ends.map(Some).to_vec())].into(),
        ..CoordinatorReport::default()
    }
}

/// Merges the reports about a topic with two partitions. The first broker is the coordinator.
fn merged(
    phase: &MirrorPhase,
    coordinator: CoordinatorReport,
    brokers: &[&[PartitionProgress]],
) -> LinkStatus {
    let (mut reports, mut coordinator) = (MirrorReports::default(), Some(coordinator));
    for (id, partitions) in (1..).zip(brokers) {
        let topic = NodeTopic {
            partition_count: 2,
            entry: MirroredTopic { phase: phase.clone(), ..MirroredTopic::default() },
            partitions: partitions.to_vec(),
            ..NodeTopic::default()
        };
        let topics = [("t".to_owned(), topic)].into();
        let link = NodeLink { topics, coordinator: coordinator.take(), ..NodeLink::default() };
        let links = [("l".to_owned(), link)].into();
        reports.reports.push((NodeId(id), NodeMirrors { now: NOW, links, ..Default::default() }));
    }
    reports.overview().links.remove(0)
}

#[test]
fn the_leader_of_the_highest_epoch_counts() {
    let (old, new) = ([progress(0, 1, 3, 10), progress(1, 1, 5, 5)], [progress(0, 2, 8, 10)]);
    let status = merged(&MirrorPhase::Mirroring, coordinator([10, 5], 0), &[&old, &new]);
    let partitions = &status.topics[0].partitions;
    assert_eq!((partitions[0].leader, partitions[0].lag.seconds), (Some(2), Some(2.0)));
    assert_eq!(partitions[1].lag.seconds, Some(0.0));
    assert_eq!((status.lag.records, status.lag.is_lower_bound), (2, false));
}

#[test]
fn a_partition_without_a_report_is_not_healthy() {
    let status =
        merged(&MirrorPhase::Mirroring, coordinator([5, 5], 0), &[&[progress(0, 1, 5, 5)]]);
    assert_eq!((status.state, status.unknown_partitions), (MirrorState::Unknown, 1));
    assert_eq!((status.lag.is_lower_bound, status.lag.seconds), (true, None));
}

#[test]
fn hidden_topics_make_the_lag_a_lower_bound() {
    let links = [("l".to_owned(), NodeLink { hidden_topics: 2, ..NodeLink::default() })].into();
    let reports = vec![(NodeId(1), NodeMirrors { links, ..NodeMirrors::default() })];
    let status = MirrorReports { reports, failures: Vec::new() }.overview().links.remove(0);
    assert_eq!((status.hidden_topics, status.lag.is_lower_bound), (2, true));
}

#[test]
fn a_paused_partition_lags_behind_the_coordinators_ends() {
    let partitions = [progress(0, 1, 5, 5), progress(1, 1, 5, 5)];
    let status = merged(&MirrorPhase::Paused, coordinator([9, 5], 0), &[&partitions]);
    assert_eq!((status.state, status.lag.records), (MirrorState::Paused, 4));
}

#[test]
fn without_the_source_the_lag_is_a_lower_bound_that_ages() {
    let stale = |index| PartitionProgress { current_at: Some(40_000), ..progress(index, 1, 5, 5) };
    let silent = coordinator([5, 5], 60_000);
    let status = merged(&MirrorPhase::Mirroring, silent, &[&[stale(0), stale(1)]]);
    assert_eq!(status.state, MirrorState::Disconnected);
    let (seconds, current_at) = (Some(60.0), Some(40_000));
    assert_eq!(status.lag, MirrorLag { records: 0, is_lower_bound: true, seconds, current_at });
}

#[test]
fn a_diverged_partition_lags_from_where_it_differs() {
    let stop = Some(StopReason::Diverged { offset: 3 });
    let partitions = [PartitionProgress { stop, ..progress(0, 1, 9, 9) }, progress(1, 1, 5, 5)];
    let status = merged(&MirrorPhase::Mirroring, coordinator([7, 5], 0), &[&partitions]);
    assert_eq!((status.state, status.lag.records), (MirrorState::Stopped, 4));
    assert!(status.first_stop().unwrap().contains("resume l --topic t --truncate"));
}

#[test]
fn a_source_that_returns_shows_what_a_failover_has_lost() {
    let lag = Some(KnownLag { records: 1, current_at: None });
    let phase = MirrorPhase::Promoted(Promotion { is_failover: true, lag, ..Default::default() });
    let opened = |index| PartitionProgress { switch_offset: Some(5), ..progress(index, 1, 20, 0) };
    for (source, expected) in
        [(coordinator([5, 5], 60_000), (1, true)), (coordinator([8, 6], 0), (4, false))]
    {
        let status = merged(&phase, source, &[&[opened(0), opened(1)]]);
        let switch = status.topics[0].switch.unwrap();
        assert_eq!((switch.records_only_at_source, switch.is_lower_bound), expected);
        assert_eq!(status.state, MirrorState::FailedOver);
    }
}

#[test]
fn a_failover_loses_what_a_truncation_has_not_copied_again() {
    for (is_pending, end, lag) in [(true, 0, Some(107)), (false, 7, Some(100)), (false, 107, None)]
    {
        let cut =
            TailCut { offset: 107, end_offset: 150, leader_epoch: 1, is_pending, leader: None };
        let topic = NodeTopic {
            partition_count: 1,
            entry: MirroredTopic { cuts: [(0, cut)].into(), ..MirroredTopic::default() },
            partitions: vec![PartitionProgress { source_end: None, ..progress(0, 1, end, 0) }],
            ..NodeTopic::default()
        };
        let link = NodeLink { topics: [("t".to_owned(), topic)].into(), ..NodeLink::default() };
        let links = [("l".to_owned(), link)].into();
        let reports = vec![(NodeId(1), NodeMirrors { now: NOW, links, ..NodeMirrors::default() })];
        let status = MirrorReports { reports, failures: Vec::new() }.overview().links.remove(0);
        let is_named = status.truncation_warning().is_some_and(|it| it.contains("again: t-0."));
        assert_eq!(is_named.then_some(status.lag.records), lag, "at offset {end}");
        assert_eq!(status.lag.current_at.is_none(), is_named, "at offset {end}");
    }
}
