//! A model of faulty network paths, with each broker's real monitor and the real arbiter.
//!
//! All brokers that are not held fetch from each other. The model checks that a fault is avoided in
//! time, that the verdict then stays, that it ends with the fault, and that equal loss gives none.

use std::time::Duration;

use milena_cluster::liveness::{
    NetworkArbiter, NetworkReports, PATH_PROBE_TIMEOUT, PathFault, PathMonitor, PathOutput,
    PathSample, ProbeRound,
};
use milena_cluster::time::MonotonicTime;
use milena_protocol::ids::NodeId;
use milena_seeds::Rng;

const STEP_MS: usize = 100;
const FETCH_WAIT: Duration = Duration::from_millis(500);
const RETRANSMISSION_TIMEOUT: Duration = Duration::from_millis(200);
const SEEDS: u64 = 8;

/// The percentage of packets that connections from one broker to another lose.
type Loss<'a> = &'a dyn Fn(usize, usize) -> u64;

#[derive(Clone, Default)]
struct Broker {
    monitor: PathMonitor,
    sample: PathSample,
    /// The running rounds, each with the time of its end.
    rounds: Vec<(MonotonicTime, NodeId, ProbeRound)>,
    /// For each leader, when the last response came, and when the next attempt ends.
    fetches: Vec<(MonotonicTime, MonotonicTime)>,
}

struct World {
    brokers: Vec<Broker>,
    arbiter: NetworkArbiter,
    now: MonotonicTime,
    rng: Rng,
}

impl World {
    fn new(count: usize, seed: u64) -> Self {
        let broker = Broker { fetches: vec![Default::default(); count], ..Broker::default() };
        let (arbiter, now) = (NetworkArbiter::default(), MonotonicTime(0));
        Self { brokers: vec![broker; count], arbiter, now, rng: Rng::new(seed) }
    }

    fn held(&self) -> Vec<usize> {
        let is_held = |index: &usize| self.arbiter.holds().iter().any(|it| it.broker == id(*index));
        (0..self.brokers.len()).filter(is_held).collect()
    }

    /// Returns how often the held brokers have changed.
    fn run(&mut self, seconds: usize, loss: Loss<'_>) -> usize {
        let (mut changes, broker_count) = (0, self.brokers.len());
        for _ in 0..seconds * 1000 / STEP_MS {
            self.now = self.now.plus(Duration::from_millis(STEP_MS as u64));
            let (before, mut faults) = (self.held(), Vec::new());
            for from in 0..broker_count {
                self.fetch(from, &before, loss);
                self.probe(from, loss);
                for (to, condition) in self.brokers[from].monitor.findings(self.now) {
                    faults.push(PathFault {
                        from: id(from),
                        to,
                        condition,
                        heartbeat_at: self.now,
                    });
                }
            }
            let reports = NetworkReports { controller: id(0), broker_count, faults };
            self.arbiter.update(self.now, &reports);
            changes += usize::from(self.held() != before);
        }
        changes
    }

    fn fetch(&mut self, from: usize, held: &[usize], loss: Loss<'_>) {
        let Broker { sample, fetches, .. } = &mut self.brokers[from];
        for (to, (since, until)) in fetches.iter_mut().enumerate().filter(|it| it.0 != from) {
            sample.peers.push(id(to));
            if held.contains(&to) || *until <= self.now && loss(from, to) < 100 {
                let delay = draw_delay(&mut self.rng, loss(from, to));
                (*since, *until) = (self.now, self.now.plus(FETCH_WAIT + delay));
            } else if self.now.since(*since) > FETCH_WAIT {
                sample.overdue.insert(id(to), self.now.since(*since) - FETCH_WAIT);
            }
        }
    }

    fn probe(&mut self, from: usize, loss: Loss<'_>) {
        let (broker, now, mut outputs) = (&mut self.brokers[from], self.now, Vec::new());
        let mut sample = std::mem::take(&mut broker.sample);
        sample.rounds.extend(broker.rounds.iter().filter(|it| it.0 <= now).map(|it| (it.1, it.2)));
        broker.rounds.retain(|it| it.0 > now);
        broker.monitor.step(now, &sample, &mut outputs);
        for output in outputs {
            let PathOutput::Probe(peer) = output else { continue };
            let to = peer.0 as usize;
            let delays = [(); 3].map(|()| draw_delay(&mut self.rng, loss(from, to)));
            let ends_at = now.plus(delays.into_iter().max().unwrap());
            self.brokers[from].rounds.push((ends_at, peer, ProbeRound::of(&delays)));
            for (leader, overdue) in sample.overdue.iter().filter(|_| loss(from, to) < 100) {
                self.brokers[to].sample.hints.insert(id(from), *overdue);
                self.brokers[to].sample.hints.insert(*leader, *overdue);
            }
        }
    }
}

fn id(index: usize) -> NodeId {
    NodeId(index as i32)
}

/// The delay of an exchange in which three packets can only be recovered by a timeout.
fn draw_delay(rng: &mut Rng, percent: u64) -> Duration {
    let mut delay = Duration::ZERO;
    for _ in 0..3 {
        let mut backoff = RETRANSMISSION_TIMEOUT;
        while delay < PATH_PROBE_TIMEOUT && rng.below(100) < percent {
            delay += backoff;
            backoff *= 2;
        }
    }
    delay.min(PATH_PROBE_TIMEOUT)
}

#[test]
fn any_broken_paths_that_one_broker_explains_are_avoided_until_they_work() {
    let paths: [(usize, usize); 6] = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    for bits in 1..64_usize {
        let broken: Vec<_> =
            (0..paths.len()).filter(|it| (bits >> *it) % 2 == 1).map(|it| paths[it]).collect();
        let loss = |from, to| 100 * u64::from(broken.contains(&(from, to)));
        let explains = |node: usize| broken.iter().all(|it| it.0 == node || it.1 == node);
        let mut world = World::new(3, 0);
        assert_eq!(world.run(3, &loss), usize::from((0..3).any(explains)), "{broken:?}");
        assert!(world.held().into_iter().all(explains), "{broken:?}");
        assert_eq!(world.run(40, &loss), 0, "{broken:?}");
        world.run(10, &|_, _| 0);
        assert!(world.held().is_empty(), "{broken:?}");
    }
}

#[test]
fn a_lossy_broker_is_held_within_fifteen_seconds_and_stays_so() {
    let loss = |from: usize, to: usize| 20 * u64::from(from == 1 || to == 1);
    for seed in 0..SEEDS {
        let mut world = World::new(3, seed);
        assert_eq!((world.run(15, &loss), world.held()), (1, vec![1]), "seed {seed}");
        assert_eq!(world.run(60, &loss), 0, "seed {seed}");
    }
}

#[test]
fn equal_loss_demotes_none() {
    for (count, percent) in [(3, 5), (3, 20), (3, 50), (5, 20)] {
        for seed in 0..SEEDS {
            let changes = World::new(count, seed).run(60, &|_, _| percent);
            assert_eq!(changes, 0, "{count} brokers, {percent} %, seed {seed}");
        }
    }
}

#[test]
fn two_independent_faults_are_both_avoided() {
    let loss = |from: usize, to: usize| 100 * u64::from(to == 1 || (from, to) == (3, 4));
    let mut world = World::new(5, 0);
    world.run(3, &loss);
    assert_eq!((world.run(40, &loss), world.held()), (0, vec![1, 4]));
}

#[test]
fn a_blocked_broker_is_avoided_although_all_others_lose_packets() {
    let mut world = World::new(3, 0);
    world.run(15, &|_, to| if to == 1 { 100 } else { 20 });
    assert_eq!(world.held(), [1]);
}

#[test]
fn a_fault_that_keeps_returning_ends_in_a_lasting_hold() {
    let mut world = World::new(3, 0);
    let changes = [(); 8]
        .map(|()| world.run(5, &|_, to| 100 * u64::from(to == 1)) + world.run(10, &|_, _| 0));
    assert_eq!((&changes[4..], world.held()), (&[0; 4][..], vec![1]));
}
