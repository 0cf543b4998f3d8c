//! The clusters and the actions of a seed.

use std::fmt;

use milena_seeds::Rng;

use super::step::{STEPS, Step};
use crate::shape::ClusterShape;

const ACTION_COUNT: usize = 14;
/// The number of nodes in the two clusters, by seed.
const SIZES: [[usize; 2]; 5] = [[1, 1], [3, 3], [3, 1], [1, 3], [3, 3]];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    Kill,
    Stop,
    /// A node loses power, if its cluster has all replicas in sync. Otherwise it is killed.
    CutPower,
    /// A node exchanges no message for a while, and then gets all of them.
    Freeze,
    /// Two nodes of one cluster, or of both, lose contact.
    Partition,
    /// The clusters lose contact.
    Sever,
    /// All nodes of the primary are killed.
    Outage,
    /// A node is killed at one of the next changes of a ledger.
    Ambush,
    ElectPreferred,
    /// The leader epochs of the primary overtake those of its mirror.
    RaiseEpochs,
    /// The primary loses records that are mirrored already.
    ElectUnclean,
    /// The primary deletes records that are not mirrored yet.
    Overtake,
    /// The primary deletes a topic and creates it again.
    Recreate,
    /// The link gets less bandwidth than it needs.
    Throttle,
    Pause,
    Resume,
    /// The operator applies the remedies of stopped partitions.
    Repair,
    Promote,
    /// A promotion is cancelled right after it has begun.
    Cancel,
    Failover,
    /// A failover after which applications write to both clusters.
    Split,
    Reverse,
    /// An earlier command is sent again.
    Repeat,
    /// Commands and records go to the wrong cluster.
    Misdirect,
}

/// Each action with its name and its frequency.
const ACTIONS: [(Action, &str, usize); 25] = [
    (Action::Wait, "wait", 1),
    (Action::Kill, "kill", 4),
    (Action::Stop, "stop", 1),
    (Action::CutPower, "cut-power", 2),
    (Action::Freeze, "freeze", 3),
    (Action::Partition, "partition", 2),
    (Action::Sever, "sever", 3),
    (Action::Outage, "outage", 1),
    (Action::Ambush, "ambush", 5),
    (Action::ElectPreferred, "elect", 1),
    (Action::RaiseEpochs, "raise-epochs", 1),
    (Action::ElectUnclean, "unclean", 2),
    (Action::Overtake, "overtake", 1),
    (Action::Recreate, "recreate", 1),
    (Action::Throttle, "throttle", 1),
    (Action::Pause, "pause", 1),
    (Action::Resume, "resume", 2),
    (Action::Repair, "repair", 2),
    (Action::Promote, "promote", 4),
    (Action::Cancel, "cancel", 1),
    (Action::Failover, "failover", 2),
    (Action::Split, "split", 2),
    (Action::Reverse, "reverse", 3),
    (Action::Repeat, "repeat", 2),
    (Action::Misdirect, "misdirect", 1),
];

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(ACTIONS.iter().find(|it| it.0 == *self).map_or("", |it| it.1))
    }
}

#[derive(Clone, Debug)]
pub(super) enum Course {
    /// The suite `mirror`: every batch is checked, under load.
    Mirror(Vec<Action>),
    /// The suite `regions`: offsets, permissions, settings and schemas are checked.
    Regions(Vec<Step>),
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) seed: u64,
    /// The number of nodes in each cluster.
    pub(super) sizes: [usize; 2],
    pub(super) course: Course,
}

impl Plan {
    /// Derives a plan of the suite `mirror` or `regions` from a seed, or takes its actions from a
    /// list of names with commas.
    ///
    /// # Errors
    /// If the suite or an action is unknown.
    pub fn new(suite: &str, seed: u64, actions: Option<&str>) -> Result<Self, String> {
        let course = match suite {
            "mirror" => Course::Mirror(choose(&ACTIONS, seed, ACTION_COUNT, actions)?),
            // The quick tests run seed 0.
            "regions" if seed == 0 => Course::Regions(choose(&STEPS, seed, 1, actions)?),
            "regions" => {
                let mut steps = choose(&STEPS, seed, ACTION_COUNT, actions)?;
                // It raises the feature level, so the other seeds test links below that.
                if actions.is_none() && seed % 3 == 1 {
                    steps.insert(seed as usize % ACTION_COUNT, Step::MoveQueue);
                }
                Course::Regions(steps)
            }
            _ => return Err(format!("no such suite: {suite}")),
        };
        Ok(Self { seed, sizes: SIZES[(seed % SIZES.len() as u64) as usize], course })
    }

    /// Returns the parts of a shape that apply. A plan has its own nodes and network faults.
    pub(super) fn restrict(&self, shape: ClusterShape) -> ClusterShape {
        // Delivery times are only as exact as the brokers' clocks.
        let has_queue =
            matches!(&self.course, Course::Regions(it) if it.contains(&Step::MoveQueue));
        ClusterShape {
            has_two_directories: shape.has_two_directories,
            has_own_clocks: shape.has_own_clocks && !has_queue,
            ..ClusterShape::default()
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = match &self.course {
            Course::Mirror(actions) => actions.iter().map(Action::to_string).collect(),
            Course::Regions(steps) => steps.iter().map(Step::to_string).collect(),
        };
        write!(f, "{:?} nodes, MIRROR_ACTIONS={}", self.sizes, names.join(","))
    }
}

/// Looks up the names in a table, or draws `count` from it by frequency.
fn choose<T: Copy>(
    table: &[(T, &str, usize)],
    seed: u64,
    count: usize,
    names: Option<&str>,
) -> Result<Vec<T>, String> {
    let parse = |name: &str| {
        let found = table.iter().find(|it| it.1 == name);
        found.map(|it| it.0).ok_or_else(|| format!("no such action: {name}"))
    };
    if let Some(names) = names {
        return names.split(',').map(parse).collect();
    }
    let pool: Vec<T> = table.iter().flat_map(|it| std::iter::repeat_n(it.0, it.2)).collect();
    let mut rng = Rng::new(seed);
    Ok((0..count).map(|_| pool[rng.index(pool.len())]).collect())
}
