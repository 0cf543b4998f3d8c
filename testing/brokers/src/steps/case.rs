//! A case is a scenario with a fault at one step. Its name has the scenario, the step, the kind of
//! fault, the node ids and what is left, as in `move-1-replica-unsynced/move.7/cut/1+3/keeps-a-0`
//! and `deletion-1-node-unsynced/delete.0/fill/1/nothing-left`.

use std::collections::BTreeSet;
use std::fmt;

use super::scenario::Scenario;

/// The file that shows a node how far its logs had got, if it outlives their records.
const WRITTEN_MARKS: &str = "milena-written-marks";

/// What a power cut leaves of the unsynced writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Survivors {
    /// These entries of the data directory, as if the kernel had written them back.
    Entries(Vec<String>),
    /// Random sectors and directory entries, which differ between the nodes.
    Torn,
}

/// What is left of a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FreeSpace {
    /// Part of the reserve, as when records and committed offsets fill it.
    Reserve,
    /// As when another program fills it.
    Nothing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    PowerCut { nodes: Vec<usize>, survivors: Survivors },
    FullDisk { node: usize, left: FreeSpace },
}

/// A step of a run without a fault.
#[derive(Clone, Debug)]
pub(super) struct Step {
    /// What the client is doing, and the number of steps since it began.
    pub(super) name: String,
    /// The node that is about to use its disk, or `None` between two network deliveries.
    pub(super) node: Option<usize>,
    /// The directories of each node's logs that have unsynced records.
    pub(super) unsynced: Vec<BTreeSet<String>>,
}

/// A scenario, and the fault that interrupts it.
#[derive(Clone, Debug)]
pub struct Case {
    pub(super) scenario: Scenario,
    /// The name of the step, and the fault. `None` in the run that finds the steps.
    pub(super) fault: Option<(String, Fault)>,
}

impl Case {
    /// Parses the name of a case or a scenario.
    pub fn parse(name: &str) -> Option<Self> {
        let parts: Vec<&str> = name.split('/').collect();
        let scenario = Scenario::all().into_iter().find(|it| it.to_string() == parts[0])?;
        let [_, step, kind, nodes, left] = parts[..] else {
            return (parts.len() == 1).then_some(Self { scenario, fault: None });
        };
        let node = |id: &str| (0..scenario.nodes).find(|node| (node + 1).to_string() == id);
        let cut = |survivors| {
            let nodes = nodes.split('+').map(node).collect::<Option<_>>()?;
            Some(Fault::PowerCut { nodes, survivors })
        };
        let fault = match (kind, left) {
            ("fill", "reserve-left") => {
                Fault::FullDisk { node: node(nodes)?, left: FreeSpace::Reserve }
            }
            ("fill", "nothing-left") => {
                Fault::FullDisk { node: node(nodes)?, left: FreeSpace::Nothing }
            }
            ("cut", "torn") => cut(Survivors::Torn)?,
            ("cut", "keeps-nothing") => cut(Survivors::Entries(Vec::new()))?,
            ("cut", logs) => {
                let logs = logs.strip_prefix("keeps-")?.split('+');
                cut(Survivors::Entries(logs.map(str::to_owned).collect()))?
            }
            _ => return None,
        };
        Some(Self { scenario, fault: Some((step.to_owned(), fault)) })
    }

    /// Returns the cases of a step. For the other nodes, a disk operation is no step of its own.
    pub(super) fn all_at(scenario: Scenario, step: &Step) -> Vec<Self> {
        let is_affected = |nodes: &[usize]| step.node.is_none_or(|node| nodes.contains(&node));
        let (mut faults, all): (_, Vec<usize>) = (Vec::new(), (0..scenario.nodes).collect());
        for nodes in subsets(&all).filter(|nodes| !nodes.is_empty() && is_affected(nodes)) {
            let unsynced: BTreeSet<_> = nodes.iter().flat_map(|it| &step.unsynced[*it]).collect();
            let unsynced: Vec<String> = unsynced.into_iter().cloned().collect();
            let torn = (step.node.is_some() || !unsynced.is_empty()).then_some(Survivors::Torn);
            let marks = (!unsynced.is_empty()).then(|| vec![WRITTEN_MARKS.to_owned()]);
            let survivors = subsets(&unsynced).chain(marks).map(Survivors::Entries).chain(torn);
            faults.extend(
                survivors.map(|survivors| Fault::PowerCut { nodes: nodes.clone(), survivors }),
            );
        }
        for node in all.into_iter().filter(|node| scenario.fills_disks() && is_affected(&[*node])) {
            let fill = |left| Fault::FullDisk { node, left };
            faults.extend([FreeSpace::Reserve, FreeSpace::Nothing].map(fill));
        }
        let case = |fault| Self { scenario, fault: Some((step.name.clone(), fault)) };
        faults.into_iter().map(case).collect()
    }

    /// Returns the seed of the choices that are not enumerated, such as how long a node stays off.
    pub(super) fn seed(&self) -> u64 {
        crc32fast::hash(self.to_string().as_bytes()).into()
    }

    pub(super) fn cuts_power(&self) -> bool {
        matches!(self.fault, Some((_, Fault::PowerCut { .. })))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.scenario)?;
        match &self.fault {
            None => Ok(()),
            Some((step, Fault::FullDisk { node, left })) => {
                let left = if *left == FreeSpace::Reserve { "reserve" } else { "nothing" };
                write!(f, "/{step}/fill/{}/{left}-left", node + 1)
            }
            Some((step, Fault::PowerCut { nodes, survivors })) => {
                let ids: Vec<String> = nodes.iter().map(|node| (node + 1).to_string()).collect();
                write!(f, "/{step}/cut/{}/", ids.join("+"))?;
                match survivors {
                    Survivors::Torn => write!(f, "torn"),
                    Survivors::Entries(logs) if logs.is_empty() => write!(f, "keeps-nothing"),
                    Survivors::Entries(logs) => write!(f, "keeps-{}", logs.join("+")),
                }
            }
        }
    }
}

fn subsets<T: Clone>(items: &[T]) -> impl Iterator<Item = Vec<T>> {
    (0..1_usize << items.len()).map(|mask| {
        let members = items.iter().enumerate().filter(|(index, _)| (mask >> index) & 1 == 1);
        members.map(|(_, item)| item.clone()).collect()
    })
}
