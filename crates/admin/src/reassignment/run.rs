//! Runs a partition reassignment to completion. An old replica is removed only when the new one is
//! in sync, so no partition ever has fewer in-sync replicas than before. An interrupted run can be
//! repeated, and resumes the moves that it finds.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use milena_client::ClientError;
use milena_client::admin::{Admin, Move, Reassignment};
use milena_cluster::placement::{
    ClusterSnapshot, PartitionPlacement, PlacementGoal, PlannedMove, ReassignmentPlan,
};
use milena_protocol::ids::NodeId;
use milena_protocol::partition::TopicPartition;
use milena_reports::format::counts::counted;
use milena_reports::format::node_ids::join_ids;

use super::leftover_throttle::LeftoverThrottle;
use super::plan::build_snapshot;
use super::throttle::ReplicationThrottle;
use super::verdicts::{ReassignmentWaits, WaitReason, avoided_brokers};
use crate::balance;
use crate::error::OperationError;
use crate::outage::{ControllerOutage, await_controller};

/// The maximum number of reassignments per request.
const MOVES_AT_ONCE: usize = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The number of checks without a move in progress after which the moves are started again.
const MAX_IDLE_POLLS: usize = 20;

#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// It is not possible in the current state. The text gives the reason and the fix.
    #[error("{0}")]
    Cannot(String),
    /// It failed and left behind state that the operator must know about.
    #[error("{0}; {1}")]
    LeftBehind(Box<Self>, String),
}

impl From<ControllerOutage> for MigrationError {
    fn from(outage: ControllerOutage) -> Self {
        Self::Cannot(outage.to_string())
    }
}

pub trait MigrationObserver {
    fn notify(&mut self, line: &str);

    fn warn(&mut self, line: &str);

    /// Says what reassignments wait for, as a warning if that is a fault.
    fn explain(&mut self, reasons: &[WaitReason]) {
        for WaitReason { line, is_blocked } in reasons {
            if *is_blocked { self.warn(line) } else { self.notify(line) }
        }
    }

    /// Periodically reports the moves in progress in more detail. `line` is the last reported line.
    fn report(
        &mut self,
        admin: &Admin,
        line: &str,
        under_way: &[Reassignment],
    ) -> impl Future<Output = ()>;
}

#[derive(Clone, Debug)]
pub struct ReplicaMigration {
    pub goal: PlacementGoal,
    /// Whether partitions may have fewer replicas if no other live broker can take one.
    pub may_shrink: bool,
}

impl ReplicaMigration {
    /// Runs the reassignment to completion and returns the number of partitions moved. `throttle`
    /// limits its rate; the previous limits are restored at the end, except those that an
    /// interrupted run has left.
    ///
    /// # Errors
    /// [`MigrationError`]. Moves that have started continue, and keep their limit.
    pub async fn run(
        &self,
        admin: &Admin,
        mut throttle: Option<ReplicationThrottle>,
        observer: &mut impl MigrationObserver,
    ) -> Result<usize, MigrationError> {
        let mut course = MigrationState::default();
        let ended = self.execute(admin, &mut course, &mut throttle, observer).await;
        let begun = course.begun.len();
        let Some(throttle) = throttle else {
            ended?;
            course.remove_leftover(admin, observer).await;
            return Ok(begun);
        };
        let left_behind =
            |error| MigrationError::LeftBehind(Box::new(error), throttle.left_behind());
        match ended {
            // Moves that have started continue by themselves; without the limit they would use the
            // whole network.
            Err(error) if begun > 0 => Err(left_behind(error)),
            Err(error) => match throttle.restore(admin).await {
                Ok(()) => Err(error),
                Err(_) => Err(left_behind(error)),
            },
            Ok(()) => {
                throttle.restore(admin).await.map_err(|error| left_behind(error.into()))?;
                if !course.remove_leftover(admin, observer).await {
                    throttle.brought_back().iter().for_each(|line| observer.notify(line));
                }
                Ok(begun)
            }
        }
    }

    /// Starts the moves and returns when all are complete.
    async fn execute(
        &self,
        admin: &Admin,
        course: &mut MigrationState,
        throttle: &mut Option<ReplicationThrottle>,
        observer: &mut impl MigrationObserver,
    ) -> Result<(), MigrationError> {
        let drained = match self.goal {
            PlacementGoal::ReplicationFactor(..) => drained_brokers(admin).await?,
            _ => Vec::new(),
        };
        let mut waits = ReassignmentWaits::default();
        let mut is_first = true;
        loop {
            let (mut seen, moving) = take_snapshot(admin).await?;
            if std::mem::take(&mut is_first) && self.may_be_throttled() {
                // A reassignment without a throttle does not depend on reading the settings.
                let found = LeftoverThrottle::find(admin, &self.goal, &seen).await;
                course.leftover = found.unwrap_or_default();
                if course.leftover.is_some() && throttle.is_none() {
                    observer.notify("the throttle of an earlier run applies until the end");
                }
            }
            seen.brokers.retain(|broker| !drained.contains(&broker.id));
            let under_way = course.under_way(moving);
            if under_way.is_empty() {
                seen.avoided = avoided_brokers(admin).await;
            }
            let left: Vec<_> =
                seen.partitions.iter().filter(|it| self.goal.is_pending(it)).collect();
            if left.is_empty() {
                self.warn_of_later_drains(admin, &seen, observer).await;
                return Ok(());
            }
            course.check_leaders(&left)?;
            course.report_fenced(&seen, &under_way, observer);
            let plan = course.plan(&self.goal, &seen, !under_way.is_empty());
            self.check(&seen, &plan).map_err(MigrationError::Cannot)?;
            if !plan.missed.is_empty() {
                let fenced = are_fenced(&plan.missed);
                observer.warn(&format!(
                    "{fenced}: its replicas that no other broker can take are removed"
                ));
            }
            course.begin(admin, &seen, plan, throttle).await?;
            let line = format!("{}: {} to move", self.goal, counted(left.len(), "partition"));
            if course.reported != line {
                observer.notify(&line);
                course.reported = line;
            }
            let reasons = waits.poll(admin, |id, _| course.begun.contains(id)).await;
            observer.explain(&reasons);
            observer.report(admin, &course.reported, &under_way).await;
        }
    }

    fn may_be_throttled(&self) -> bool {
        matches!(self.goal, PlacementGoal::Replicas(_) | PlacementGoal::DrainBroker(_))
    }

    /// A drain that began after this plan may have ended before the new replicas were assigned.
    async fn warn_of_later_drains(
        &self,
        admin: &Admin,
        seen: &ClusterSnapshot,
        observer: &mut impl MigrationObserver,
    ) {
        let PlacementGoal::ReplicationFactor(topic, _) = &self.goal else { return };
        for node in drained_brokers(admin).await.unwrap_or_default() {
            let mut partitions = seen.partitions.iter().filter(|it| it.id.topic.as_str() == topic);
            if partitions.any(|partition| partition.replicas.contains(&node)) {
                observer.warn(&format!(
                    "broker {node} has replicas of {topic} despite its drain; run `milena cluster \
                     drain {node}` again before you stop it"
                ));
            }
        }
    }

    pub fn check(&self, seen: &ClusterSnapshot, plan: &ReassignmentPlan) -> Result<(), String> {
        let why_not = match &self.goal {
            PlacementGoal::DrainBroker(node) => self.why_not_empty(*node, seen, plan),
            PlacementGoal::ReplicationFactor(topic, count) => (!plan.shrinking.is_empty()).then(|| {
                let live = seen.live_brokers().count();
                format!(
                    "topic {topic} cannot have {} with {}: start another broker, or use a lower \
                     replication factor. Drained brokers do not count",
                    counted(*count, "replica"),
                    counted(live, "live broker")
                )
            }),
            PlacementGoal::Replicas(_) | PlacementGoal::Among(_) => {
                plan.unplaceable.first().map(|first| {
                    format!(
                        "{first} cannot be reassigned to a broker that is not running: start it, \
                         or choose another one from `milena cluster info`"
                    )
                })
            }
        };
        why_not.map_or(Ok(()), Err)
    }

    fn why_not_empty(
        &self,
        node: NodeId,
        seen: &ClusterSnapshot,
        plan: &ReassignmentPlan,
    ) -> Option<String> {
        if let Some(first) = plan.unplaceable.first() {
            return Some(format!(
                "only broker {node} has {}, such as {first}, and there is no other live broker: \
                 start one first",
                counted(plan.unplaceable.len(), "partition")
            ));
        }
        let first = &plan.shrinking.first()?.id;
        // Another fenced broker may just be restarting and keeps its replicas. If the broker to
        // drain is fenced as well, waiting would not help: neither could be removed before the
        // other.
        let may_miss = !seen.is_live(node);
        if self.may_shrink && (plan.missed.is_empty() || may_miss) {
            return None;
        }
        let it = if plan.missed.len() == 1 { "it" } else { "them" };
        let why = match (plan.missed.is_empty(), may_miss) {
            (true, _) => "every other live broker already has one. Start another broker, or allow \
                it with --fewer-replicas"
                .to_owned(),
            (false, false) => {
                format!("{}. Start {it}, or remove {it} first", are_fenced(&plan.missed))
            }
            (false, true) => format!(
                "{} too. Start {it}, or let {it} lose replicas as well with --fewer-replicas",
                are_fenced(&plan.missed)
            ),
        };
        let count = counted(plan.shrinking.len(), "partition");
        Some(format!("{count}, such as {first}, would have fewer replicas: {why}"))
    }
}

#[derive(Default)]
struct MigrationState {
    /// Partitions whose move has started, perhaps in an interrupted run.
    begun: BTreeSet<TopicPartition>,
    idle_looks: usize,
    leaderless_looks: usize,
    /// The fenced brokers that the reassignment waits for.
    fenced: BTreeSet<NodeId>,
    reported: String,
    leftover: Option<LeftoverThrottle>,
}

impl MigrationState {
    /// Removes the throttle of an interrupted run, if any. Returns whether the rates are gone.
    async fn remove_leftover(&self, admin: &Admin, observer: &mut impl MigrationObserver) -> bool {
        let Some(leftover) = &self.leftover else { return false };
        let removed = leftover.remove(admin).await;
        match &removed {
            Ok(true) => observer.notify("removed the throttle of an earlier run"),
            Ok(false) => observer.notify(
                "removed the throttle of an earlier run from these partitions; the brokers keep \
                 their rates, because other partitions are throttled or being reassigned",
            ),
            Err(error) => observer.warn(&format!("the throttle of an earlier run stays: {error}")),
        }
        removed.unwrap_or(false)
    }

    /// Fails if a partition has no leader: it could not be copied, however long this waits.
    fn check_leaders(&mut self, left: &[&PartitionPlacement]) -> Result<(), MigrationError> {
        let mut lost = left.iter().filter(|found| found.leader.is_none()).map(|found| &found.id);
        let Some(first) = lost.next() else {
            self.leaderless_looks = 0;
            return Ok(());
        };
        self.leaderless_looks += 1;
        if self.leaderless_looks < MAX_IDLE_POLLS {
            return Ok(());
        }
        Err(MigrationError::Cannot(format!(
            "cannot reassign {} without a leader, such as {first}: start a broker that has all of \
             their records. If there is none left, delete the topic, or accept the loss of records \
             with `milena cluster leaders elect --unclean`. Then run this command again",
            counted(lost.count() + 1, "partition")
        )))
    }

    /// Selects the moves of this reassignment from all that are in progress.
    fn under_way(&self, mut moving: Vec<Reassignment>) -> Vec<Reassignment> {
        moving.retain(|one| self.begun.contains(&TopicPartition::new(&*one.topic, one.partition)));
        moving
    }

    /// Reports each fenced broker that the reassignment waits for, once.
    fn report_fenced(
        &mut self,
        seen: &ClusterSnapshot,
        under_way: &[Reassignment],
        observer: &mut impl MigrationObserver,
    ) {
        let targets = under_way.iter().flat_map(Reassignment::target);
        let fenced: BTreeSet<NodeId> = targets.filter(|id| !seen.is_live(*id)).collect();
        for id in fenced.difference(&self.fenced) {
            observer.warn(&format!(
                "waiting for broker {id}, which is fenced: start it, or stop this command and run \
                 it again to choose another one"
            ));
        }
        self.fenced = fenced;
    }

    /// Plans the next moves. Waits for moves in progress, and for the metadata of completed ones.
    fn plan(
        &mut self,
        goal: &PlacementGoal,
        seen: &ClusterSnapshot,
        is_moving: bool,
    ) -> ReassignmentPlan {
        self.idle_looks = if is_moving { 0 } else { self.idle_looks + 1 };
        let is_patient = self.idle_looks < MAX_IDLE_POLLS;
        seen.plan(goal, |partition| is_patient && self.begun.contains(partition))
    }

    /// Starts moves. They are recorded first, in case the request fails halfway.
    async fn begin(
        &mut self,
        admin: &Admin,
        seen: &ClusterSnapshot,
        plan: ReassignmentPlan,
        throttle: &mut Option<ReplicationThrottle>,
    ) -> Result<(), MigrationError> {
        let steps: Vec<PlannedMove> = plan.moves.into_iter().chain(plan.shrinking).collect();
        if steps.is_empty() {
            return Ok(());
        }
        if let Some(throttle) = throttle {
            throttle.apply(admin, &steps, seen).await?;
        }
        self.begun.extend(steps.iter().map(|step| step.id.clone()));
        self.idle_looks = 0;
        start_moves(admin, &steps).await
    }
}

/// Submits moves to the active controller, which completes them by itself. After an error, some of
/// them may have started.
pub async fn start_moves(admin: &Admin, steps: &[PlannedMove]) -> Result<(), MigrationError> {
    for steps in steps.chunks(MOVES_AT_ONCE) {
        let moves = steps.iter().map(|PlannedMove { id, after, .. }| Move {
            topic: id.topic.to_string(),
            partition: id.partition,
            replicas: after.clone(),
        });
        let moves: Vec<Move> = moves.collect();
        let results = await_controller::<_, _, MigrationError>(admin, admin.reassign(&moves));
        for (topic, partition, result) in results.await? {
            result.map_err(|rejection| rejection.of(format!("{topic}-{partition}")))?;
        }
    }
    Ok(())
}

/// Returns the brokers that are drained or being drained, as far as the cluster records that.
async fn drained_brokers(admin: &Admin) -> Result<Vec<NodeId>, MigrationError> {
    if !balance::is_available(&admin.describe_cluster().await?) {
        return Ok(Vec::new());
    }
    match balance::report(admin).await {
        Ok(report) => Ok([report.brokers_in("draining"), report.brokers_in("drained")].concat()),
        Err(OperationError::Client(error)) => Err(error.into()),
        Err(error) => Err(MigrationError::Cannot(error.to_string())),
    }
}

/// Fetches the state of the cluster, trying another broker if one fails.
async fn take_snapshot(
    admin: &Admin,
) -> Result<(ClusterSnapshot, Vec<Reassignment>), MigrationError> {
    let began_at = Instant::now();
    loop {
        let seen = await_controller(admin, fetch_snapshot(admin)).await;
        let is_passing =
            matches!(&seen, Err(MigrationError::Client(error)) if error.is_retriable());
        if !is_passing || began_at.elapsed() >= admin.client().options().patience {
            return seen;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fetches the state of the cluster. Queries the controller for the reassignments first, then waits
/// briefly, because brokers learn of completed moves slightly later.
async fn fetch_snapshot(
    admin: &Admin,
) -> Result<(ClusterSnapshot, Vec<Reassignment>), ClientError> {
    let moving = admin.reassignments().await?;
    tokio::time::sleep(POLL_INTERVAL).await;
    let topics = admin.list_topics().await?;
    let brokers = admin.describe_cluster().await?.brokers;
    Ok((build_snapshot(&brokers, &topics, &moving), moving))
}

fn are_fenced(ids: &BTreeSet<NodeId>) -> String {
    let (noun, verb) = if ids.len() == 1 { ("broker", "is") } else { ("brokers", "are") };
    format!("{noun} {} {verb} fenced", join_ids(ids))
}
