//! A voter whose vote went to another directory, because it once started on the wrong path.

use milena_protocol::ids::Uuid;

use crate::quorum::ReplicaKey;

/// Whether the node `me` should take its vote back, given the replicas that the leader reports.
/// `was_voter` is whether its own log named it as a voter at its start.
///
/// A node that an operator has removed has no namesake, and stays an observer. The namesake of a
/// former voter may be an observer: it removes the old voter before it adds itself.
pub fn was_displaced(
    me: ReplicaKey,
    was_voter: bool,
    voters: &[ReplicaKey],
    observers: &[ReplicaKey],
) -> bool {
    let is_namesake = |key: &ReplicaKey| {
        key.id == me.id && ![Uuid::ZERO, me.directory_id].contains(&key.directory_id)
    };
    match voters.iter().find(|voter| voter.id == me.id) {
        Some(voter) => is_namesake(voter),
        None => was_voter && observers.iter().any(is_namesake),
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::NodeId;

    use super::*;

    #[test]
    fn a_vote_is_taken_back_from_a_namesake_and_not_from_the_operator() {
        let key =
            |id, directory| ReplicaKey { id: NodeId(id), directory_id: Uuid::from_u128(directory) };
        let (me, namesake, other) = (key(3, 3000), key(3, 3001), key(1, 1000));
        assert!(was_displaced(me, false, &[other, namesake], &[me]));
        assert!(was_displaced(me, true, &[other], &[me, namesake]));
        assert!(!was_displaced(me, true, &[other], &[me]), "it was removed");
        assert!(!was_displaced(me, false, &[other], &[me, namesake]), "it never voted");
        assert!(!was_displaced(me, true, &[other, me], &[namesake]), "it votes");
    }
}
