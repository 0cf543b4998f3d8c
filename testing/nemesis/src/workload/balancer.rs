//! Takes replicas off one broker, and counts those that the balancer moves there.
//!
//! On its own, the balancer leaves a partition alone for an hour after an operator has undone its
//! move. So it gets a new topic each time. The option `topic` names one of another workload, with
//! two replicas, which is then moved and balanced on request too.

use std::sync::atomic::AtomicBool;
use std::time::Duration;

use milena_seeds::Rng;
use serde_json::Value;

use super::contract::{Workload, WorkloadContext};
use super::progress::Counter;
use super::threads::{ClientThreads, pause};
use crate::cluster::access::ClusterAccess;
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::retry::retry;
use crate::spec::Spec;

/// An idle balancer plans every 30 s, and waits while a node is down.
const POLLS: usize = 100;
const POLL_PAUSE: Duration = Duration::from_secs(3);

pub fn create(spec: &mut Spec) -> RunResult<Box<dyn Workload>> {
    let moves = Moves { topic: spec.take("topic", String::new())?, ..Moves::default() };
    Ok(Box::new(Balancing { moves, threads: ClientThreads::default() }))
}

struct Balancing {
    moves: Moves,
    threads: ClientThreads,
}

#[derive(Clone, Default)]
struct Moves {
    topic: String,
    commands: Counter,
    automatic: Counter,
    requested: Counter,
}

impl Workload for Balancing {
    fn declare(&self, needs: &mut ClusterNeeds) {
        let settings = ["milena.balance.mode=on", "milena.balance.restart.wait.ms=5000"];
        needs.settings.extend(settings.map(String::from));
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let (moves, cluster) = (self.moves.clone(), context.cluster.clone());
        let mut random = Rng::new(context.seed);
        self.threads.spawn(move |is_over| {
            while pause(POLL_PAUSE, is_over) {
                moves.unbalance(&cluster, 1 + random.index(cluster.broker_count()), is_over)?;
            }
            Ok(())
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.moves.commands.value()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        let Moves { topic, automatic, requested, .. } = &self.moves;
        let requested = (!topic.is_empty()).then(|| ("requested moves", requested.value()));
        [("automatic moves", automatic.value())].into_iter().chain(requested).collect()
    }

    fn stop(&mut self) -> RunResult {
        self.threads.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let counts = self.events().into_iter().map(|(name, count)| format!("{count} {name}"));
        Ok(Verdict { summary: Vec::from_iter(counts).join(", "), violations: Vec::new() })
    }
}

impl Moves {
    fn unbalance(&self, cluster: &ClusterAccess, broker: usize, is_over: &AtomicBool) -> RunResult {
        let run = |line: String| {
            let words: Vec<&str> = line.split_whitespace().collect();
            retry("run a command", || Ok(cluster.administer(&words)?))
                .inspect(|_| self.commands.add(1))
        };
        let replicas = |topics: &str| -> RunResult<u64> {
            let topics = run(format!("topic describe {topics} --json"))?;
            let topics: Vec<Value> = serde_json::from_str(&topics)?;
            let partitions = topics.iter().filter_map(|it| it["partitions"].as_array()).flatten();
            let replicas = partitions.filter_map(|it| it["replicas"].as_array()).flatten();
            Ok(replicas.filter(|id| **id == broker).count() as u64)
        };
        let others = (1..=cluster.broker_count()).filter(|id| *id != broker);
        let others = Vec::from_iter(others.map(|id| id.to_string())).join(",");
        let (new, checked) = (format!("passing-uneven-{}", self.commands.value()), &self.topic);
        if !checked.is_empty() {
            run(format!("topic move {checked} --to {others}"))?;
            run(format!("cluster balance unpin {checked}"))?;
            run("cluster balance --yes".to_owned())?;
            self.requested.add(replicas(checked)?);
        }
        // A loss in a power cut would fail health for as long as the topic exists.
        run(format!("topic create {new} -p 6 -r 2 --if-not-exists -c flush.messages=1"))?;
        run(format!("topic move {new} --to {others}"))?;
        let both = format!("{new} {checked}");
        let before = replicas(&both)?;
        run(format!("cluster balance unpin {new}"))?;
        for _ in (0..POLLS).take_while(|_| pause(POLL_PAUSE, is_over)) {
            if let moved @ 1.. = replicas(&both)?.saturating_sub(before) {
                self.automatic.add(moved);
                break;
            }
        }
        run(format!("topic delete {new} --if-exists")).map(drop)
    }
}
