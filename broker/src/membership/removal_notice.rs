//! Keeps a node out of the cluster after an operator has removed it (UnregisterBroker, the last
//! step of `milena cluster remove`). With the file `removed` beside its metadata log the node does
//! not start, even if a supervisor starts the process again, until an operator deletes the file.

use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use milena_client::admin::QuorumStatus;
use milena_cluster::metadata::batch;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, NodeId, Offset};
use milena_protocol::metadata_record::MetadataRecord;
use milena_replication::replicas::replay::each_batch;
use milena_runtime::system::blocking;
use milena_runtime::system::blocking_calls::off_worker;
use milena_storage::LogReader;
use milena_storage::state_files;

use crate::controller::QuorumView;
use crate::controller::active_controller::ActiveController;

const NAME: &str = state_files::REMOVAL_NOTICE.name;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalNotice {
    place: PathBuf,
}

impl RemovalNotice {
    pub fn find(directory: &Path) -> Option<Self> {
        let place = directory.join(NAME);
        off_worker(|| place.exists()).then_some(Self { place })
    }

    /// Writes the notice to a directory, durably.
    pub fn write(directory: &Path, node: NodeId) -> io::Result<Self> {
        off_worker(|| {
            let place = directory.join(NAME);
            let mut file = File::create(&place)?;
            writeln!(
                file,
                "Node {node} was removed from its cluster. Delete this file to let it join again."
            )?;
            file.sync_all()?;
            File::open(directory)?.sync_all()?;
            Ok(Self { place })
        })
    }
}

impl fmt::Display for RemovalNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "this node was removed from its cluster; to let it join again, delete {} and start it \
             (a secure node needs --join and a new token)",
            self.place.display()
        )
    }
}

/// A node's membership in the cluster. A voter counts as a member even if it is not a registered
/// broker, because the quorum may lack a majority without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeMembership {
    /// It votes in the metadata quorum.
    Voter,
    /// It is a broker without a vote, with this broker epoch. That is −1 if a recovery of the
    /// quorum has given up its registration.
    Broker(BrokerEpoch),
    /// It is neither.
    Nothing,
}

impl NodeMembership {
    /// Looks a node up in the metadata that is committed by now.
    ///
    /// # Errors
    /// When no active controller responds.
    pub async fn look_up(channel: &ActiveController, id: NodeId) -> Result<Self, ErrorCode> {
        let local = channel.local();
        if local.is_active() {
            return Ok(Self::Voter);
        }
        let response = channel.send(&QuorumStatus::request()).await?;
        let quorum = QuorumStatus::read(&response).map_err(|rejected| match rejected.code {
            ErrorCode::NOT_LEADER_OR_FOLLOWER => ErrorCode::NOT_CONTROLLER,
            code => code,
        })?;
        if quorum.voters.iter().any(|voter| voter.node_id == id) {
            return Ok(Self::Voter);
        }
        let newest = newest_end(&quorum).ok_or(ErrorCode::NOT_CONTROLLER)?;
        let has_read = |view: &QuorumView| view.high_watermark >= newest;
        // The controller's thread ends only with the process.
        let read = local.watch().wait_for(has_read).await.map(drop);
        read.map_err(|_| ErrorCode::NOT_CONTROLLER)?;
        let image = local.committed().await?;
        if let Some(broker) = image.broker(id) {
            return Ok(Self::Broker(broker.epoch));
        }
        let local = local.clone();
        let search = move || local.metadata_log().is_some_and(|log| was_never_removed(log, id));
        Ok(match blocking::spawn(search).await {
            Ok(true) => Self::Broker(BrokerEpoch(-1)),
            _ => Self::Nothing,
        })
    }
}

/// Whether the log has the whole history of the cluster, and no removal of the broker. Blocks.
fn was_never_removed(log: &LogReader, id: NodeId) -> bool {
    let removes = |record: &MetadataRecord| match record {
        MetadataRecord::UnregisterBroker(removal) => removal.broker_id == id,
        _ => false,
    };
    let mut may_be_removed = log.offsets().log_start_offset > Offset::ZERO;
    let read = each_batch(log, Offset::ZERO, |found| {
        let records = batch::decode_records(found).map_err(|error| error.to_string())?;
        // An empty batch stands for damaged records.
        may_be_removed |= found.record_count() == 0 || records.iter().any(removes);
        Ok(())
    });
    read.is_ok() && !may_be_removed
}

/// Returns the offset up to which a node must read the metadata to know everything committed before
/// the leader responded. That is the leader's log end offset: a new leader has all committed
/// records, but learns their extent only with the first commit of its own epoch.
fn newest_end(quorum: &QuorumStatus) -> Option<Offset> {
    let mut replicas = quorum.voters.iter().chain(&quorum.observers);
    let leader = replicas.find(|replica| replica.node_id == quorum.leader_id)?;
    Some(leader.log_end_offset)
}

#[cfg(test)]
mod tests {
    use milena_client::admin::QuorumReplica;

    use super::*;

    /// A broker that restarts together with the controllers must not conclude from unread metadata
    /// that it was removed.
    #[test]
    fn a_new_leader_that_knows_no_commit_yet_does_not_hide_a_registration() {
        let replica = |node, end| {
            let mut replica = QuorumReplica::default();
            (replica.node_id, replica.log_end_offset) = (NodeId(node), Offset(end));
            replica
        };
        let mut quorum = QuorumStatus::default();
        (quorum.leader_id, quorum.high_watermark) = (NodeId(2), Offset::NONE);
        quorum.voters = vec![replica(1, -1), replica(2, 40)];
        quorum.observers = vec![replica(3, 50)];
        assert_eq!(newest_end(&quorum), Some(Offset(40)));
    }

    /// A removed node must not rejoin when its supervisor restarts it.
    #[test]
    fn a_node_stays_out_until_the_notice_is_deleted() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(RemovalNotice::find(directory.path()), None);
        let written = RemovalNotice::write(directory.path(), NodeId(3)).unwrap();
        let found = RemovalNotice::find(directory.path()).unwrap();
        assert_eq!(found, written);
        let place = directory.path().join("removed");
        assert!(found.to_string().contains(&format!("delete {}", place.display())));
        std::fs::remove_file(place).unwrap();
        assert_eq!(RemovalNotice::find(directory.path()), None);
    }
}
