//! Changes of the voters of the metadata quorum. They are idempotent, because the response to an
//! earlier attempt may have been lost.

use std::time::Duration;

use milena_client::ClientError;
use milena_client::admin::{Admin, ClusterDescription, Listener, QuorumReplica, QuorumStatus};
use milena_cluster::controller::features::KRAFT_VERSION;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::NodeId;
use milena_reports::format::node_ids::join_ids;
use tokio::time::timeout;

use crate::error::OperationError;

/// The timeout for the quorum's status after a change, including an election.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// How much later than a voter its node's other directory must have fetched to replace it.
const REPLACED_AFTER_MS: i64 = 4_000;

#[derive(Clone, Debug)]
pub enum VoterChange {
    /// An observer becomes a voter, which the others reach at this listener.
    Add(QuorumReplica, Listener),
    /// A voter becomes an observer.
    Remove(QuorumReplica),
}

/// Returns the observer that would become a voter; `None` if the node is a voter already.
/// `address` is the host and port that the caller expects it to have. A node whose vote belongs to
/// a directory that it no longer uses counts as an observer.
///
/// # Errors
/// If the node is not in the quorum, or votes with another address.
pub fn observer_to_add(
    quorum: &QuorumStatus,
    node: NodeId,
    address: Option<(&str, u16)>,
) -> Result<Option<QuorumReplica>, OperationError> {
    let namesakes = quorum.observers.iter().filter(|observer| observer.node_id == node);
    let observer = namesakes.max_by_key(|observer| observer.last_fetch.0).copied();
    let Some(voter) = find(&quorum.voters, node) else {
        let missing = format!("node {node} is not an observer of the metadata quorum");
        return observer.map(Some).ok_or(OperationError::NotFound(missing));
    };
    let replaced_at = voter.last_fetch.0.saturating_add(REPLACED_AFTER_MS);
    if observer.is_some_and(|observer| observer.last_fetch.0 >= replaced_at) {
        return Ok(observer);
    }
    if let Some((address, listeners)) = address.zip(quorum.listeners.get(&node))
        && !listeners.iter().any(|it| (it.host.as_str(), it.port) == address)
    {
        let message = format!("node {node} is already a voter, with another address");
        return Err(OperationError::Invalid(message));
    }
    Ok(None)
}

/// Returns the voter that would become an observer; `None` if the node is an observer already.
///
/// # Errors
/// If the node is not in the quorum, or is its only voter.
pub fn voter_to_remove(
    quorum: &QuorumStatus,
    node: NodeId,
) -> Result<Option<QuorumReplica>, OperationError> {
    match find(&quorum.voters, node) {
        Some(_) if quorum.voters.len() == 1 => Err(OperationError::Invalid(format!(
            "node {node} is the only voter: add another voter first"
        ))),
        None if find(&quorum.observers, node).is_none() => {
            let voters: Vec<NodeId> = quorum.voters.iter().map(|voter| voter.node_id).collect();
            let message =
                format!("node {node} is not a voter; the voters are {}", join_ids(&voters));
            Err(OperationError::NotFound(message))
        }
        voter => Ok(voter),
    }
}

/// Checks that the voters can be changed. Statically configured voters are fixed until
/// `kraft.version` is upgraded. A node that formed its own quorum has already upgraded it.
///
/// # Errors
/// [`OperationError::Invalid`] with the next step.
pub fn check_changeable(
    cluster: &ClusterDescription,
    quorum: &QuorumStatus,
) -> Result<(), OperationError> {
    let feature = cluster.features.iter().find(|feature| feature.name == KRAFT_VERSION);
    if feature.and_then(|feature| feature.finalized).unwrap_or(0) > 0 || quorum.voters.len() == 1 {
        return Ok(());
    }
    Err(OperationError::Invalid(format!(
        "the voters are configured statically (controller.quorum.voters). To change them, first \
         run `milena cluster features upgrade {KRAFT_VERSION}=1`, which cannot be undone"
    )))
}

fn find(replicas: &[QuorumReplica], node: NodeId) -> Option<QuorumReplica> {
    replicas.iter().find(|replica| replica.node_id == node).copied()
}

impl VoterChange {
    /// Makes the change and returns the resulting quorum. If that has no leader at the moment, the
    /// result is `before` with the change.
    ///
    /// # Errors
    /// When the change is rejected, or is not confirmed and not visible in the quorum.
    pub async fn apply(
        &self,
        admin: &Admin,
        mut before: QuorumStatus,
    ) -> Result<QuorumStatus, ClientError> {
        if let Self::Add(it, _) = self
            && let Some(old) = find(&before.voters, it.node_id)
            && old.directory_id != it.directory_id
        {
            admin.remove_voter(old.node_id, old.directory_id).await?;
            before.voters.retain(|voter| voter.node_id != old.node_id);
        }
        let result = match self {
            Self::Add(it, listener) => admin.add_voter(it.node_id, it.directory_id, listener).await,
            Self::Remove(it) => admin.remove_voter(it.node_id, it.directory_id).await,
        };
        if let Err(error) = &result
            && !self.may_be_applied(error.code())
        {
            return Err(error.clone());
        }
        let after = timeout(STATUS_TIMEOUT, admin.describe_quorum()).await;
        match (result, after.ok().and_then(Result::ok)) {
            (Ok(()), Some(after)) => Ok(after),
            (Err(_), Some(after)) if self.is_applied(&after) => Ok(after),
            (Ok(()), None) => {
                self.predict(&mut before);
                Ok(before)
            }
            (Err(error), _) => Err(error),
        }
    }

    /// Whether the change may have been made despite this error; `None` stands for no response.
    fn may_be_applied(&self, code: Option<ErrorCode>) -> bool {
        match code {
            Some(ErrorCode::DUPLICATE_VOTER) => matches!(self, Self::Add(..)),
            Some(ErrorCode::VOTER_NOT_FOUND) => matches!(self, Self::Remove(_)),
            None | Some(ErrorCode::REQUEST_TIMED_OUT | ErrorCode::BROKER_NOT_AVAILABLE) => true,
            Some(_) => false,
        }
    }

    fn is_applied(&self, quorum: &QuorumStatus) -> bool {
        let (Self::Add(replica, _) | Self::Remove(replica)) = self;
        let key = (replica.node_id, replica.directory_id);
        let votes = quorum.voters.iter().any(|voter| (voter.node_id, voter.directory_id) == key);
        votes == matches!(self, Self::Add(..))
    }

    fn predict(&self, quorum: &mut QuorumStatus) {
        let (replica, from, to) = match self {
            Self::Add(replica, _) => (replica, &mut quorum.observers, &mut quorum.voters),
            Self::Remove(replica) => (replica, &mut quorum.voters, &mut quorum.observers),
        };
        from.retain(|it| it.node_id != replica.node_id);
        to.push(*replica);
        to.sort_by_key(|it| it.node_id);
    }
}

#[cfg(test)]
mod tests {
    use milena_protocol::ids::{LeaderEpoch, Offset, Timestamp, Uuid};

    use super::*;

    fn replica(id: i32, directory: u128) -> QuorumReplica {
        let mut replica = QuorumReplica::default();
        (replica.node_id, replica.directory_id) = (NodeId(id), Uuid::from_u128(directory));
        replica.log_end_offset = Offset(7);
        (replica.last_fetch, replica.last_caught_up) = (Timestamp(1), Timestamp(1));
        replica
    }

    fn add(id: i32, directory: u128) -> VoterChange {
        let listener = Listener { name: "C".to_owned(), host: "h".to_owned(), port: 1 };
        VoterChange::Add(replica(id, directory), listener)
    }

    fn quorum() -> QuorumStatus {
        let mut quorum = QuorumStatus::default();
        (quorum.leader_id, quorum.leader_epoch) = (NodeId(1), LeaderEpoch(1));
        quorum.high_watermark = Offset(7);
        quorum.voters = vec![replica(1, 10), replica(3, 30)];
        quorum.observers = vec![replica(2, 20)];
        quorum
    }

    #[test]
    fn a_node_that_fetches_with_another_directory_than_its_vote_can_be_added() {
        let mut quorum = quorum();
        quorum.observers.push(replica(3, 31));
        assert_eq!(observer_to_add(&quorum, NodeId(3), None).unwrap(), None, "the voter fetches");
        quorum.observers[1].last_fetch = Timestamp(1 + REPLACED_AFTER_MS);
        assert_eq!(observer_to_add(&quorum, NodeId(3), None).unwrap(), Some(quorum.observers[1]));
    }

    #[test]
    fn a_change_is_reported_while_the_quorum_has_no_leader() {
        let mut changed = quorum();
        let remove = VoterChange::Remove(replica(3, 30));
        for (change, voters) in [(add(2, 20), vec![1, 2, 3]), (remove, vec![1, 2])] {
            assert!(!change.is_applied(&changed));
            change.predict(&mut changed);
            assert_eq!(changed.voters.iter().map(|it| it.node_id.0).collect::<Vec<_>>(), voters);
            assert!(change.is_applied(&changed));
        }
        assert_eq!(changed.observers, [replica(3, 30)]);
    }

    #[test]
    fn a_retry_of_an_applied_change_succeeds_and_a_rejected_change_does_not() {
        let remove = VoterChange::Remove(replica(3, 31));
        assert!(add(3, 30).may_be_applied(Some(ErrorCode::DUPLICATE_VOTER)));
        assert!(add(3, 30).is_applied(&quorum()));
        assert!(!add(3, 31).is_applied(&quorum()), "another directory id is not a voter");
        assert!(remove.may_be_applied(Some(ErrorCode::VOTER_NOT_FOUND)));
        assert!(remove.is_applied(&quorum()));
        assert!(!remove.may_be_applied(Some(ErrorCode::DUPLICATE_VOTER)));
        assert!(!remove.may_be_applied(Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)));
    }
}
