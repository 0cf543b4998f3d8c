use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};

use super::super::partition_waiters::PartitionWaiters;
use super::super::sweep::{max_follower_sweep_interval, sweep_interval};
use super::*;

fn key(partition: i32) -> FetchPartitionKey {
    FetchPartitionKey {
        topic_id: Uuid::ZERO,
        topic: "t".into(),
        partition: PartitionIndex(partition),
    }
}

/// A partition of a session that was opened with partitions from 0 on.
fn wanted(partition: i32, offset: i64) -> WantedPartition {
    let params = PartitionFetchParams {
        is_full: false,
        fetch_offset: Offset(offset),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        followed_epoch: None,
        max_bytes: 100,
        log_start_offset: Offset::NONE,
        high_watermark: Offset(i64::MAX),
    };
    WantedPartition { key: key(partition), params, slot: partition as usize }
}

/// A client must not be able to exhaust memory with partitions, which need not even exist.
#[test]
fn all_sessions_together_have_a_bound_of_partitions() {
    let sessions = FetchSessionCache::new(10);
    let now = Instant::now();
    let half: Vec<i32> = (0..MAX_PARTITIONS as i32 / 2).collect();
    let first = sessions.resolve(requested(0, 0, &half), now).unwrap();
    let FetchContext::Full(first, _) = first else { panic!("{first:?}") };
    let id = first.lock().id();
    assert!(matches!(sessions.resolve(requested(0, 0, &half), now), Ok(FetchContext::Full(..))));
    let one_more = sessions.resolve(requested(0, 0, &[1]), now);
    assert!(matches!(one_more, Ok(FetchContext::Sessionless(_))));
    let grown = sessions.resolve(requested(id, 1, &[-1]), now).map(|_| ());
    assert_eq!(grown, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert!(matches!(sessions.resolve(requested(0, 0, &[1]), now), Ok(FetchContext::Full(..))));
}

#[test]
fn a_session_releases_the_memory_of_many_forgotten_partitions() {
    let sessions = FetchSessionCache::new(1);
    let session = open(&sessions, &(0..1_000).collect::<Vec<_>>());
    let (id, forgotten) = (session.lock().id(), (2..1_000).map(key).collect());
    let request = FetchSessionRequest { forgotten, ..requested(id, 1, &[]) };
    sessions.resolve(request, Instant::now()).unwrap();
    sessions.resolve(requested(id, 2, &[7]), Instant::now()).unwrap();
    assert_eq!(sessions.usage.lock().partitions, 3);
    assert_eq!(indexes(&session.lock().active_partitions()), [0, 1, 7]);
}

fn requested(id: i32, epoch: i32, partitions: &[i32]) -> FetchSessionRequest {
    let wanted = partitions.iter().map(|p| wanted(*p, 0)).collect();
    FetchSessionRequest {
        id,
        epoch,
        by_id: false,
        wanted,
        forgotten: vec![],
        may_wait: true,
        max_sweep_interval: Duration::MAX,
        security_version: 0,
    }
}

fn open(sessions: &FetchSessionCache, partitions: &[i32]) -> Arc<Mutex<FetchSession>> {
    match sessions.resolve(requested(0, 0, partitions), Instant::now()) {
        Ok(FetchContext::Full(session, _)) => session,
        other => panic!("{other:?}"),
    }
}

fn indexes(partitions: &[WantedPartition]) -> Vec<i32> {
    partitions.iter().map(|wanted| wanted.key.partition.0).collect()
}

fn without_records(high_watermark: i64) -> PartitionUpdate {
    let offsets =
        SentOffsets { high_watermark: Offset(high_watermark), log_start_offset: Offset::ZERO };
    PartitionUpdate { offsets, has_records: false, must_include: false }
}

/// A wrong id or epoch must not give access to another client's session.
#[test]
fn ids_and_epochs_are_checked() {
    let sessions = FetchSessionCache::new(10);
    let session = open(&sessions, &[0, 1]);
    let id = session.lock().id();
    let now = Instant::now();
    let code = |requested| sessions.resolve(requested, now).err();
    assert_eq!(code(requested(id + 1, 1, &[])), Some(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert_eq!(code(requested(id, 2, &[])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    assert_eq!(code(requested(id, 1, &[])), None);
    assert_eq!(code(requested(id, 1, &[])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    let by_id = FetchSessionRequest { by_id: true, ..requested(id, 2, &[]) };
    assert_eq!(code(by_id), Some(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR));
}

#[test]
fn an_update_returns_whether_a_partition_has_changed() {
    let sessions = FetchSessionCache::new(10);
    let session = open(&sessions, &[0]);
    let mut session = session.lock();
    assert!(session.update(&wanted(0, 0), without_records(5)));
    assert!(!session.update(&wanted(0, 0), without_records(5)));
    assert!(session.update(&wanted(0, 0), without_records(6)));
    assert!(
        session.update(&wanted(0, 0), PartitionUpdate { has_records: true, ..without_records(6) })
    );
    assert!(
        session.update(&wanted(0, 0), PartitionUpdate { must_include: true, ..without_records(6) })
    );
    // The client must learn that the error is over, although the offsets are the same.
    assert!(session.update(&wanted(0, 0), without_records(6)));
    assert!(!session.update(&wanted(0, 0), without_records(6)));
}

/// This keeps a busy partition from starving the others.
#[test]
fn partitions_with_sent_records_move_to_the_end() {
    let sessions = FetchSessionCache::new(10);
    let session = open(&sessions, &[0, 1, 2]);
    session
        .lock()
        .update(&wanted(0, 0), PartitionUpdate { has_records: true, ..without_records(1) });
    assert_eq!(indexes(&session.lock().active_partitions()), [1, 2, 0]);
}

#[test]
fn forgetting_the_last_partition_closes_the_session() {
    let sessions = FetchSessionCache::new(10);
    let session = open(&sessions, &[0]);
    let id = session.lock().id();
    let ask = FetchSessionRequest { forgotten: vec![key(0)], ..requested(id, 1, &[]) };
    assert!(matches!(sessions.resolve(ask, Instant::now()), Ok(FetchContext::Sessionless(_))));
    assert_eq!(sessions.count(), 0);
}

#[test]
fn the_cache_is_bounded_and_evicts_the_idle() {
    let sessions = FetchSessionCache::new(1);
    let _first = open(&sessions, &[0]);
    let full = sessions.resolve(requested(0, 0, &[1]), Instant::now());
    assert!(matches!(full, Ok(FetchContext::Sessionless(_))));
    let later = Instant::now() + EVICT_AFTER * 2;
    assert!(matches!(sessions.resolve(requested(0, 0, &[1]), later), Ok(FetchContext::Full(..))));
}

#[test]
fn a_cancelled_fetch_closes_its_session() {
    let sessions = FetchSessionCache::new(10);
    let id = open(&sessions, &[0]).lock().id();
    sessions.begin_fetch(id).complete();
    assert_eq!(sessions.count(), 1);
    drop(sessions.begin_fetch(id));
    assert_eq!(sessions.count(), 0);
}

/// A session whose 600 partitions are all idle, at high watermark 0.
struct IdleSession {
    sessions: FetchSessionCache,
    session: Arc<Mutex<FetchSession>>,
    opened_at: Instant,
    /// The urgent and the deferred list of each partition.
    lists: Vec<[PartitionWaiters; 2]>,
}

impl IdleSession {
    fn new() -> Self {
        let sessions = FetchSessionCache::new(1);
        let session = open(&sessions, &(0..600).collect::<Vec<_>>());
        let opened_at = session.lock().used_at;
        let lists = (0..600).map(|_| Default::default()).collect();
        let idle = Self { sessions, session, opened_at, lists };
        for partition in 0..600 {
            idle.session.lock().update(&wanted(partition, 0), without_records(0));
            assert!(idle.mark_idle(&wanted(partition, 0), Some(0)));
        }
        idle
    }

    fn mark_idle(&self, wanted: &WantedPartition, high_watermark: Option<i64>) -> bool {
        let [urgent, deferred] = &self.lists[wanted.slot];
        let lists = WatchedLists { urgent: &[urgent], deferred: Some(deferred) };
        let offsets = high_watermark.map(|offset| without_records(offset).offsets);
        self.session.lock().mark_idle(wanted, lists, || offsets)
    }

    fn request(&self, wanted: &[WantedPartition]) -> FetchSessionRequest {
        let session = self.session.lock();
        let request = requested(session.id(), session.next_epoch, &[]);
        FetchSessionRequest { wanted: wanted.to_vec(), ..request }
    }

    /// Returns the partitions that a request visits, `after` the session was opened.
    fn visit(
        &self,
        request: FetchSessionRequest,
        after: Duration,
    ) -> (Vec<i32>, Option<IdlePartitions>) {
        match self.sessions.resolve(request, self.opened_at + after) {
            Ok(FetchContext::Incremental(_, wanted, idle)) => (indexes(&wanted), idle),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_fetch_visits_only_partitions_with_new_parameters_or_progress() {
    let idle = IdleSession::new();
    assert!(idle.visit(idle.request(&[]), Duration::ZERO).0.is_empty());
    idle.lists[7][0].wake();
    assert_eq!(idle.visit(idle.request(&[wanted(3, 1), wanted(4, 0)]), Duration::ZERO).0, [3, 7]);
}

#[tokio::test]
async fn a_waiting_fetch_learns_of_progress_in_a_skipped_partition_once() {
    let idle = IdleSession::new();
    let skipped = idle.visit(idle.request(&[]), Duration::ZERO).1.unwrap();
    for partition in [7, 7, 9] {
        idle.lists[partition][0].wake();
    }
    assert_eq!(skipped.changed().await, [wanted(7, 0), wanted(9, 0)]);
    assert!(idle.mark_idle(&wanted(9, 0), Some(0)));
    idle.lists[9][0].wake();
    assert_eq!(skipped.changed().await, [wanted(9, 0)], "its watcher was not armed again");
    assert_eq!(idle.visit(idle.request(&[]), Duration::ZERO).0, [7, 9]);
}

#[test]
fn a_partition_that_changed_since_its_read_stays_active() {
    let idle = IdleSession::new();
    idle.visit(idle.request(&[wanted(1, 1), wanted(2, 1)]), Duration::ZERO);
    assert!(!idle.mark_idle(&wanted(1, 1), None));
    assert!(!idle.mark_idle(&wanted(2, 0), Some(0)));
    assert_eq!(idle.visit(idle.request(&[]), Duration::ZERO).0, [1, 2]);
}

#[test]
fn changed_offsets_are_deferred_once_and_reported_at_the_timeout() {
    let idle = IdleSession::new();
    idle.lists[5][1].wake();
    assert!(idle.mark_idle(&wanted(6, 0), Some(1)));
    let (visited, skipped) = idle.visit(idle.request(&[]), Duration::ZERO);
    assert!(visited.is_empty(), "{visited:?}");
    assert_eq!(indexes(&skipped.unwrap().take_all_changed()), [5, 6]);
    assert!(!idle.mark_idle(&wanted(6, 0), Some(1)));
    assert!(idle.session.lock().update(&wanted(6, 0), without_records(1)));
    assert!(idle.mark_idle(&wanted(6, 0), Some(1)));
}

#[test]
fn deferred_offsets_are_reported_to_a_session_that_never_waits() {
    let idle = IdleSession::new();
    idle.lists[599][1].wake();
    assert!(idle.visit(idle.request(&[]), 2 * OFFSETS_DELAY).0.contains(&599));
}

#[test]
fn deferred_offsets_wait_for_the_next_records_of_a_partition_with_traffic() {
    let idle = IdleSession::new();
    let with_records = PartitionUpdate { has_records: true, ..without_records(0) };
    idle.session.lock().update(&wanted(599, 0), with_records);
    assert!(idle.mark_idle(&wanted(599, 0), Some(1)));
    assert!(!idle.visit(idle.request(&[]), 2 * OFFSETS_DELAY).0.contains(&599));
    assert!(idle.visit(idle.request(&[]), 4 * OFFSETS_DELAY).0.contains(&599));
}

#[test]
fn many_deferred_offsets_are_spread_over_responses() {
    let idle = IdleSession::new();
    idle.lists.iter().for_each(|[_, deferred]| deferred.wake());
    let mut counts = [0; 6];
    for count in &mut counts {
        let now = idle.opened_at + OFFSETS_DELAY;
        idle.session.lock().activate_changed(OFFSETS_DELAY, now, |_| *count += 1);
    }
    assert_eq!(counts, [128, 128, 128, 128, 88, 0]);
}

#[test]
fn rare_responses_do_not_hold_back_deferred_offsets() {
    let idle = IdleSession::new();
    idle.lists.iter().for_each(|[_, deferred]| deferred.wake());
    let mut counts = [0; 2];
    for (step, count) in (1..).zip(&mut counts) {
        let now = idle.opened_at + OFFSETS_DELAY * step;
        idle.session.lock().activate_changed(OFFSETS_DELAY, now, |_| *count += 1);
    }
    assert_eq!(counts, [128, 472]);
}

#[test]
fn all_partitions_are_visited_periodically_after_acl_changes_and_without_a_wait() {
    let count = |change: fn(&mut FetchSessionRequest), after| {
        let idle = IdleSession::new();
        let mut request = idle.request(&[]);
        change(&mut request);
        idle.visit(request, after).0.len()
    };
    assert_eq!(count(|_| {}, sweep_interval(600) / 2), 300);
    assert_eq!(count(|_| {}, sweep_interval(600)), 600);
    assert_eq!(count(|request| request.security_version = 1, Duration::ZERO), 600);
    assert_eq!(count(|request| request.may_wait = false, Duration::ZERO), 600);
}

/// A fetch that skips the sweep may wait in full before the next one records the follower.
#[test]
fn a_short_lag_time_makes_a_follower_sweep_in_time() {
    let idle = IdleSession::new();
    let (max_lag, max_wait) = (Duration::from_millis(600), Duration::from_millis(500));
    let max_sweep_interval = max_follower_sweep_interval(max_lag, max_wait);
    let request = FetchSessionRequest { max_sweep_interval, ..idle.request(&[]) };
    assert_eq!(idle.visit(request, (max_lag - max_wait) / 2).0.len(), 600);
}
