//! Explores every order in which new nodes start, send requests, lose responses, are killed and
//! restart. No reachable state has two clusters, and once all nodes are running and connected, they
//! all belong to one cluster.

#![expect(clippy::disallowed_types, reason = "the order of visited states does not matter")]

use std::collections::HashSet;

use milena_protocol::ids::Uuid;
use milena_seeds::Rng;

use super::machine::{BootstrapResponse, ClusterFormation, FormationOutput, FormationVote};

/// More states than any of these models has; a mistake in a model would otherwise run for ever.
const MAX_STATES: usize = 3_000_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct FormingNode {
    vote: FormationVote,
    /// The node that formed this node's cluster.
    cluster: Option<Uuid>,
    is_up: bool,
    /// None if the node is down or in a cluster.
    machine: Option<ClusterFormation>,
}

impl FormingNode {
    fn new(id: u128) -> Self {
        let vote = FormationVote::for_itself(Uuid::from_u128(id));
        Self { vote, cluster: None, is_up: false, machine: None }
    }

    fn respond(&self) -> BootstrapResponse {
        match (&self.cluster, self.is_up) {
            (_, false) => BootstrapResponse::Silence,
            (Some(_), true) => BootstrapResponse::Member,
            (None, true) => BootstrapResponse::New(self.vote),
        }
    }
}

/// Faults other than kills and lost responses.
#[derive(Clone, Copy, PartialEq, Eq)]
struct FaultModel {
    /// Responses can arrive late, after other events.
    has_delays: bool,
    /// The number of disks that may be lost.
    wipes: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct FormationModel {
    nodes: Vec<FormingNode>,
    /// The bootstrap list of each node, as node indexes.
    lists: Vec<Vec<usize>>,
    /// Responses in flight, by requesting node and by the server's index in its list.
    on_their_way: Vec<Vec<Option<BootstrapResponse>>>,
    wipes: u8,
    /// Whether no node reaches itself.
    has_nat: bool,
}

impl FormationModel {
    /// New nodes that are down, with their bootstrap lists.
    fn new(lists: &[&[usize]]) -> Self {
        let nodes =
            (0..lists.len()).map(|place| FormingNode::new(10 * (place as u128 + 1))).collect();
        let on_their_way = lists.iter().map(|list| vec![None; list.len()]).collect();
        let lists = lists.iter().map(|list| list.to_vec()).collect();
        Self { nodes, lists, on_their_way, wipes: 0, has_nat: false }
    }

    fn start(&mut self, node: usize) {
        let count = self.lists[node].len();
        let own = self.lists[node].iter().position(|it| *it == node);
        let node = &mut self.nodes[node];
        node.is_up = true;
        node.machine = node.cluster.is_none().then(|| ClusterFormation::new(node.vote, count, own));
    }

    fn kill(&mut self, node: usize) {
        self.on_their_way[node].fill(None);
        (self.nodes[node].is_up, self.nodes[node].machine) = (false, None);
    }

    /// The disk is lost; the replacement gets another id.
    fn wipe(&mut self, node: usize, id: u128) {
        self.kill(node);
        self.nodes[node] = FormingNode::new(id);
        self.wipes += 1;
    }

    fn response_of(&self, node: usize, place: usize) -> BootstrapResponse {
        match self.lists[node][place] {
            server if server == node && self.has_nat => BootstrapResponse::Silence,
            server => self.nodes[server].respond(),
        }
    }

    fn receive(&mut self, node: usize, place: usize, response: BootstrapResponse) {
        let Some(machine) = &mut self.nodes[node].machine else { return };
        let mut outputs = Vec::new();
        machine.step(place, response, &mut outputs);
        for output in outputs {
            let cluster = match output {
                FormationOutput::PersistVote(vote) => {
                    self.nodes[node].vote = vote;
                    continue;
                }
                FormationOutput::StartOver => {
                    // An id that no other node has.
                    let id = self.nodes[node].vote.voter.0[15];
                    self.nodes[node] = FormingNode::new(u128::from(id) + 1);
                    self.start(node);
                    return;
                }
                FormationOutput::FormCluster => Some(self.nodes[node].vote.voter),
                FormationOutput::Join { server } => self.nodes[self.lists[node][server]].cluster,
            };
            // A server that lost its disk belongs to no cluster, so the node retries.
            self.nodes[node].cluster = cluster;
            self.nodes[node].machine = None;
            self.on_their_way[node].fill(None);
            if cluster.is_none() {
                self.start(node);
            }
            return;
        }
    }

    /// All states that one event leads to.
    fn next(&self, rules: FaultModel) -> Vec<Self> {
        let mut worlds = Vec::new();
        let mut after = |event: &dyn Fn(&mut Self)| {
            let mut world = self.clone();
            event(&mut world);
            worlds.push(world);
        };
        for node in 0..self.nodes.len() {
            if !self.nodes[node].is_up {
                after(&|world| world.start(node));
                continue;
            }
            after(&|world| world.kill(node));
            if self.wipes < rules.wipes {
                after(&|world| world.wipe(node, 5));
                after(&|world| world.wipe(node, 50));
            }
            if self.nodes[node].machine.is_none() {
                continue;
            }
            for place in 0..self.lists[node].len() {
                after(&|world| world.receive(node, place, BootstrapResponse::Silence));
                match self.on_their_way[node][place] {
                    None if rules.has_delays => after(&|world| {
                        world.on_their_way[node][place] = Some(world.response_of(node, place));
                    }),
                    None => after(&|world| {
                        world.receive(node, place, world.response_of(node, place));
                    }),
                    Some(response) => after(&|world| {
                        world.on_their_way[node][place] = None;
                        world.receive(node, place, response);
                    }),
                }
            }
        }
        worlds
    }

    fn clusters(&self) -> HashSet<Uuid> {
        self.nodes.iter().filter_map(|node| node.cluster).collect()
    }

    fn is_whole(&self) -> bool {
        self.nodes.iter().all(|node| node.cluster.is_some())
    }

    /// Starts all nodes and delivers responses until nothing changes.
    fn settle(mut self) -> Self {
        for node in 0..self.nodes.len() {
            if !self.nodes[node].is_up {
                self.start(node);
            }
            self.on_their_way[node].fill(None);
        }
        for _ in 0..4 * self.nodes.len() {
            if self.is_whole() {
                break;
            }
            for node in 0..self.nodes.len() {
                for place in 0..self.lists[node].len() {
                    self.receive(node, place, self.response_of(node, place));
                }
            }
        }
        self
    }
}

/// Visits every state and returns their number.
fn explore(lists: &[&[usize]], rules: FaultModel) -> usize {
    explore_from(FormationModel::new(lists), rules)
}

fn explore_from(first: FormationModel, rules: FaultModel) -> usize {
    let mut seen = HashSet::from([first.clone()]);
    let mut open = vec![first];
    while let Some(world) = open.pop() {
        assert!(world.clusters().len() <= 1, "two clusters: {world:#?}");
        let settled = world.clone().settle();
        assert!(settled.is_whole(), "no cluster ever: {world:#?} becomes {settled:#?}");
        for next in world.next(rules) {
            if seen.insert(next.clone()) {
                open.push(next);
            }
        }
        assert!(seen.len() < MAX_STATES, "more states than the model has");
    }
    seen.len()
}

/// Kafka's default configuration lists only the node itself.
#[test]
fn a_node_that_is_alone_in_its_list_begins_at_once() {
    let mut world = FormationModel::new(&[&[0]]);
    world.start(0);
    world.receive(0, 0, world.response_of(0, 0));
    assert!(world.nodes[0].cluster.is_some());
}

/// Covers every order of starts, kills and delayed responses.
#[test]
fn two_nodes_form_one_cluster_in_every_order() {
    let late = FaultModel { has_delays: true, wipes: 0 };
    for lists in [[&[0, 1][..], &[0, 1]], [&[1], &[0]], [&[0, 1], &[0]], [&[0], &[0, 1]]] {
        let states = explore(&lists, late);
        assert!(states > 50, "{states} states");
    }
}

#[cfg(feature = "long")]
#[test]
fn three_nodes_form_one_cluster_in_every_order() {
    let prompt = FaultModel { has_delays: false, wipes: 0 };
    let states = explore(&[&[0, 1, 2], &[0, 1, 2], &[0, 1, 2]], prompt);
    println!("{states} states");
    assert!(states > 10_000, "{states} states");
}

/// Includes delayed responses.
#[test]
fn five_nodes_form_one_cluster_in_random_orders() {
    let all: &[usize] = &[0, 1, 2, 3, 4];
    let mut random = Rng::new(1);
    let mut chance = |count| random.index(count);
    let mut formed = 0;
    for _ in 0..200 {
        let mut world = FormationModel::new(&[all; 5]);
        for _ in 0..chance(400) {
            let (node, place) = (chance(5), chance(5));
            if !world.nodes[node].is_up {
                world.start(node);
            } else if chance(50) == 0 {
                world.kill(node);
            } else if let Some(response) = world.on_their_way[node][place].take() {
                let response = if chance(20) == 0 { BootstrapResponse::Silence } else { response };
                world.receive(node, place, response);
            } else {
                world.on_their_way[node][place] = Some(world.response_of(node, place));
            }
            assert!(world.clusters().len() <= 1, "two clusters: {world:#?}");
        }
        formed += world.clusters().len();
        let settled = world.settle();
        assert!(settled.is_whole(), "no cluster ever: {settled:#?}");
    }
    assert!((50..=199).contains(&formed), "a cluster formed on the way in {formed} of 200 runs");
}

/// Losing a disk during formation must neither block the other nodes nor create a second cluster.
#[test]
fn a_lost_disk_is_survived() {
    explore(&[&[0, 1], &[0, 1]], FaultModel { has_delays: false, wipes: 1 });
}

/// A single node grows into a cluster, or two nodes have lost their volumes.
#[test]
fn new_nodes_form_no_cluster_beside_one_that_is_down() {
    let (all, others): ([&[usize]; 3], _) = ([&[0, 1, 2]; 3], [&[1, 2][..], &[0, 2], &[0, 1]]);
    for (lists, has_nat) in [(all, false), (all, true), (others, false)] {
        let mut world = FormationModel { has_nat, ..FormationModel::new(&lists) };
        world.nodes[0].cluster = Some(world.nodes[0].vote.voter);
        explore_from(world, FaultModel { has_delays: false, wipes: 0 });
    }
}

#[test]
fn nodes_that_cannot_reach_themselves_form_a_cluster() {
    let all: &[usize] = &[0, 1, 2];
    let world = FormationModel { has_nat: true, ..FormationModel::new(&[all; 3]) }.settle();
    assert!(world.is_whole() && world.clusters().len() == 1, "{world:#?}");
}
