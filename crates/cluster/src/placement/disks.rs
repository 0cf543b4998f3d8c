//! Plans the replica moves that even out a broker's disk usage.

use std::collections::{BTreeMap, BTreeSet};

use milena_protocol::partition::TopicPartition;

/// Disks whose utilisation differs by less than this fraction count as balanced.
const WORTH_MOVING: f64 = 0.02;

#[derive(Clone, Debug, Default)]
pub struct DiskState {
    pub path: String,
    pub is_offline: bool,
    /// Whether it must not receive replicas.
    pub is_cordoned: bool,
    /// Not positive if it is unknown.
    pub total_bytes: i64,
    pub usable_bytes: i64,
    /// Its replicas, each with its size in bytes.
    pub replicas: Vec<(TopicPartition, i64)>,
    /// The replicas that are moving here, each with the bytes copied so far.
    pub future_replicas: Vec<(TopicPartition, i64)>,
}

/// A move of a replica between two log directories of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskMove {
    pub id: TopicPartition,
    pub from: String,
    pub to: String,
    /// The size of the replica.
    pub bytes: i64,
}

/// A disk with its contents after the moves planned so far.
struct PlannedDisk<'a> {
    state: &'a DiskState,
    used_bytes: f64,
    replicas: Vec<&'a (TopicPartition, i64)>,
}

impl PlannedDisk<'_> {
    fn utilisation(&self) -> f64 {
        self.used_bytes / self.state.total_bytes as f64
    }
}

/// Plans moves from the fullest disk to the emptiest one until the disks are balanced. Each step
/// picks the largest replica that does not make the destination fuller than the source. Offline
/// disks and disks that do not report their size are ignored, and cordoned disks receive no
/// replicas. Replicas that are already moving count towards their destination.
pub fn balance_disks(disks: &[DiskState]) -> Vec<DiskMove> {
    let moving: BTreeSet<&TopicPartition> =
        disks.iter().flat_map(|disk| &disk.future_replicas).map(|(id, _)| id).collect();
    let sizes: BTreeMap<&TopicPartition, i64> =
        disks.iter().flat_map(|disk| &disk.replicas).map(|(id, bytes)| (id, *bytes)).collect();
    let mut planned = Vec::new();
    for state in disks.iter().filter(|disk| !disk.is_offline && disk.total_bytes > 0) {
        let (leaving, replicas): (Vec<_>, Vec<_>) =
            state.replicas.iter().partition(|(id, _)| moving.contains(id));
        let leaving: i64 = leaving.iter().map(|(_, bytes)| *bytes).sum();
        let arriving = state.future_replicas.iter();
        let arriving: i64 =
            arriving.map(|(id, copied)| sizes.get(id).map_or(0, |all| all - copied)).sum();
        let used_bytes = state.total_bytes - state.usable_bytes - leaving + arriving;
        planned.push(PlannedDisk { state, used_bytes: used_bytes as f64, replicas });
    }
    std::iter::from_fn(|| next_move(&mut planned)).collect()
}

fn next_move(disks: &mut [PlannedDisk<'_>]) -> Option<DiskMove> {
    disks.sort_by(|one, other| one.utilisation().total_cmp(&other.utilisation()));
    let emptiest = disks.iter().position(|disk| !disk.state.is_cordoned)?;
    let (from, emptier) = disks.split_last_mut()?;
    let to = emptier.get_mut(emptiest)?;
    let gap = from.utilisation() - to.utilisation();
    if gap < WORTH_MOVING {
        return None;
    }
    // Moving this many bytes would leave both disks equally full.
    let even_bytes =
        gap / (1.0 / from.state.total_bytes as f64 + 1.0 / to.state.total_bytes as f64);
    let sizes = from.replicas.iter().map(|(_, bytes)| *bytes).enumerate();
    let fitting = sizes.filter(|(_, bytes)| *bytes > 0 && *bytes as f64 <= even_bytes);
    let (index, bytes) = fitting.max_by_key(|(_, bytes)| *bytes)?;
    let (id, _) = from.replicas.remove(index);
    from.used_bytes -= bytes as f64;
    to.used_bytes += bytes as f64;
    Some(DiskMove {
        id: id.clone(),
        from: from.state.path.clone(),
        to: to.state.path.clone(),
        bytes,
    })
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;

    use super::*;

    fn disk(path: &str, (used, total): (i64, i64), sizes: &[i64]) -> DiskState {
        let ids = (0..).map(|index| TopicPartition::new(&path[1..], PartitionIndex(index)));
        DiskState {
            path: path.to_owned(),
            total_bytes: total,
            usable_bytes: total - used,
            replicas: ids.zip(sizes.iter().copied()).collect(),
            ..DiskState::default()
        }
    }

    fn plan(disks: &[DiskState]) -> Vec<String> {
        let format = |DiskMove { id, from, to, bytes }| format!("{id} {bytes} {from} {to}");
        balance_disks(disks).into_iter().map(format).collect()
    }

    /// Replicas must not move back and forth, or onto a disk that is being emptied.
    #[test]
    fn the_largest_that_fit_move_until_the_disks_are_even() {
        let full = disk("/a", (900, 1000), &[500, 300, 90, 10]);
        let empty = disk("/b", (100, 1000), &[100]);
        let moves = plan(&[full.clone(), empty.clone()]);
        assert_eq!(moves, ["a-1 300 /a /b", "a-2 90 /a /b", "a-3 10 /a /b"]);
        assert!(plan(&[full.clone(), disk("/b", (890, 1000), &[5])]).is_empty(), "even enough");
        assert!(plan(std::slice::from_ref(&full)).is_empty());
        let cordoned = DiskState { is_cordoned: true, ..empty.clone() };
        assert!(plan(&[full.clone(), cordoned]).is_empty());
        let offline = DiskState { is_offline: true, ..empty };
        assert!(plan(&[full, offline]).is_empty());
    }

    /// A second `balance` while the first one's moves are in progress must not overshoot.
    #[test]
    fn a_moving_replica_counts_towards_its_destination() {
        let full = disk("/a", (900, 1000), &[400, 300, 200]);
        let mut empty = disk("/b", (150, 1000), &[100]);
        empty.future_replicas.push((full.replicas[0].0.clone(), 50));
        assert_eq!(balance_disks(&[full, empty]), []);
    }
}
