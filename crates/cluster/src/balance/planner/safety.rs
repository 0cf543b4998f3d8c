//! The goals that protect data: no replicas on draining or dead brokers, replicas in different
//! racks, and no full disk.

use std::cmp::Reverse;

use super::layout::{Layout, Metric};
use crate::balance::model::{BalanceRule, BrokerRole, MoveReason};
use crate::eligibility::{Duty, ReplicaCondition};

/// How far a disk may exceed the limit before it is relieved. Without this margin, a disk that a
/// move has just filled to the limit would have to give the replica away again.
const FULL_DISK_MARGIN: f64 = 0.05;
/// The part of the bytes in directories that are low on space or full that one plan moves away.
const SHORT_RELIEF: f64 = 0.1;

/// Replaces the replicas on draining and dead brokers.
pub(super) fn evacuate(layout: &mut Layout<'_>) {
    let brokers = &layout.model.brokers;
    let leaves = |broker: &usize| brokers[*broker].role.is_leaving();
    let mut partitions: Vec<usize> = (0..layout.replicas.len()).collect();
    partitions.retain(|partition| layout.replicas[*partition].iter().any(leaves));
    partitions.sort_by_key(|partition| Reverse(layout.model.partitions[*partition].bytes));
    for partition in partitions {
        let replicas = layout.replicas[partition].iter().copied();
        let first = replicas.filter(leaves).min_by_key(|it| brokers[*it].role == BrokerRole::Dead);
        let Some(first) = first else { continue };
        let goal = match brokers[first].role {
            BrokerRole::Dead => MoveReason::DeadBroker,
            _ => MoveReason::Drain,
        };
        if let Err(rule) = evacuate_partition(layout, partition, first, goal) {
            layout.block(goal, first, rule);
        }
    }
}

/// Also replaces the replicas on absent brokers, for which a reassignment would wait for ever.
fn evacuate_partition(
    layout: &mut Layout<'_>,
    partition: usize,
    cause: usize,
    goal: MoveReason,
) -> Result<(), BalanceRule> {
    layout.may_change(partition, goal)?;
    let brokers = &layout.model.brokers;
    let stays = |it: &usize| matches!(brokers[*it].role, BrokerRole::Open | BrokerRole::Closed);
    let (staying, leaving): (Vec<usize>, Vec<usize>) =
        layout.replicas[partition].iter().copied().partition(stays);
    let checks = layout.open.iter().map(|to| layout.may_move(partition, (cause, *to), goal));
    let (targets, rules): (Vec<_>, Vec<_>) = checks.partition(Result::is_ok);
    if targets.len() < leaving.len() {
        let rule = rules.into_iter().filter_map(Result::err).max();
        let rule = rule.unwrap_or(BalanceRule::TooFewBrokers);
        let is_draining = |it: &usize| matches!(brokers[*it].role, BrokerRole::Draining { .. });
        // An absent broker may just be restarting. It loses a replica only if the drained one is
        // absent too, since neither could then be removed before the other.
        let may_shrink = matches!(brokers[cause].role,
            BrokerRole::Draining { may_shrink: true, is_active }
                if !is_active || leaving.iter().all(is_draining));
        if !may_shrink || rule != BalanceRule::TooFewBrokers || staying.len() + targets.len() == 0 {
            return Err(rule);
        }
    }
    for from in leaving {
        layout.shift(partition, (from, best_target(layout, partition, from, goal)), goal);
    }
    Ok(())
}

/// The broker in the rack with the fewest replicas of the partition that has space, then the
/// fewest replicas, and then the least data.
fn best_target(
    layout: &Layout<'_>,
    partition: usize,
    from: usize,
    goal: MoveReason,
) -> Option<usize> {
    let open = layout.open.iter().copied();
    open.filter(|to| layout.may_move(partition, (from, *to), goal).is_ok()).min_by_key(|to| {
        let bytes = layout.load(*to, Metric::Bytes) / layout.weight(*to, Metric::Bytes);
        let in_rack = layout.in_rack(partition, *to, from);
        let (verdict, count) = (layout.verdict(*to, Duty::ReceiveMove), layout.replica_count(*to));
        (in_rack, verdict, count, bytes as u64, layout.topic_count(partition, *to))
    })
}

/// Moves replicas out of racks that have more of a partition's replicas than they must.
pub(super) fn spread_over_racks(layout: &mut Layout<'_>) {
    let goal = MoveReason::Racks;
    for partition in 0..layout.replicas.len() {
        loop {
            let replicas = layout.replicas[partition].iter().copied();
            let crowding = replicas.map(|it| (layout.in_rack(partition, it, it), it));
            let most = crowding.max_by_key(|(others, it)| (*others, layout.replica_count(*it)));
            let Some((others, from)) = most.filter(|(others, _)| *others > 0) else { break };
            let is_better = |to: &usize| {
                layout.in_rack(partition, *to, from) < others
                    && !layout.replicas[partition].contains(to)
            };
            let Some(better) = layout.open.iter().copied().find(is_better) else { break };
            match best_target(layout, partition, from, goal).filter(is_better) {
                Some(to) => layout.shift(partition, (from, Some(to)), goal),
                None => {
                    let rule = layout.may_move(partition, (from, better), goal).err();
                    layout.block(goal, from, rule.unwrap_or(BalanceRule::DiskLimit));
                    break;
                }
            }
        }
    }
}

/// Moves some replicas out of directories that are low on space or full. The sum of a broker's
/// disks hides one of several that is, one that fills fast, and one that lacks inodes. The next
/// plan moves more if the broker still reports them.
pub(super) fn relieve_short_directories(layout: &mut Layout<'_>) {
    let goal = MoveReason::FullDisk;
    for from in layout.open.clone() {
        let broker = &layout.model.brokers[from];
        if !broker.conditions.contains(ReplicaCondition::Low) {
            continue;
        }
        let leaving = broker.disk.map_or(0.0, |disk| disk.leaving as f64);
        let mut hosted = layout.brokers[from].hosted.clone();
        hosted.retain(|it| layout.is_short(*it, from) && layout.model.partitions[*it].bytes > 0);
        let bytes: f64 = hosted.iter().map(|it| layout.value(*it, Metric::Bytes)).sum();
        let wanted = SHORT_RELIEF * bytes - leaving;
        sort_for_relief(layout, &mut hosted, wanted);
        let mut moved = 0.0;
        for partition in hosted {
            if moved < wanted
                && let Some(to) = best_target(layout, partition, from, goal)
            {
                moved += layout.value(partition, Metric::Bytes);
                layout.shift(partition, (from, Some(to)), goal);
            }
        }
    }
}

/// The largest of the partitions that do not overshoot first, then the smallest of the others.
fn sort_for_relief(layout: &Layout<'_>, partitions: &mut [usize], excess: f64) {
    partitions.sort_by_key(|partition| {
        let bytes = layout.value(*partition, Metric::Bytes);
        (bytes > excess, (bytes - excess).abs() as u64)
    });
}

/// Moves replicas off disks that are clearly above the limit, until they are below it.
pub(super) fn relieve_full_disks(layout: &mut Layout<'_>) {
    let (goal, limit) = (MoveReason::FullDisk, layout.model.disk_limit);
    let usage =
        |layout: &Layout<'_>, it: usize| layout.brokers[it].used / layout.brokers[it].capacity;
    for from in layout.open.clone() {
        if usage(layout, from) <= limit + FULL_DISK_MARGIN {
            continue;
        }
        let excess = layout.brokers[from].used - limit * layout.brokers[from].capacity;
        let mut hosted = layout.brokers[from].hosted.clone();
        hosted.retain(|partition| layout.model.partitions[*partition].bytes > 0);
        sort_for_relief(layout, &mut hosted, excess);
        for partition in hosted {
            if usage(layout, from) > limit
                && let Some(to) = best_target(layout, partition, from, goal)
            {
                layout.shift(partition, (from, Some(to)), goal);
            }
        }
        let hosted = &layout.brokers[from].hosted;
        if usage(layout, from) > limit + FULL_DISK_MARGIN && !hosted.is_empty() {
            // A broker that has all of the same partitions says nothing about the others.
            let lacks_one = |to: &usize| hosted.iter().any(|it| !layout.replicas[*it].contains(to));
            let others = layout.open.iter().copied().filter(lacks_one);
            match others.min_by(|a, b| usage(layout, *a).total_cmp(&usage(layout, *b))) {
                Some(emptiest) => layout.block_pair(goal, (from, emptiest)),
                None => layout.block(goal, from, BalanceRule::TooFewBrokers),
            }
        }
    }
}
