use super::*;

fn key(partition: i32) -> FetchPartitionKey {
    FetchPartitionKey {
        topic_id: Uuid::ZERO,
        topic: "t".into(),
        partition: PartitionIndex(partition),
    }
}

fn wanted(offset: i64) -> PartitionFetchParams {
    PartitionFetchParams {
        fetch_offset: Offset(offset),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        max_bytes: 100,
        log_start_offset: Offset::NONE,
        high_watermark: Offset(i64::MAX),
    }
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

fn requested(id: i32, epoch: i32, partitions: &[i32]) -> FetchSessionRequest {
    let wanted = partitions.iter().map(|p| (key(*p), wanted(0))).collect();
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
    assert!(session.update(&key(0), without_records(5)));
    assert!(!session.update(&key(0), without_records(5)));
    assert!(session.update(&key(0), without_records(6)));
    assert!(session.update(&key(0), PartitionUpdate { has_records: true, ..without_records(6) }));
    assert!(session.update(&key(0), PartitionUpdate { must_include: true, ..without_records(6) }));
    // The client must learn that the error is over, although the offsets are the same.
    assert!(session.update(&key(0), without_records(6)));
    assert!(!session.update(&key(0), without_records(6)));
}

/// This keeps a busy partition from starving the others.
#[test]
fn partitions_with_sent_records_move_to_the_end() {
    let sessions = FetchSessionCache::new(10);
    let session = open(&sessions, &[0, 1, 2]);
    session.lock().update(&key(0), PartitionUpdate { has_records: true, ..without_records(1) });
    let order: Vec<i32> = session.lock().wanted().iter().map(|(key, _)| key.partition.0).collect();
    assert_eq!(order, [1, 2, 0]);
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

/// A session whose 600 partitions are all idle.
struct IdleSession {
    sessions: FetchSessionCache,
    session: Arc<Mutex<FetchSession>>,
    lists: Vec<PartitionWaiters>,
}

impl IdleSession {
    fn new() -> Self {
        let sessions = FetchSessionCache::new(1);
        let session = open(&sessions, &(0..600).collect::<Vec<_>>());
        let lists: Vec<_> = (0..600).map(|_| PartitionWaiters::default()).collect();
        for (list, partition) in lists.iter().zip(0..) {
            session.lock().mark_idle(&key(partition), wanted(0), &[list], || true);
        }
        Self { sessions, session, lists }
    }

    fn request(&self, partitions: &[i32]) -> FetchSessionRequest {
        let session = self.session.lock();
        requested(session.id, session.next_epoch, partitions)
    }

    /// Returns the partitions that a request visits, `after` the last sweep.
    fn visit(
        &self,
        request: FetchSessionRequest,
        after: Duration,
    ) -> (Vec<i32>, Option<IdlePartitions>) {
        let now = self.session.lock().swept_at + after;
        match self.sessions.resolve(request, now) {
            Ok(FetchContext::Incremental(_, wanted, idle)) => {
                (wanted.iter().map(|(key, _)| key.partition.0).collect(), idle)
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_fetch_visits_only_partitions_that_were_named_or_made_progress() {
    let idle = IdleSession::new();
    assert!(idle.visit(idle.request(&[]), Duration::ZERO).0.is_empty());
    idle.lists[7].wake();
    assert_eq!(idle.visit(idle.request(&[3]), Duration::ZERO).0, [3, 7]);
}

#[tokio::test]
async fn a_waiting_fetch_learns_of_progress_in_a_skipped_partition_once() {
    let idle = IdleSession::new();
    let skipped = idle.visit(idle.request(&[]), Duration::ZERO).1.unwrap();
    for partition in [7, 7, 9] {
        idle.lists[partition].wake();
    }
    assert_eq!(skipped.changed().await, [(key(7), wanted(0)), (key(9), wanted(0))]);
    assert_eq!(idle.visit(idle.request(&[]), Duration::ZERO).0, [7, 9]);
}

#[test]
fn a_partition_that_changed_since_its_read_stays_active() {
    let idle = IdleSession::new();
    idle.visit(idle.request(&[1, 2]), Duration::ZERO);
    idle.session.lock().mark_idle(&key(1), wanted(0), &[&idle.lists[1]], || false);
    idle.session.lock().mark_idle(&key(2), wanted(5), &[&idle.lists[2]], || true);
    assert_eq!(idle.visit(idle.request(&[]), Duration::ZERO).0, [1, 2]);
}

#[test]
fn all_partitions_are_visited_periodically_after_acl_changes_and_without_a_wait() {
    let idle = IdleSession::new();
    let count = |request, after| idle.visit(request, after).0.len();
    assert_eq!(count(idle.request(&[]), sweep_interval(600)), 600);
    let changed_acls = || FetchSessionRequest { security_version: 1, ..idle.request(&[]) };
    assert_eq!(count(changed_acls(), Duration::ZERO), 600);
    assert_eq!(count(changed_acls(), Duration::ZERO), 0);
    assert_eq!(
        count(FetchSessionRequest { may_wait: false, ..changed_acls() }, Duration::ZERO),
        600
    );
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
