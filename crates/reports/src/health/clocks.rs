//! Finds nodes whose clocks are far from those of most others.

use milena_protocol::ids::NodeId;

use crate::format::duration::format_seconds;

/// The tolerated skew, which includes the time that a response is in transit.
const TOLERANCE_MS: u64 = 10_000;

/// Describes the clocks that are far from the median. Takes each clock's offset from a common
/// reference, in milliseconds.
pub fn skewed_clocks(clocks: Vec<(NodeId, i64)>) -> Vec<String> {
    let mut sorted: Vec<i64> = clocks.iter().map(|(_, ahead)| *ahead).collect();
    sorted.sort();
    let Some(median) = sorted.get(sorted.len().saturating_sub(1) / 2).copied() else {
        return Vec::new();
    };
    let far = clocks.into_iter().filter(|(_, at)| at.abs_diff(median) > TOLERANCE_MS);
    far.map(|(node, at)| {
        let skew = format_seconds(at.abs_diff(median).saturating_add(500) / 1000);
        let direction = if at > median { "ahead" } else { "behind" };
        format!("node {node} is {skew} {direction}")
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Skew is still reported after the jump no longer is, and only for the node whose clock is
    /// wrong.
    #[test]
    fn the_odd_clock_is_named() {
        let told = |clocks: &[i64]| {
            skewed_clocks((1..).zip(clocks).map(|(id, ahead)| (NodeId(id), *ahead)).collect())
                .join("; ")
        };
        assert_eq!(told(&[]), "");
        assert_eq!(told(&[5]), "");
        assert_eq!(told(&[-900, 800, 0]), "");
        assert_eq!(told(&[0, 3_599_990, 12]), "node 2 is 1 h ahead");
        assert_eq!(told(&[3_600_000, 0, 3_600_012]), "node 2 is 1 h behind");
        assert_eq!(told(&[0, 60_000]), "node 2 is 1 min ahead");
    }
}
