//! A graph of operations, and the search for cycles in it.

use std::collections::{BTreeMap, VecDeque};
use std::iter::successors;

/// A directed graph.
#[derive(Debug)]
pub struct OperationGraph {
    /// The targets of each node's edges.
    targets: Vec<Vec<u32>>,
}

impl OperationGraph {
    /// Creates a graph with this many nodes. Self-loops are dropped.
    pub fn new(nodes: usize, mut edges: Vec<(u32, u32)>) -> Self {
        edges.retain(|(from, to)| from != to);
        edges.sort_unstable();
        edges.dedup();
        let mut targets = vec![Vec::new(); nodes];
        for (from, to) in edges {
            targets[from as usize].push(to);
        }
        Self { targets }
    }

    fn targets(&self, node: u32) -> &[u32] {
        &self.targets[node as usize]
    }

    /// Returns the strongly connected components with more than one node (Tarjan 1972).
    pub fn components(&self) -> Vec<Vec<u32>> {
        let nodes = self.targets.len();
        let mut search = ComponentSearch {
            graph: self,
            numbers: vec![UNSEEN; nodes],
            lows: vec![0; nodes],
            next: 0,
            open: Vec::new(),
            found: Vec::new(),
        };
        for node in (0..).take(nodes) {
            if search.numbers[node as usize] == UNSEEN {
                search.from(node);
            }
        }
        search.found
    }

    /// Returns a shortest cycle through the first node of a component.
    pub fn cycle(&self, component: &[u32]) -> Vec<u32> {
        let Some(&first) = component.first() else { return Vec::new() };
        let mut came_from = BTreeMap::new();
        let mut queue = VecDeque::from([first]);
        while let Some(node) = queue.pop_front() {
            for &target in self.targets(node) {
                if target == first {
                    return way_back(node, &came_from);
                }
                if component.binary_search(&target).is_ok() && !came_from.contains_key(&target) {
                    came_from.insert(target, node);
                    queue.push_back(target);
                }
            }
        }
        Vec::new()
    }
}

fn way_back(last: u32, came_from: &BTreeMap<u32, u32>) -> Vec<u32> {
    let mut way = Vec::from_iter(successors(Some(last), |node| came_from.get(node).copied()));
    way.reverse();
    way
}

/// The number of a node that was not visited.
const UNSEEN: u32 = u32::MAX;
/// The number of a node whose component is known.
const DONE: u32 = u32::MAX - 1;

struct ComponentSearch<'a> {
    graph: &'a OperationGraph,
    /// The order in which nodes were visited.
    numbers: Vec<u32>,
    /// The smallest number that each node reaches.
    lows: Vec<u32>,
    next: u32,
    /// Visited nodes whose component is not yet known.
    open: Vec<u32>,
    found: Vec<Vec<u32>>,
}

impl ComponentSearch<'_> {
    /// Searches depth first. The stack is on the heap, since a path may be as long as the history.
    fn from(&mut self, root: u32) {
        let mut stack = vec![(root, 0)];
        self.visit(root);
        while let Some((node, at)) = stack.last_mut() {
            let node = *node;
            let Some(&target) = self.graph.targets(node).get(*at) else {
                stack.pop();
                self.leave(node, stack.last().map(|(parent, _)| *parent));
                continue;
            };
            *at += 1;
            match self.numbers[target as usize] {
                UNSEEN => {
                    self.visit(target);
                    stack.push((target, 0));
                }
                DONE => {}
                number => self.lower(node, number),
            }
        }
    }

    fn visit(&mut self, node: u32) {
        self.numbers[node as usize] = self.next;
        self.lows[node as usize] = self.next;
        self.next += 1;
        self.open.push(node);
    }

    fn lower(&mut self, node: u32, number: u32) {
        let low = &mut self.lows[node as usize];
        *low = number.min(*low);
    }

    fn leave(&mut self, node: u32, parent: Option<u32>) {
        let low = self.lows[node as usize];
        if let Some(parent) = parent {
            self.lower(parent, low);
        }
        if low != self.numbers[node as usize] {
            return;
        }
        let at = self.open.iter().rposition(|one| *one == node).unwrap_or(0);
        let mut component = self.open.split_off(at);
        for one in &component {
            self.numbers[*one as usize] = DONE;
        }
        if component.len() > 1 {
            component.sort_unstable();
            self.found.push(component);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_reach_each_other_are_found() {
        let graph =
            OperationGraph::new(7, vec![(0, 1), (1, 2), (2, 0), (2, 3), (4, 5), (5, 4), (6, 6)]);
        assert_eq!(graph.components(), [vec![0, 1, 2], vec![4, 5]]);
        assert_eq!(graph.cycle(&[0, 1, 2]), [0, 1, 2]);
        assert!(OperationGraph::new(3, vec![(0, 1), (1, 2), (0, 2)]).components().is_empty());
    }

    #[test]
    fn a_long_path_does_not_overflow_the_stack() {
        let nodes = 300_000;
        let mut edges: Vec<(u32, u32)> = (0..nodes - 1).map(|node| (node, node + 1)).collect();
        assert!(OperationGraph::new(nodes as usize, edges.clone()).components().is_empty());
        edges.push((nodes - 1, 0));
        let components = OperationGraph::new(nodes as usize, edges).components();
        assert_eq!(components.iter().map(Vec::len).collect::<Vec<_>>(), [nodes as usize]);
    }
}
