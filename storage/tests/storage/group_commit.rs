//! Tests of group commit. Each test runs the jobs itself, so every order of events is fixed.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use milena_protocol::ids::{Offset, PartitionIndex};
use milena_storage::disk::{FaultDisk, InjectedFault};
use milena_storage::{GroupCommit, Log, LogDirectory, LogSyncs, NotSynced, SyncJob, SyncListener};
use parking_lot::Mutex;
use rustix::io::Errno;

use crate::fast_writes::fixture::{append_numbered, commit, durable, open};
use crate::support::{NOW, TOPIC, TOPIC_ID};

thread_local!(static JOBS: RefCell<VecDeque<SyncJob>> = RefCell::default());

/// Runs jobs until none is left, and returns their number.
fn run_jobs() -> usize {
    std::iter::from_fn(|| JOBS.with_borrow_mut(VecDeque::pop_front)).map(|job| job()).count()
}

struct Partition {
    log: Mutex<Log>,
    syncs: Arc<LogSyncs>,
}

impl Partition {
    /// Appends a record, and waits for it.
    fn produce(&self, bytes: usize) -> Request {
        let mut log = self.log.lock();
        append_numbered(&mut log, bytes);
        self.wait(log.log_end_offset())
    }

    fn wait(&self, end: Offset) -> Request {
        let syncs = Arc::clone(&self.syncs);
        let future = Box::pin(async move { syncs.wait(end, None).await });
        let mut request = Request { future, wakes: Arc::default() };
        assert!(request.poll().is_pending());
        request
    }

    /// Runs `work` once, when the next sync has reached the disk but has not ended.
    fn during_sync(self: &Arc<Self>, work: impl FnOnce(&Self) + Send + 'static) {
        let partition = Arc::clone(self);
        let listener = Once(Mutex::new(Some(Box::new(move || work(&partition)))));
        self.syncs.request(Offset::ZERO, Some(Arc::new(listener)));
    }
}

struct Once(Mutex<Option<SyncJob>>);

impl SyncListener for Once {
    fn synced(&self) {
        self.0.lock().take().into_iter().for_each(|work| work());
    }
}

#[derive(Default)]
struct Wakes(AtomicUsize);

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

struct Request {
    future: Pin<Box<dyn Future<Output = Result<(), NotSynced>> + Send>>,
    wakes: Arc<Wakes>,
}

impl Request {
    fn poll(&mut self) -> Poll<Result<(), NotSynced>> {
        self.future.as_mut().poll(&mut Context::from_waker(&Waker::from(Arc::clone(&self.wakes))))
    }

    fn outcome(mut self) -> Result<(), NotSynced> {
        assert_eq!(self.wakes.0.load(Ordering::Relaxed), 1, "a request is woken once");
        let Poll::Ready(outcome) = self.poll() else { panic!("woken too early") };
        outcome
    }
}

struct Fixture {
    partitions: Vec<Arc<Partition>>,
    disk: FaultDisk,
    _files: (LogDirectory, tempfile::TempDir),
}

impl Fixture {
    /// Four durable logs with one synced record each.
    fn new(has_journal: bool) -> Self {
        let (root, disk) = (tempfile::tempdir().unwrap(), FaultDisk::new());
        let directory = open(root.path(), Arc::new(disk.clone()));
        let group = GroupCommit::new(|job| JOBS.with_borrow_mut(|jobs| jobs.push_back(job)));
        let partitions = Vec::from_iter((0..4).map(PartitionIndex).map(|index| {
            let mut log = directory.open_log(TOPIC, TOPIC_ID, index, durable()).unwrap();
            commit(&mut log);
            Arc::new(Partition { syncs: group.register(&log), log: Mutex::new(log) })
        }));
        if has_journal {
            directory.maintain().unwrap();
        }
        Self { partitions, disk, _files: (directory, root) }
    }

    fn with_and_without_journal() -> [Self; 2] {
        [true, false].map(Self::new)
    }

    /// Produces to these partitions, and returns the jobs and disk calls that make it durable.
    fn cost_of(&self, indexes: &[usize]) -> (usize, u64) {
        let requests = Vec::from_iter(indexes.iter().map(|it| self.partitions[*it].produce(100)));
        let before = self.disk.steps();
        let jobs = run_jobs();
        requests.into_iter().for_each(|request| request.outcome().unwrap());
        (jobs, self.disk.steps() - before)
    }
}

#[test]
fn the_requests_of_a_log_share_one_job_and_one_sync() {
    for fixture in Fixture::with_and_without_journal() {
        let (_, calls) = fixture.cost_of(&[0]);
        assert_eq!(fixture.cost_of(&[0; 16]), (1, calls));
    }
}

#[test]
fn logs_share_a_job_and_a_sync_only_through_their_journal() {
    let [journaled, plain] = Fixture::with_and_without_journal();
    assert_eq!(journaled.cost_of(&[0, 1, 2, 3]), journaled.cost_of(&[0]));
    assert_eq!(plain.cost_of(&[0, 1, 2, 3]).0, 4);
}

#[test]
fn a_log_that_outgrows_the_journal_after_its_request_gets_a_job_of_its_own() {
    let fixture = Fixture::new(true);
    let sizes = [(0, 100), (0, 200 << 10), (1, 100)];
    let requests = sizes.map(|(index, bytes)| fixture.partitions[index].produce(bytes));
    assert_eq!(run_jobs(), 2);
    assert_eq!(requests.map(Request::outcome), [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn a_record_appended_during_a_sync_gets_the_next_one_even_if_its_request_is_cancelled() {
    for fixture in Fixture::with_and_without_journal() {
        let partition = &fixture.partitions[0];
        let first = partition.produce(100);
        partition.during_sync(|partition| {
            let wakes = partition.produce(100).wakes;
            assert_eq!(Arc::strong_count(&wakes), 1, "a cancelled request is forgotten");
            assert_eq!(partition.syncs.flushed_offset(), Offset(2));
        });
        assert_eq!((run_jobs(), first.outcome()), (1, Ok(())));
        assert_eq!(partition.syncs.flushed_offset(), Offset(3));
    }
}

#[test]
fn a_failed_sync_fails_all_its_requests_and_is_not_retried() {
    for fixture in Fixture::with_and_without_journal() {
        let partition = &fixture.partitions[0];
        let mut requests = Vec::from([100; 3].map(|bytes| partition.produce(bytes)));
        fixture.disk.fail_in(1, InjectedFault::Error(Errno::IO));
        run_jobs();
        let steps = fixture.disk.steps();
        requests.push(partition.wait(Offset(2)));
        run_jobs();
        for outcome in requests.into_iter().map(Request::outcome) {
            assert!(matches!(outcome, Err(NotSynced::Storage(error)) if error.is_offline()));
        }
        assert_eq!((partition.syncs.flushed_offset(), fixture.disk.steps()), (Offset(1), steps));
    }
}

#[test]
fn a_request_ends_if_its_records_are_truncated() {
    for fixture in Fixture::with_and_without_journal() {
        let partition = &fixture.partitions[0];
        let requests = [100; 2].map(|bytes| partition.produce(bytes));
        partition.log.lock().truncate_to(Offset(2), NOW).unwrap();
        run_jobs();
        let truncated = Err(NotSynced::Truncated { end: Offset(3) });
        assert_eq!(requests.map(Request::outcome), [Ok(()), truncated]);
    }
}

#[test]
fn a_request_ends_if_its_records_are_truncated_after_it_was_woken() {
    let fixture = Fixture::new(false);
    let (partition, (sender, late)) = (&fixture.partitions[0], std::sync::mpsc::channel());
    drop(partition.produce(100));
    partition.during_sync(move |partition| {
        sender.send(partition.produce(100)).unwrap();
    });
    run_jobs();
    partition.log.lock().truncate_to(Offset(2), NOW).unwrap();
    assert_eq!(late.recv().unwrap().outcome(), Err(NotSynced::Truncated { end: Offset(3) }));
}

#[test]
fn a_job_that_is_dropped_fails_its_requests_and_releases_its_logs() {
    for fixture in Fixture::with_and_without_journal() {
        let request = fixture.partitions[0].produce(100);
        drop(JOBS.take());
        assert!(matches!(request.outcome(), Err(NotSynced::Storage(_))));
        assert_eq!(fixture.cost_of(&[0]).0, 1);
    }
}
