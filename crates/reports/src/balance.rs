//! The balancer's report.

use milena_cluster::balance::{
    BalanceHold, BalanceMove, BalanceRound, BalanceRule, BrokerModel, BrokerRole, BrokerTotals,
    MoveReason, Obstacle,
};
use milena_cluster::metadata::image::{MILENA_VERSION, OWN_FORMATS_LEVEL};
use milena_protocol::ids::NodeId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::format::counts::counted;
use crate::format::duration::format_seconds;
use crate::format::node_ids::join_ids;
use crate::status::{StatusKind, StatusQuery, json_report};

/// The most moves that a report lists.
const MAX_LISTED_MOVES: usize = 1000;

/// The state of the balancer, and the moves that would balance the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BalanceReport {
    /// The value of `milena.balance.mode`: `off`, `advise` or `on`.
    pub mode: String,
    /// Whether the cluster is being balanced, automatically or on request.
    pub is_running: bool,
    /// Why the balancer would start no moves now, except for drains; null if it would.
    pub waiting_for: Option<String>,
    /// The brokers, by id.
    pub brokers: Vec<BrokerBalance>,
    /// The number of reassignments in progress.
    pub moves_in_progress: usize,
    /// The number of moves that have not started.
    pub planned_moves: usize,
    /// The first 1,000 of them, as far as the caller may describe their topics.
    pub moves: Vec<ReportedMove>,
    /// The bytes that remain to be copied, for all moves.
    pub remaining_bytes: u64,
    /// The time that this takes at the throttled rate.
    pub remaining_seconds: u64,
    /// The goals that the plan does not reach.
    pub blocked: Vec<BlockedGoal>,
    /// The topics that the balancer leaves alone, because an operator has assigned their replicas.
    pub pinned_topics: Vec<String>,
}

/// A broker before and after all moves.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BrokerBalance {
    pub broker_id: i32,
    pub rack: Option<String>,
    /// `active`, `cordoned`, `draining`, `drained`, `down` or `dead`.
    pub state: String,
    pub now: BrokerShare,
    pub after: BrokerShare,
}

/// What a broker holds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BrokerShare {
    pub replicas: usize,
    /// The partitions of which it is the preferred leader.
    pub leaders: usize,
    /// The size of its replicas.
    pub bytes: u64,
    /// What its replicas write; null until brokers have measured that for 15 minutes.
    pub bytes_per_second: Option<u64>,
}

/// A planned change of a partition's replicas, or of their order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct ReportedMove {
    pub topic_name: String,
    pub partition_id: i32,
    /// The brokers, the preferred leader first.
    pub from: Vec<i32>,
    pub to: Vec<i32>,
    /// The bytes that it copies.
    pub bytes: u64,
    /// `drain`, `dead broker`, `racks`, `full disk`, `leaders`, `replica count`, `disk usage` or
    /// `traffic`.
    pub reason: String,
}

/// A goal that the plan does not reach for a broker.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct BlockedGoal {
    /// One of the reasons of a move.
    pub goal: String,
    pub broker_id: i32,
    /// The rule that prevents it, and what to do.
    pub rule: String,
}

impl std::fmt::Display for BlockedGoal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}, broker {}: {}", self.goal, self.broker_id, self.rule)
    }
}

/// What a health check shows of the balancer. It names no topics.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BalanceAdvice {
    /// The moves that would balance the cluster, if it is uneven.
    pub plan: Option<String>,
    /// Whether the balancer carries out that plan by itself.
    pub is_automatic: bool,
    /// Why drains, rebuilds or the relief of full disks cannot proceed.
    pub blocked: Vec<String>,
}

impl BalanceAdvice {
    pub fn of(round: &BalanceRound, copy_rate: u64) -> Self {
        let report = BalanceReport::of(round, copy_rate);
        let obstacles = round.plan.obstacles.iter().filter(|it| it.goal <= MoveReason::FullDisk);
        let mut blocked: Vec<String> = obstacles.map(|it| blocked_goal(it).to_string()).collect();
        if let Some(hold @ (BalanceHold::ManyBrokersAway(_) | BalanceHold::RackAway(_))) =
            &round.hold
        {
            blocked.push(format!("it waits for {}", describe_hold(hold)));
        }
        let plan = (report.planned_moves > 0).then(|| {
            let (moves, time) = (counted(report.planned_moves, "move"), report.remaining_seconds);
            let state = if report.is_running { "remain" } else { "would balance it" };
            let megabytes = report.remaining_bytes / 1_000_000;
            format!("{moves} {state}: {megabytes} MB, about {}", format_seconds(time))
        });
        Self { is_automatic: plan.is_some() && round.is_enabled(), plan, blocked }
    }
}

impl BalanceReport {
    /// Describes a round. `copy_rate` is what each broker copies, in bytes per second.
    pub fn of(round: &BalanceRound, copy_rate: u64) -> Self {
        let share = |totals: &BrokerTotals| BrokerShare {
            replicas: totals.replicas,
            leaders: totals.leaders,
            bytes: totals.bytes,
            bytes_per_second: round.model.has_rates.then_some(totals.rate),
        };
        let brokers = round.model.brokers.iter().zip(round.before.iter().zip(&round.plan.after));
        let brokers = brokers.map(|(broker, (now, after))| BrokerBalance {
            broker_id: broker.id.0,
            rack: broker.rack.as_deref().map(str::to_owned),
            state: state_name(broker, round).to_owned(),
            now: share(now),
            after: share(after),
        });
        let most_incoming = round.incoming_bytes.values().max().copied().unwrap_or(0);
        Self {
            mode: round.mode.name().to_owned(),
            is_running: round.step.orders.run.is_some(),
            waiting_for: round.hold.as_ref().map(describe_hold),
            brokers: brokers.collect(),
            moves_in_progress: round.moving,
            planned_moves: round.plan.moves.len(),
            moves: round.plan.moves.iter().take(MAX_LISTED_MOVES).map(reported_move).collect(),
            remaining_bytes: round.incoming_bytes.values().sum(),
            remaining_seconds: most_incoming.div_ceil(copy_rate.max(1)),
            blocked: round.plan.obstacles.iter().map(blocked_goal).collect(),
            pinned_topics: round.pinned_topics.clone(),
        }
    }

    /// Returns the brokers with this [`BrokerBalance::state`].
    pub fn brokers_in(&self, state: &str) -> Vec<NodeId> {
        let brokers = self.brokers.iter().filter(|broker| broker.state == state);
        brokers.map(|broker| NodeId(broker.broker_id)).collect()
    }

    pub fn broker(&self, id: NodeId) -> Option<&BrokerBalance> {
        self.brokers.iter().find(|broker| broker.broker_id == id.0)
    }
}

fn state_name(broker: &BrokerModel, round: &BalanceRound) -> &'static str {
    match broker.role {
        BrokerRole::Open => "active",
        BrokerRole::Draining { .. } => "draining",
        _ if round.step.orders.drains.contains_key(&broker.id) => "drained",
        BrokerRole::Closed => "cordoned",
        BrokerRole::Absent => "down",
        BrokerRole::Dead => "dead",
    }
}

fn reported_move(step: &BalanceMove) -> ReportedMove {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    ReportedMove {
        topic_name: step.id.topic.to_string(),
        partition_id: step.id.partition.0,
        from: ids(&step.before),
        to: ids(&step.after),
        bytes: step.copied_bytes(),
        reason: step.reason.name().to_owned(),
    }
}

fn blocked_goal(obstacle: &Obstacle) -> BlockedGoal {
    let rule = match obstacle.rule {
        BalanceRule::TooFewBrokers => "no other broker can take its partitions; add a broker",
        BalanceRule::PartitionSizes => "its partitions are too large or too alike to even it out",
        BalanceRule::Racks => "a move would crowd a rack; give all racks as many brokers",
        BalanceRule::DiskLimit => {
            "the other disks would exceed milena.balance.disk.limit.percent; add capacity"
        }
        BalanceRule::Pinned => "its topics are pinned; see `milena cluster balance unpin`",
        BalanceRule::Resting => "its partitions have moved within the last hour",
        BalanceRule::OutOfSync => "its partitions have replicas that are out of sync",
        BalanceRule::Moving => "its partitions are being reassigned",
        BalanceRule::Leaderless => "its partitions have no leader; see `milena cluster health`",
    };
    let goal = obstacle.goal.name().to_owned();
    BlockedGoal { goal, broker_id: obstacle.broker.0, rule: rule.to_owned() }
}

/// Completes "The balancer waits for".
fn describe_hold(hold: &BalanceHold) -> String {
    match hold {
        BalanceHold::FeatureLevel => format!(
            "`milena cluster features upgrade {MILENA_VERSION}={OWN_FORMATS_LEVEL}`, which cannot \
             be undone"
        ),
        BalanceHold::ManyBrokersAway(ids) => format!(
            "a third of the brokers or more, which are down ({}); start or remove them",
            join_ids(ids)
        ),
        BalanceHold::RackAway(rack) => {
            format!("rack {rack}, whose brokers are all down; start or remove them")
        }
        BalanceHold::BrokersAway(ids) => {
            format!("brokers that may be restarting: {}", join_ids(ids))
        }
        BalanceHold::Settling(wait) => {
            let wait = format_seconds(wait.as_secs() + 1);
            format!("{wait}, in case more brokers join or restart")
        }
        BalanceHold::Unmeasured(ids) => {
            format!("brokers that do not report their disk usage: {}", join_ids(ids))
        }
        BalanceHold::OtherReassignments(count) => {
            format!("{} that it has not started", counted(*count, "reassignment"))
        }
    }
}

/// Requests a broker's [`BalanceReport`]. Any broker can plan for the cluster.
#[derive(Clone, Copy, Debug)]
pub struct BalanceQuery;

impl StatusQuery for BalanceQuery {
    const KIND: StatusKind = StatusKind::Balance;
    json_report!(BalanceReport);
}
