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
    let first = sessions.resolve(asked(0, 0, &half), now).unwrap();
    let FetchContext::Full(first, _) = first else { panic!("{first:?}") };
    let id = first.lock().id();
    assert!(matches!(sessions.resolve(asked(0, 0, &half), now), Ok(FetchContext::Full(..))));
    let one_more = sessions.resolve(asked(0, 0, &[1]), now);
    assert!(matches!(one_more, Ok(FetchContext::Sessionless(_))));
    let grown = sessions.resolve(asked(id, 1, &[-1]), now).map(|_| ());
    assert_eq!(grown, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert!(matches!(sessions.resolve(asked(0, 0, &[1]), now), Ok(FetchContext::Full(..))));
}

fn asked(id: i32, epoch: i32, partitions: &[i32]) -> FetchSessionRequest {
    let wanted = partitions.iter().map(|p| (key(*p), wanted(0))).collect();
    FetchSessionRequest { id, epoch, by_id: false, wanted, forgotten: vec![] }
}

fn open(sessions: &FetchSessionCache, partitions: &[i32]) -> Arc<Mutex<FetchSession>> {
    match sessions.resolve(asked(0, 0, partitions), Instant::now()) {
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
    let code = |asked| sessions.resolve(asked, now).err();
    assert_eq!(code(asked(id + 1, 1, &[])), Some(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert_eq!(code(asked(id, 2, &[])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    assert_eq!(code(asked(id, 1, &[])), None);
    assert_eq!(code(asked(id, 1, &[])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    let by_id = FetchSessionRequest { by_id: true, ..asked(id, 2, &[]) };
    assert_eq!(code(by_id), Some(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR));
}

#[test]
fn an_update_tells_whether_a_partition_has_changed() {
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
    let ask = FetchSessionRequest { forgotten: vec![key(0)], ..asked(id, 1, &[]) };
    assert!(matches!(sessions.resolve(ask, Instant::now()), Ok(FetchContext::Sessionless(_))));
    assert_eq!(sessions.count(), 0);
}

#[test]
fn the_cache_is_bounded_and_evicts_the_idle() {
    let sessions = FetchSessionCache::new(1);
    let _first = open(&sessions, &[0]);
    let full = sessions.resolve(asked(0, 0, &[1]), Instant::now());
    assert!(matches!(full, Ok(FetchContext::Sessionless(_))));
    let later = Instant::now() + EVICT_AFTER * 2;
    assert!(matches!(sessions.resolve(asked(0, 0, &[1]), later), Ok(FetchContext::Full(..))));
}
