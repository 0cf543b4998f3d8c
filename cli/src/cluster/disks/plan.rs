//! Plans the replica moves that even out a broker's disk usage.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::admin::{DirectoryMove, LogDirStatus, ReplicaSize};

/// Disks whose utilisation differs by less than this fraction count as balanced.
const WORTH_MOVING: f64 = 0.02;

/// A planned move of a replica between directories.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedMove {
    /// The replica and its destination.
    pub wanted: DirectoryMove,
    /// The source directory.
    pub from: String,
    /// The size of the replica.
    pub bytes: i64,
}

/// A disk with its contents after the moves planned so far.
struct PlannedDisk<'d> {
    directory: &'d LogDirStatus,
    used_bytes: f64,
    replicas: Vec<&'d ReplicaSize>,
}

impl PlannedDisk<'_> {
    fn used_part(&self) -> f64 {
        self.used_bytes / self.directory.total_bytes as f64
    }
}

/// Plans moves from the fullest disk to the emptiest one until the disks are balanced. Each step
/// picks the largest replica that does not make the destination fuller than the source. Offline
/// disks and disks that do not report their size are ignored, and cordoned disks receive no
/// replicas. Replicas that are already moving count towards their destination.
pub fn plan(directories: &[LogDirStatus]) -> Vec<PlannedMove> {
    let key = |one: &ReplicaSize| (one.topic.clone(), one.partition);
    let copies = directories.iter().flat_map(|directory| &directory.future_replicas);
    let moving: BTreeSet<_> = copies.map(key).collect();
    let replicas = directories.iter().flat_map(|directory| &directory.replicas);
    let sizes: BTreeMap<_, i64> = replicas.map(|one| (key(one), one.bytes)).collect();
    let known = directories.iter().filter(|one| !one.is_offline && one.total_bytes > 0);
    let mut disks: Vec<PlannedDisk<'_>> = known
        .map(|directory| {
            let (leaving, replicas): (Vec<_>, _) =
                directory.replicas.iter().partition(|one| moving.contains(&key(one)));
            let leaving: i64 = leaving.iter().map(|one| one.bytes).sum();
            let lacks =
                |copy: &ReplicaSize| sizes.get(&key(copy)).map_or(0, |all| all - copy.bytes);
            let arriving: i64 = directory.future_replicas.iter().map(lacks).sum();
            let used_bytes = directory.total_bytes - directory.usable_bytes - leaving + arriving;
            PlannedDisk { directory, used_bytes: used_bytes as f64, replicas }
        })
        .collect();
    let mut moves = Vec::new();
    while let Some(next) = next_move(&mut disks) {
        moves.push(next);
    }
    moves
}

fn next_move(disks: &mut [PlannedDisk<'_>]) -> Option<PlannedMove> {
    disks.sort_by(|one, other| one.used_part().total_cmp(&other.used_part()));
    let emptiest = disks.iter().position(|disk| !disk.directory.is_cordoned)?;
    let (emptier, fullest) = disks.split_at_mut(disks.len() - 1);
    let (to, from) = (emptier.get_mut(emptiest)?, fullest.first_mut()?);
    let gap = from.used_part() - to.used_part();
    if gap < WORTH_MOVING {
        return None;
    }
    let (from_total, to_total) =
        (from.directory.total_bytes as f64, to.directory.total_bytes as f64);
    // Moving this many bytes would leave both disks equally full.
    let even_bytes = gap / (1.0 / from_total + 1.0 / to_total);
    let fits = |one: &&ReplicaSize| one.bytes > 0 && one.bytes as f64 <= even_bytes;
    let candidates = from.replicas.iter().enumerate().filter(|(_, one)| fits(one));
    let (index, _) = candidates.max_by_key(|(_, one)| one.bytes)?;
    let replica = from.replicas.remove(index);
    from.used_bytes -= replica.bytes as f64;
    to.used_bytes += replica.bytes as f64;
    Some(PlannedMove {
        wanted: DirectoryMove {
            topic: replica.topic.clone(),
            partition: replica.partition,
            path: to.directory.path.clone(),
        },
        from: from.directory.path.clone(),
        bytes: replica.bytes,
    })
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::PartitionIndex;

    use super::*;

    fn disk(path: &str, (used, total): (i64, i64), sizes: &[i64]) -> LogDirStatus {
        let replica = |(index, bytes): (usize, &i64)| ReplicaSize {
            topic: path.trim_start_matches('/').to_owned(),
            partition: PartitionIndex(index as i32),
            bytes: *bytes,
            offset_lag: 0,
        };
        LogDirStatus {
            path: path.to_owned(),
            is_offline: false,
            is_cordoned: false,
            total_bytes: total,
            usable_bytes: total - used,
            replicas: sizes.iter().enumerate().map(replica).collect(),
            future_replicas: Vec::new(),
        }
    }

    fn told(moves: &[PlannedMove]) -> Vec<String> {
        let tell = |one: &PlannedMove| {
            let PlannedMove { wanted, from, bytes } = one;
            format!("{}-{} {bytes} {from} {}", wanted.topic, wanted.partition, wanted.path)
        };
        moves.iter().map(tell).collect()
    }

    /// Replicas must not move back and forth, or onto a disk that is being emptied.
    #[test]
    fn the_largest_that_fit_move_until_the_disks_are_even() {
        let full = disk("/a", (900, 1000), &[500, 300, 90, 10]);
        let empty = disk("/b", (100, 1000), &[100]);
        let moves = plan(&[full.clone(), empty.clone()]);
        assert_eq!(told(&moves), ["a-1 300 /a /b", "a-2 90 /a /b", "a-3 10 /a /b"]);
        assert!(plan(&[full.clone(), disk("/b", (890, 1000), &[5])]).is_empty(), "even enough");
        assert!(plan(std::slice::from_ref(&full)).is_empty());
        let cordoned = LogDirStatus { is_cordoned: true, ..empty.clone() };
        assert!(plan(&[full.clone(), cordoned]).is_empty());
        let offline = LogDirStatus { is_offline: true, ..empty };
        assert!(plan(&[full, offline]).is_empty());
    }

    /// A second `balance` while the first one's moves are in progress must not overshoot.
    #[test]
    fn a_replica_that_moves_counts_where_it_goes() {
        let full = disk("/a", (900, 1000), &[400, 300, 200]);
        let mut empty = disk("/b", (150, 1000), &[100]);
        empty.future_replicas.push(ReplicaSize { bytes: 50, ..full.replicas[0].clone() });
        assert_eq!(plan(&[full, empty]), []);
    }
}
