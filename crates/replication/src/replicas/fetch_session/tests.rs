use std::future::poll_fn;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use milena_protocol::api::fetch::FetchPartition;
use milena_protocol::ids::{NodeId, Offset, PartitionIndex, Uuid};
use milena_storage::{DirectoryOptions, LogConfig, LogDirectory, RealDisk};

use super::super::sweep::{max_follower_sweep_interval, sweep_interval};
use super::session::OFFSETS_DELAY;
use super::*;

type Request = FetchSessionRequest<'static>;

static REQUESTERS: LazyLock<[Requester; 2]> = LazyLock::new(|| {
    [1, 2].map(|host| Requester::anonymous(IpAddr::V4(Ipv4Addr::new(127, 0, 0, host))))
});

/// Partitions and their fetch offsets.
fn wanted(partitions: impl IntoIterator<Item = (i32, i64)>) -> Vec<FetchTopic> {
    let partitions = partitions.into_iter().map(|(index, offset)| FetchPartition {
        partition: PartitionIndex(index),
        fetch_offset: Offset(offset),
        ..Default::default()
    });
    vec![FetchTopic { topic: "t".into(), partitions: partitions.collect(), ..Default::default() }]
}

fn forgotten(partitions: Range<i32>) -> Vec<FetchForgottenTopic> {
    let partitions = partitions.map(PartitionIndex).collect();
    vec![FetchForgottenTopic { topic: "t".into(), partitions, ..Default::default() }]
}

/// A follower's request.
fn requested(id: i32, epoch: i32, partitions: impl IntoIterator<Item = i32>) -> Request {
    let (replica, interest) = (NodeId(2), FetchInterest::LogEnd);
    Request {
        id,
        epoch,
        by_id: false,
        wanted: wanted(partitions.into_iter().map(|index| (index, 0))),
        forgotten: vec![],
        merges_repeats: false,
        may_wait: true,
        max_sweep_interval: Duration::MAX,
        requester: &REQUESTERS[0],
        access: FetchAccess { replica, is_impostor: false, security_version: 0, interest },
    }
}

/// Runs a whole fetch.
fn fetch<T>(
    sessions: &FetchSessionCache,
    request: Request,
    now: Instant,
    work: impl FnOnce(&mut FetchSession) -> T,
) -> Result<T, ErrorCode> {
    let (mut session, unanswered) = sessions.begin_fetch(request, now)?;
    let result = work(&mut session);
    session.remove_idle();
    unanswered.complete(session);
    Ok(result)
}

/// The session id of a request's response.
fn id_for(sessions: &FetchSessionCache, request: Request) -> Result<i32, ErrorCode> {
    fetch(sessions, request, Instant::now(), |session| session.id())
}

fn open(sessions: &FetchSessionCache, count: i32) -> i32 {
    id_for(sessions, requested(0, 0, 0..count)).unwrap()
}

fn active(session: &mut FetchSession) -> Vec<i32> {
    session.remove_idle();
    session.active().iter().map(|id| session.slot(*id).index.0).collect()
}

fn offsets(high_watermark: i64) -> SentOffsets {
    SentOffsets { high_watermark: Offset(high_watermark), log_start_offset: Offset::ZERO }
}

fn without_records(high_watermark: i64) -> PartitionUpdate {
    PartitionUpdate { offsets: offsets(high_watermark), has_records: false, must_include: false }
}

fn with_records(high_watermark: i64) -> PartitionUpdate {
    PartitionUpdate { has_records: true, ..without_records(high_watermark) }
}

/// A client must not be able to exhaust memory with partitions, which need not even exist.
#[test]
fn all_sessions_together_have_a_bound_of_partitions() {
    let max_bytes = 2 * (100 * SLOT_BYTES + TOPIC_BYTES + "t".len());
    let sessions = FetchSessionCache { max_bytes, ..FetchSessionCache::new(10) };
    assert_eq!([100, 100, 1].map(|count| open(&sessions, count)), [1, 2, 0]);
    let grown = id_for(&sessions, requested(1, 1, [-1]));
    assert_eq!(grown, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert_ne!(open(&sessions, 1), 0);
}

#[test]
fn the_names_of_topics_count_towards_the_bound() {
    let sessions = FetchSessionCache { max_bytes: 20_000, ..FetchSessionCache::new(10) };
    let with_long_name = |id, epoch| {
        let mut request = requested(id, epoch, [0]);
        request.wanted[0].topic = "n".repeat(30_000).into();
        id_for(&sessions, request)
    };
    assert_eq!(with_long_name(0, 0), Ok(0));
    let grown = with_long_name(open(&sessions, 1), 1);
    assert_eq!(grown, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
}

#[test]
fn a_session_releases_the_memory_of_many_forgotten_partitions() {
    let sessions = FetchSessionCache::new(1);
    let id = open(&sessions, 1_000);
    id_for(&sessions, Request { forgotten: forgotten(2..1_000), ..requested(id, 1, []) }).unwrap();
    assert_eq!(fetch(&sessions, requested(id, 2, [7]), Instant::now(), active), Ok(vec![0, 1, 7]));
    assert_eq!(sessions.usage.lock().bytes, 3 * SLOT_BYTES + TOPIC_BYTES + "t".len());
}

/// A wrong id or epoch must not give access to another client's session.
#[test]
fn ids_and_epochs_are_checked() {
    let sessions = FetchSessionCache::new(10);
    let id = open(&sessions, 2);
    let code = |requested| id_for(&sessions, requested).err();
    assert_eq!(code(requested(id + 1, 1, [])), Some(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
    assert_eq!(code(requested(id, 2, [])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    assert_eq!(code(requested(id, 1, [])), None);
    assert_eq!(code(requested(id, 1, [])), Some(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    let by_id = Request { by_id: true, ..requested(id, 2, []) };
    assert_eq!(code(by_id), Some(ErrorCode::FETCH_SESSION_TOPIC_ID_ERROR));
}

#[test]
fn the_next_epoch_is_valid_only_after_the_response() {
    let sessions = FetchSessionCache::new(10);
    let id = open(&sessions, 1);
    let next = || id_for(&sessions, requested(id, 2, []));
    let early = fetch(&sessions, requested(id, 1, []), Instant::now(), |_| next()).unwrap();
    assert_eq!((early, next()), (Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH), Ok(id)));
}

#[test]
fn an_update_returns_whether_a_partition_has_changed() {
    let sessions = FetchSessionCache::new(10);
    let (mut session, _fetch) = sessions.begin_fetch(requested(0, 0, [0]), Instant::now()).unwrap();
    assert!(session.update(SlotId(0), without_records(5)));
    assert!(!session.update(SlotId(0), without_records(5)));
    assert!(session.update(SlotId(0), without_records(6)));
    assert!(session.update(SlotId(0), with_records(6)));
    assert!(
        session.update(SlotId(0), PartitionUpdate { must_include: true, ..without_records(6) })
    );
    // The client must learn that the error is over, although the offsets are the same.
    assert!(session.update(SlotId(0), without_records(6)));
    assert!(!session.update(SlotId(0), without_records(6)));
}

/// This keeps a busy partition from starving the others.
#[test]
fn partitions_with_sent_records_move_to_the_end() {
    let (sessions, now) = (FetchSessionCache::new(10), Instant::now());
    let id = open(&sessions, 3);
    fetch(&sessions, requested(id, 1, []), now, |it| it.update(SlotId(0), with_records(1)))
        .unwrap();
    assert_eq!(fetch(&sessions, requested(id, 2, []), now, active), Ok(vec![1, 2, 0]));
}

#[test]
fn forgetting_the_last_partition_closes_the_session() {
    let sessions = FetchSessionCache::new(10);
    let request = Request { forgotten: forgotten(0..1), ..requested(open(&sessions, 1), 1, []) };
    assert_eq!(id_for(&sessions, request), Ok(0));
    assert_eq!(sessions.count(), 0);
}

#[test]
fn the_cache_is_bounded_and_evicts_the_idle() {
    let sessions = FetchSessionCache::new(1);
    assert_eq!([open(&sessions, 1), open(&sessions, 1)], [1, 0]);
    let later = Instant::now() + EVICT_AFTER * 2;
    assert_eq!(fetch(&sessions, requested(0, 0, [1]), later, |it| it.id()), Ok(2));
}

#[test]
fn a_cancelled_fetch_closes_its_session() {
    let sessions = FetchSessionCache::new(10);
    let id = open(&sessions, 1);
    assert_eq!(sessions.count(), 1);
    drop(sessions.begin_fetch(requested(id, 1, []), Instant::now()));
    assert_eq!(sessions.count(), 0);
}

/// A follower's session whose 600 slots are all idle, at high watermark 0.
struct IdleSession {
    sessions: FetchSessionCache,
    opened_at: Instant,
    /// Those of the first slots. The other slots share the last one.
    partitions: [Arc<Partition>; 3],
    _disk: (LogDirectory, tempfile::TempDir),
}

impl IdleSession {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let options = DirectoryOptions { runs_threads: false, ..DirectoryOptions::new(NodeId(1)) };
        let directory = LogDirectory::open(root.path(), options, Arc::new(RealDisk)).unwrap();
        let partitions = [0, 1, 2].map(PartitionIndex).map(|index| {
            let log =
                directory.open_log("t", Uuid::from_u128(9 << 64), index, LogConfig::default());
            Arc::new(Partition::led_alone(directory.id(), log.unwrap()))
        });
        let (sessions, opened_at) = (FetchSessionCache::new(1), Instant::now());
        let idle = Self { sessions, opened_at, partitions, _disk: (directory, root) };
        idle.fetch(requested(0, 0, 0..600), Duration::ZERO, |session| {
            for id in (0..600).map(SlotId) {
                session.set_partition(id, Ok(Arc::clone(&idle.partitions[id.0.min(2) as usize])));
                session.update(id, without_records(0));
            }
            session.watch_active();
            assert!((0..600).all(|slot| session.mark_idle(SlotId(slot), offsets(0))));
        });
        idle
    }

    fn request(&self, partitions: impl IntoIterator<Item = (i32, i64)>) -> Request {
        let epoch = self.sessions.shard(1).lock().get(&1).unwrap().next_epoch;
        Request { wanted: wanted(partitions), ..requested(1, epoch, []) }
    }

    /// Runs a fetch, `after` the session was opened.
    fn fetch<T>(
        &self,
        request: Request,
        after: Duration,
        work: impl FnOnce(&mut FetchSession) -> T,
    ) -> T {
        fetch(&self.sessions, request, self.opened_at + after, work).unwrap()
    }

    /// Begins a fetch that names no partition.
    fn begin(&self) -> (Box<FetchSession>, UnansweredFetch<'_>) {
        self.sessions.begin_fetch(self.request([]), self.opened_at).unwrap()
    }

    fn visited_after(&self, after: Duration) -> Vec<i32> {
        self.fetch(self.request([]), after, active)
    }

    /// Acknowledges a record of some partitions, which is not committed yet.
    fn acknowledge(&self, partitions: Range<i32>) {
        self.fetch(self.request(partitions.clone().map(|it| (it, 1))), Duration::ZERO, |session| {
            partitions.for_each(|it| assert!(session.mark_idle(SlotId(it as u32), offsets(0))));
        });
    }

    fn wake(&self, partition: usize) {
        self.partitions[partition].log_end_waiters().wake();
    }

    /// The session's references to a partition, and its entries in that partition's list.
    fn ties(&self, partition: usize) -> (usize, usize) {
        let partition = &self.partitions[partition];
        (Arc::strong_count(partition) - 1, partition.log_end_waiters().count())
    }
}

#[test]
fn a_fetch_visits_only_partitions_with_new_parameters_or_progress() {
    let idle = IdleSession::new();
    assert!(idle.visited_after(Duration::ZERO).is_empty());
    idle.wake(1);
    assert_eq!(idle.fetch(idle.request([(3, 1), (4, 0)]), Duration::ZERO, active), [1, 3]);
}

#[tokio::test]
async fn a_waiting_fetch_learns_of_progress_in_a_skipped_partition_once() {
    let idle = IdleSession::new();
    let (mut session, _fetch) = idle.begin();
    for woken in [&[0, 0, 1][..], &[1]] {
        woken.iter().for_each(|partition| idle.wake(*partition));
        poll_fn(|context| session.poll_progress(context)).await;
        session.resume(false, idle.opened_at);
        assert_eq!(active(&mut session), [0, 1]);
        assert!(session.mark_idle(SlotId(1), offsets(0)));
        assert_eq!(active(&mut session), [0]);
    }
}

#[test]
fn a_partition_that_changed_during_its_visit_is_visited_again() {
    let idle = IdleSession::new();
    idle.fetch(idle.request([(1, 1)]), Duration::ZERO, |session| {
        idle.wake(1);
        assert!(session.mark_idle(SlotId(1), offsets(0)));
    });
    assert_eq!(idle.visited_after(Duration::ZERO), [1]);
}

/// DeleteRecords waits for the followers, and a sweep takes seconds.
#[test]
fn deleting_records_signals_a_follower() {
    let idle = IdleSession::new();
    idle.partitions[1].delete_records_before(Offset::ZERO).unwrap();
    assert_eq!(idle.visited_after(Duration::ZERO), [1]);
}

/// A follower that has left the ISR can return only if its fetches are recorded.
#[test]
fn a_signal_puts_a_followers_membership_in_doubt() {
    let idle = IdleSession::new();
    let (mut session, _fetch) = idle.begin();
    session.set_in_sync(SlotId(1), true);
    idle.wake(1);
    session.resume(false, idle.opened_at);
    assert!(!session.slot(SlotId(1)).is_in_sync);
}

#[test]
fn a_busy_partition_stops_signalling_a_session_until_that_returns() {
    let idle = IdleSession::new();
    (0..10).for_each(|_| idle.wake(1));
    assert_eq!(idle.ties(1), (1, 0));
    let (mut session, _fetch) = idle.begin();
    assert!(!session.mark_idle(SlotId(1), offsets(0)), "nothing would signal it");
    assert!(session.watch_active());
    assert_eq!(idle.ties(1), (1, 1));
}

#[test]
fn forgotten_partitions_and_closed_sessions_leave_no_waiters() {
    let idle = IdleSession::new();
    idle.fetch(Request { forgotten: forgotten(0..1), ..idle.request([]) }, Duration::ZERO, active);
    assert_eq!([idle.ties(0), idle.ties(1)], [(0, 0), (1, 1)]);
    idle.sessions.close(1);
    assert_eq!([idle.ties(1), idle.ties(2)], [(0, 0); 2]);
}

#[test]
fn a_session_releases_a_partition_that_is_retired_between_or_during_fetches() {
    let idle = IdleSession::new();
    let retire = |partition: usize| {
        idle.partitions[partition].retire();
        idle.sessions.release_retired();
    };
    retire(0);
    assert_eq!([idle.ties(0), idle.ties(1)], [(0, 0), (1, 1)]);
    idle.fetch(idle.request([]), Duration::ZERO, |_| retire(1));
    assert_eq!(idle.ties(1), (0, 0));
    assert_eq!(idle.visited_after(Duration::ZERO), [0, 1]);
}

#[test]
fn a_request_with_other_permissions_gets_no_resolved_partition() {
    let changes: [fn(&mut Request); 4] = [
        |request| request.requester = &REQUESTERS[1],
        |request| request.access.security_version = 1,
        |request| request.access.replica = NodeId::NONE,
        |request| request.access.is_impostor = true,
    ];
    for change in changes {
        let idle = IdleSession::new();
        let mut request = idle.request([]);
        change(&mut request);
        assert_eq!(idle.fetch(request, Duration::ZERO, |_| idle.ties(2)), (0, 0));
    }
}

#[test]
fn changed_offsets_are_deferred_once_and_reported_at_the_timeout() {
    let idle = IdleSession::new();
    idle.acknowledge(5..6);
    let (mut session, _fetch) = idle.begin();
    assert!(session.mark_idle(SlotId(6), offsets(1)));
    assert!(active(&mut session).is_empty());
    session.resume(true, idle.opened_at);
    assert_eq!(active(&mut session), [5, 6]);
    assert!(!session.mark_idle(SlotId(6), offsets(1)));
    assert!(session.update(SlotId(6), without_records(1)));
    assert!(session.mark_idle(SlotId(6), offsets(1)));
}

#[test]
fn a_partition_is_reviewed_until_its_high_watermark_has_reached_the_end() {
    let idle = IdleSession::new();
    idle.acknowledge(5..6);
    let (mut session, _fetch) = idle.begin();
    let counts = [0, 0, 1, 1].map(|high_watermark| {
        session.resume(true, idle.opened_at);
        let count = session.active().len();
        session.update(SlotId(5), without_records(high_watermark));
        assert!(session.mark_idle(SlotId(5), offsets(high_watermark)));
        session.remove_idle();
        count
    });
    assert_eq!(counts, [1, 1, 1, 0]);
}

#[test]
fn deferred_offsets_are_reported_to_a_session_that_never_waits() {
    let idle = IdleSession::new();
    idle.acknowledge(599..600);
    assert!(idle.visited_after(2 * OFFSETS_DELAY).contains(&599));
}

#[test]
fn deferred_offsets_wait_for_the_next_records_of_a_partition_with_traffic() {
    let idle = IdleSession::new();
    idle.fetch(idle.request([]), Duration::ZERO, |it| it.update(SlotId(599), with_records(0)));
    idle.acknowledge(599..600);
    assert!(!idle.visited_after(2 * OFFSETS_DELAY).contains(&599));
    assert!(idle.visited_after(4 * OFFSETS_DELAY).contains(&599));
}

/// How many of 600 deferred changes become active at each of these multiples of the delay.
fn deferred_counts<const N: usize>(steps: [u32; N]) -> [usize; N] {
    let idle = IdleSession::new();
    idle.acknowledge(0..600);
    let (mut session, _fetch) = idle.begin();
    steps.map(|step| {
        let before = session.active().len();
        session.resume(false, idle.opened_at + OFFSETS_DELAY * step);
        session.active().len() - before
    })
}

#[test]
fn many_deferred_offsets_are_spread_over_responses() {
    assert_eq!(deferred_counts([1; 6]), [128, 128, 128, 128, 88, 0]);
}

#[test]
fn rare_responses_do_not_hold_back_deferred_offsets() {
    assert_eq!(deferred_counts([1, 2]), [128, 472]);
}

#[test]
fn all_partitions_are_visited_periodically_after_acl_changes_and_without_a_wait() {
    let count = |change: fn(&mut Request), after| {
        let idle = IdleSession::new();
        let mut request = idle.request([]);
        change(&mut request);
        idle.fetch(request, after, active).len()
    };
    assert_eq!(count(|_| {}, sweep_interval(600) / 2), 300);
    assert_eq!(count(|_| {}, sweep_interval(600)), 600);
    assert_eq!(count(|request| request.access.security_version = 1, Duration::ZERO), 600);
    assert_eq!(count(|request| request.may_wait = false, Duration::ZERO), 600);
}

/// A fetch that skips the sweep may wait in full before the next one records the follower.
#[test]
fn a_short_lag_time_makes_a_follower_sweep_in_time() {
    let idle = IdleSession::new();
    let (max_lag, max_wait) = (Duration::from_millis(600), Duration::from_millis(500));
    let max_sweep_interval = max_follower_sweep_interval(max_lag, max_wait);
    let request = Request { max_sweep_interval, ..idle.request([]) };
    assert_eq!(idle.fetch(request, (max_lag - max_wait) / 2, active).len(), 600);
}

#[test]
fn a_sweep_skips_a_requested_partition_once_if_the_lag_time_allows_it() {
    let interval = sweep_interval(600);
    for (max_sweep_interval, expected) in [(Duration::MAX, [599, 600]), (interval, [600, 600])] {
        let idle = IdleSession::new();
        idle.fetch(idle.request([(5, 1)]), Duration::ZERO, |session| {
            session.update(SlotId(5), without_records(1));
            assert!(session.mark_idle(SlotId(5), offsets(1)));
        });
        let request = || Request { max_sweep_interval, ..idle.request([]) };
        assert_eq!([1, 2].map(|it| idle.fetch(request(), it * interval, active).len()), expected);
    }
}

#[test]
fn a_new_log_start_is_not_deferred() {
    let idle = IdleSession::new();
    let (mut session, _fetch) = idle.begin();
    let moved = SentOffsets { log_start_offset: Offset(1), ..offsets(1) };
    assert!(!session.mark_idle(SlotId(5), moved));
}
