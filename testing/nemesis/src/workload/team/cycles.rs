//! Sets up a team's namespace, and repeats its cycle.

use std::sync::Arc;

use parking_lot::Mutex;

use super::owner::{Owner, Tally};
use crate::cluster::needs::ClusterNeeds;
use crate::deployment::Deployment;
use crate::error::RunResult;
use crate::report::verdict::Verdict;
use crate::workload::contract::{Workload, WorkloadContext};
use crate::workload::threads::{ClientThreads, pause};

/// What distinguishes the workloads.
#[derive(Clone, Copy)]
pub(super) struct Team {
    pub(super) namespace: &'static str,
    /// Options of `milena namespace create`.
    pub(super) limits: &'static [&'static str],
    pub(super) needs_bucket: bool,
    /// Adds what the cycles need besides the namespace.
    pub(super) prepare: fn(&WorkloadContext) -> RunResult<Cycle>,
}

pub(super) type Cycle = Box<dyn Fn(&Owner<'_>) -> RunResult + Send>;

pub(super) struct Cycles {
    team: Team,
    thread: ClientThreads,
    tally: Arc<Mutex<Tally>>,
}

impl Cycles {
    pub(super) fn of(team: Team) -> Box<dyn Workload> {
        Box::new(Self { team, thread: ClientThreads::default(), tally: Arc::default() })
    }
}

impl Workload for Cycles {
    fn declare(&self, needs: &mut ClusterNeeds) {
        needs.store |= self.team.needs_bucket;
    }

    fn start(&mut self, context: &WorkloadContext) -> RunResult {
        let Team { namespace, limits, prepare, .. } = self.team;
        let (user, group) = (format!("{namespace}-owner"), format!("{namespace}-owners"));
        context.cluster.administer(&["user", "group", "add", &group, &user])?;
        let create = ["namespace", "create", namespace, "--owner", &format!("Group:{group}")];
        context.cluster.administer(&[&create, limits].concat())?;
        let cycle = prepare(context)?;
        let cluster = context.cluster.user(&user, &[])?;
        let (context, tally) = (WorkloadContext { cluster, ..context.clone() }, self.tally.clone());
        self.thread.spawn(move |is_over| {
            let mut owner = Owner::new(&context, namespace, &tally, is_over);
            loop {
                match cycle(&owner) {
                    Ok(()) => owner.count("cycles", true),
                    Err(error) => owner.report(error),
                }
                if !pause(owner.rest(), is_over) {
                    return Ok(());
                }
                owner.cycle += 1;
            }
        });
        Ok(())
    }

    fn progress(&self) -> u64 {
        self.tally.lock().events.values().sum()
    }

    fn events(&self) -> Vec<(&'static str, u64)> {
        self.tally.lock().events.clone().into_iter().collect()
    }

    fn stop(&mut self) -> RunResult {
        self.thread.stop()
    }

    fn finish(&mut self, _: &WorkloadContext, _: &mut Deployment) -> RunResult<Verdict> {
        let counts = self.events().into_iter().map(|(event, count)| format!("{count} {event}"));
        let summary = Vec::from_iter(counts).join(", ");
        Ok(Verdict { summary, violations: self.tally.lock().violations.clone() })
    }
}
