//! Which followers and mirrors are bulk copies, which must leave disk space to other writes.

use milena_protocol::ids::{NodeId, Offset};

use crate::configs::min_in_sync;
use crate::metadata::image::PartitionImage;

/// An append of this size counts as a backlog even if it reaches the source's end.
const BACKLOG_BYTES: usize = 1 << 20;

/// Whether a node's replica is a bulk copy: a reassignment adds it, or it is rebuilt from an empty
/// log while its partition takes writes without it. A replica that only lags is none, because it
/// needs no more space than if it had stayed in sync.
pub fn is_bulk_copy(
    partition: &PartitionImage,
    node: NodeId,
    began_empty: bool,
    min_insync_replicas: usize,
) -> bool {
    let takes_writes =
        partition.isr.len() >= min_in_sync(min_insync_replicas, partition.replicas.len());
    !partition.isr.contains(&node)
        && (partition.adding_replicas.contains(&node) || began_empty && takes_writes)
}

/// Whether a mirror's append of `bytes`, which ends at `end`, is part of a backlog. An offset is
/// `None` if it is unknown.
pub fn is_mirror_backlog(bytes: usize, end: Option<Offset>, source_end: Option<Offset>) -> bool {
    bytes >= BACKLOG_BYTES || end.zip(source_end).is_some_and(|(end, source_end)| end < source_end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_has_a_backlog_if_its_append_is_large_or_ends_before_the_source() {
        let (early, end) = (Some(Offset(4)), Some(Offset(5)));
        assert!(is_mirror_backlog(1, early, end));
        assert!(is_mirror_backlog(BACKLOG_BYTES, end, end));
        assert!(!is_mirror_backlog(BACKLOG_BYTES - 1, end, end));
        assert!(!is_mirror_backlog(1, None, end));
    }
}
