//! Workers that fail on one record, and close without releasing it.

use super::*;

const JOBS: i64 = 12;

/// How a worker's client acknowledges and fetches.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    /// It accepts a response as a whole.
    Implicit,
    /// It accepts each record.
    Explicit,
    /// It also fetches the next response before the worker has finished one.
    Prefetching,
}

impl Queue {
    /// Runs a worker until it gets the bad record, and loads the state again as for the next one.
    fn work_until_failure(&mut self, client: Client, bad: i64, done: &mut Vec<i64>) {
        let mut prefetched = Vec::new();
        for _ in 0..10_000 {
            let mut offsets = std::mem::take(&mut prefetched);
            if offsets.is_empty() {
                offsets = self.fetch_offsets();
            }
            self.pass(if client == Client::Prefetching { 200 } else { 10 });
            if client == Client::Prefetching {
                prefetched = self.fetch_offsets();
            }
            let has_failed = offsets.contains(&bad);
            offsets.retain(|it| !has_failed || (client != Client::Implicit && *it < bad));
            self.acknowledge(offsets.iter().map(|offset| (*offset..offset + 1, Accept)));
            done.extend(offsets);
            if has_failed {
                self.step(ShareInput::MemberClosed("m".into()));
                let closed = self.machine.closed_records();
                self.pass(HOUR_MS + 1);
                self.fail_over();
                return self.machine.resume_isolation(closed);
            }
        }
        panic!("record {bad} is no longer delivered");
    }
}

#[test]
fn all_other_records_finish_and_the_bad_one_is_kept() {
    for client in [Client::Implicit, Client::Explicit, Client::Prefetching] {
        for (bad, batch) in [(0, JOBS), (4, JOBS), (11, JOBS), (4, 1), (7, 4)] {
            let mut queue = Queue::new(ShareSettings { delivery_limit: 2, ..PLAIN });
            (0..JOBS / batch).for_each(|_| queue.append(batch));
            let mut done = Vec::new();
            let workers = if client == Client::Prefetching { 30 } else { 7 };
            (0..workers).for_each(|_| queue.work_until_failure(client, bad, &mut done));
            done.sort_unstable();
            let good: Vec<i64> = (0..JOBS).filter(|offset| *offset != bad).collect();
            assert_eq!(done, good, "{client:?}, batches of {batch}");
            assert_eq!((queue.stored_start, queue.drops), (Offset(bad), Vec::new()));
        }
    }
}

#[test]
fn a_second_close_halves_the_responses_and_delays_nothing() {
    let mut queue = Queue::new(PLAIN);
    (0..8).for_each(|_| queue.append(1));
    for _ in 0..2 {
        assert_eq!(queue.fetch_offsets().len(), 8);
        queue.step(ShareInput::MemberClosed("m".into()));
    }
    queue.append(10);
    let sizes = [(); 3].map(|()| queue.fetch_offsets().len());
    assert_eq!(sizes, [4, 4, 10]);
}
