//! Runs the probes, and the health check while one of them is stalled.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milena_protocol::ids::PartitionIndex;
use tokio::task::JoinSet;

use super::leaders::{LeaderTable, PERIOD};
use super::log::{OutageLog, SHORTEST_OUTAGE};
use super::probe::Probe;
use super::topic::{self, TOPIC};
use crate::cluster::access::ClusterAccess;
use crate::error::RunResult;
use crate::history::outages::{
    FaultPeriod, HEALTH_GRACE, Operation, Outage, OutageHistory, OutageReport,
};
use crate::report::rounds::FaultRound;
use crate::report::verdict::Verdict;
use crate::retry::holds_within;
use crate::workload::contract::WorkloadContext;
use crate::workload::threads::{ClientThreads, pause};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const HEALTH_PAUSE: Duration = Duration::from_secs(1);

pub struct OutageMonitor {
    log: Arc<OutageLog>,
    limit: Duration,
    probes: JoinSet<()>,
    health: ClientThreads,
}

impl OutageMonitor {
    /// Creates its topic and its user, and returns once every partition was written and read.
    pub fn start(context: &WorkloadContext, limit: Duration) -> RunResult<Self> {
        let partitions = topic::create(context)?;
        let acls = ["write", "read"].map(|operation| format!("{operation} --topic {TOPIC}"));
        let access = context.cluster.user("outage-monitor", &[&acls[0], &acls[1]])?;
        let leaders = Arc::new(LeaderTable::new(access));
        let probe_count = 2 * usize::try_from(partitions)?;
        let log = Arc::new(OutageLog::new(context.recorder.clone(), probe_count));
        let mut probes = JoinSet::new();
        for address in context.cluster.bootstrap().split(',') {
            probes.spawn_on(Arc::clone(&leaders).poll(address.to_owned()), &context.runtime);
        }
        for partition in (0..partitions).map(PartitionIndex) {
            let (leaders, log) = (Arc::clone(&leaders), Arc::clone(&log));
            let probe = Probe { partition, leaders, log, end_offset: Arc::default() };
            probes.spawn_on(probe.clone().run(Operation::Write), &context.runtime);
            probes.spawn_on(probe.run(Operation::Read), &context.runtime);
        }
        let mut monitor =
            Self { log: Arc::clone(&log), limit, probes, health: ClientThreads::default() };
        if !monitor.await_successes(Duration::ZERO, START_TIMEOUT) {
            return Err(format!("the topic {TOPIC} is unavailable before the first fault").into());
        }
        let cluster = context.cluster.clone();
        // Apache Kafka has no health check.
        if cluster.command(&[]).is_ok() {
            monitor.health.spawn(move |is_over| sample_health(&cluster, &log, is_over));
        }
        Ok(monitor)
    }

    /// Waits for the end of all outages, so that those of two rounds do not add up.
    pub fn await_recovery(&self) {
        self.await_successes(self.log.now().saturating_sub(SHORTEST_OUTAGE), self.limit);
    }

    /// Judges the run, and returns its outages. All faults are healed, and the nodes still run.
    pub fn finish(
        mut self,
        rounds: &[FaultRound],
        settling: Option<Duration>,
    ) -> (Verdict, Vec<Outage>) {
        // An outage that outlasts this wait exceeds the limit.
        self.await_successes(self.log.now(), self.limit);
        self.probes.abort_all();
        let period = |round: &FaultRound| FaultPeriod {
            name: round.name.to_string(),
            time: Duration::from_nanos(round.began.0)..Duration::from_nanos(round.healed.0),
            may_stop_service: round.may_stop_service,
        };
        let faults = rounds.iter().map(period).collect();
        let history = OutageHistory { faults, ..self.log.close() };
        let OutageReport { longest, mut violations } = history.check(self.limit);
        violations.extend(settling.into_iter().flat_map(|it| history.find_relapses(it)));
        violations.extend(self.health.stop().err().map(|error| format!("health check: {error}")));
        let mut lengths: Vec<String> = longest
            .iter()
            .map(|(cause, it)| format!("{cause} {:.1} s", it.as_secs_f64()))
            .collect();
        lengths.push(format!("otherwise below {} s", SHORTEST_OUTAGE.as_secs()));
        let summary = format!(
            "longest: {}; health failed in {} of {} checks during outages",
            lengths.join(", "),
            history.health.iter().filter(|sample| !sample.has_passed).count(),
            history.health.len(),
        );
        (Verdict { summary, violations }, history.outages)
    }

    /// Waits until every probe has succeeded since a time. Returns false after the timeout.
    fn await_successes(&self, since: Duration, timeout: Duration) -> bool {
        holds_within(timeout, PERIOD, || self.log.have_all_succeeded(since))
    }
}

fn sample_health(cluster: &ClusterAccess, log: &OutageLog, is_over: &AtomicBool) -> RunResult {
    while pause(HEALTH_PAUSE, is_over) {
        let began = log.now();
        if !log.have_all_succeeded(began.saturating_sub(HEALTH_GRACE)) {
            let status = cluster.command(&["cluster", "health"])?.output()?.status;
            log.record_health(began, status.success());
        }
    }
    Ok(())
}
