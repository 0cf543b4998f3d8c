//! Claims whichever node starts at the address of a voter that does not respond. It may be that
//! voter on an empty directory, about to serve a cluster of its own.

use std::time::Duration;

use milena_client::error::ClientError;
use milena_cluster::quorum::{BeginQuorumEpochRequest, ReplicaKey};
use milena_cluster::wire::WireMessage;
use milena_protocol::ids::{LeaderEpoch, NodeId, Uuid};
use milena_replication::peers::{PeerIdentity, identify_controller, is_refused};
use tokio::time::{sleep, timeout};

use super::outbound_request::SenderContext;
use crate::controller::claims::CLAIM_INTERVAL;

/// The shortest time between the starts of two watches of one address.
pub(super) const WATCH_INTERVAL: Duration = Duration::from_millis(900);
/// How long a watch lasts. A leader's next request fails before that, and starts another one.
const WATCH_TIMEOUT: Duration = Duration::from_millis(1300);

/// Waits until a process listens at the address, and claims it unless it is the voter.
pub(super) async fn watch_address(context: SenderContext, voter: NodeId, address: String) {
    let watch = async {
        while is_refused(&address, WATCH_TIMEOUT).await {
            sleep(CLAIM_INTERVAL).await;
        }
    };
    if timeout(WATCH_TIMEOUT, watch).await.is_ok()
        && let Err(error) = claim(&context, voter, &address).await
    {
        trace!(node = voter.0, %error, "cannot claim the node at a voter's address");
    }
}

async fn claim(context: &SenderContext, voter: NodeId, address: &str) -> Result<(), ClientError> {
    let SenderContext { dialer, link, me, .. } = context;
    let voter = ReplicaKey { id: voter, directory_id: Uuid::ZERO };
    let connection = dialer.dial(address).await?;
    if identify_controller(&connection, link, voter).await? == PeerIdentity::Different {
        // No member follows a leader of this epoch.
        let (leader, epoch, endpoints) = (me.key.id, LeaderEpoch::NONE, me.endpoints.clone());
        let request = BeginQuorumEpochRequest { voter, leader, epoch, endpoints };
        connection.ask(&request.to_api_request(link)).await?;
    }
    Ok(())
}
