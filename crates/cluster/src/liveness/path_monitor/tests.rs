//! The findings about one leader, whose rounds end at the next step.

use super::ProbeRound::*;
use super::*;

const LEADER: NodeId = NodeId(1);

#[derive(Default)]
struct MonitorFixture {
    monitor: PathMonitor,
    now: u64,
    outputs: Vec<PathOutput>,
}

impl MonitorFixture {
    /// Steps ten times a second, and returns the last finding.
    fn run(&mut self, steps: u64, overdue_ms: u64, round: ProbeRound) -> Option<PathCondition> {
        let (peers, rounds) = (vec![LEADER], vec![(LEADER, round)]);
        let mut sample = PathSample { peers, rounds, ..PathSample::default() };
        if overdue_ms > 0 {
            sample.overdue.insert(LEADER, Duration::from_millis(overdue_ms));
        }
        for _ in 0..steps {
            self.now += 100;
            self.monitor.step(MonotonicTime(self.now), &sample, &mut self.outputs);
        }
        self.monitor.findings(MonotonicTime(self.now)).first().map(|(_, condition)| *condition)
    }
}

#[test]
fn a_monitor_without_a_suspicion_neither_probes_nor_wakes() {
    let mut fixture = MonitorFixture::default();
    fixture.run(10, 300, Even);
    fixture.run(60, 0, Even);
    fixture.outputs.clear();
    fixture.run(10, 0, Even);
    assert_eq!((fixture.outputs.len(), fixture.monitor.deadline()), (0, None));
}

#[test]
fn a_silent_path_is_broken_at_once_if_fetches_are_blocked_and_later_without_them() {
    for (overdue_ms, first) in [(300, PathCondition::Doubtful), (1000, PathCondition::Broken)] {
        let mut fixture = MonitorFixture::default();
        assert_eq!(fixture.run(4, overdue_ms, Silent), Some(first));
        assert_eq!(fixture.run(1000, 0, Silent), Some(PathCondition::Broken));
    }
}

#[test]
fn each_relapse_doubles_the_recovery() {
    let mut fixture = MonitorFixture::default();
    for steps in [20, 40, 80, 160, 160] {
        fixture.run(5, 1000, Silent);
        assert_eq!(fixture.run(steps - 5, 0, Even), Some(PathCondition::Recovering));
        assert_eq!(fixture.run(10, 0, Even), None);
    }
}

#[test]
fn a_node_that_lacks_cpu_time_accuses_no_other() {
    let mut fixture = MonitorFixture::default();
    for _ in 0..20 {
        fixture.now += 600;
        assert_eq!(fixture.run(1, 2000, Silent), None);
    }
}

#[test]
fn only_a_delay_of_some_connections_counts_as_loss() {
    for (millis, expected) in
        [([1, 2, 205], Some(PathCondition::Lossy)), ([1, 95, 99], None), ([300, 400, 900], None)]
    {
        let round = ProbeRound::of(&millis.map(Duration::from_millis));
        assert_eq!(MonitorFixture::default().run(20, 300, round), expected, "{millis:?}");
    }
}

#[test]
fn a_slow_response_is_given_up_only_until_the_limit_exceeds_it() {
    let mut fixture = MonitorFixture::default();
    assert_eq!(fixture.run(600, 5000, Even), None);
    let reconnections = fixture.outputs.iter().filter(|it| **it == PathOutput::Reconnect(LEADER));
    assert_eq!(reconnections.count(), 2);
}

#[test]
fn a_dedicated_controller_resigns_once_and_only_if_all_its_paths_are_lossy() {
    for (third, expected) in [(Uneven, 1), (Even, 0)] {
        let peers = [1, 2, 3].map(NodeId).to_vec();
        let rounds = peers.iter().copied().zip([Uneven, Uneven, third]).collect();
        let sample = PathSample { peers, late: vec![LEADER], rounds, ..PathSample::default() };
        let (mut monitor, mut resignations) = (PathMonitor::default(), 0);
        for now in (0..60_000).step_by(100).map(MonotonicTime) {
            monitor.step(now, &sample, &mut Vec::new());
            resignations += u32::from(monitor.try_resign(now));
        }
        assert_eq!(resignations, expected);
    }
}

#[test]
fn only_repeated_pauses_count_as_overload() {
    let mut fixture = MonitorFixture::default();
    let found = [(0, 1), (9000, 1), (600, 1), (600, 1), (0, 50)].map(|(pause_ms, steps)| {
        fixture.now += pause_ms;
        fixture.run(steps, 300, Even);
        fixture.monitor.is_overloaded(MonotonicTime(fixture.now))
    });
    assert_eq!(found, [false, false, false, true, false]);
}
