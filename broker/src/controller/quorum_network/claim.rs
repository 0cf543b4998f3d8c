//! Claims whichever node starts at the address of a voter that does not respond. It may be that
//! voter on an empty directory, about to serve a cluster of its own.

use std::time::Duration;

use milena_client::connection::Connection;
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
/// How long an idle leader watches. Its next request to the missing voter comes before that.
const IDLE_WATCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How often an idle leader meets a process that is still exiting before it gives up.
const MAX_FAILED_CLAIMS: usize = 3;

/// Waits until a process listens at the address, and claims it unless it is the voter.
pub(super) async fn watch_address(context: SenderContext, voter: NodeId, address: String) {
    if await_listener(&address, WATCH_TIMEOUT).await
        && let Err(error) = claim(&context, voter, &address).await
    {
        trace!(node = voter.0, %error, "cannot claim the node at a voter's address");
    }
}

/// As [`watch_address`], after each exit of a voter while this node leads. A leader sends nothing
/// to a voter that fetches, so a failed request would come seconds too late.
pub(super) async fn watch_exits(context: &SenderContext, voter: NodeId, address: &str) {
    let is_watched = || {
        let quorum = context.quorum.borrow();
        quorum.is_leading && quorum.members.iter().any(|it| it.key.id == voter)
    };
    let mut failures = 0;
    while failures < MAX_FAILED_CLAIMS
        && is_watched()
        && await_listener(address, IDLE_WATCH_TIMEOUT).await
        && is_watched()
    {
        match claim(context, voter, address).await {
            Ok(None) => return,
            Ok(Some(connection)) => {
                failures = 0;
                connection.closed().await;
            }
            Err(_) => failures += 1,
        }
        sleep(CLAIM_INTERVAL).await;
    }
}

/// Whether the address ceases to refuse connections in time.
async fn await_listener(address: &str, limit: Duration) -> bool {
    let watch = async {
        while is_refused(address, limit).await {
            sleep(CLAIM_INTERVAL).await;
        }
    };
    timeout(limit, watch).await.is_ok()
}

/// Returns the connection if it leads to the voter itself.
async fn claim(
    context: &SenderContext,
    voter: NodeId,
    address: &str,
) -> Result<Option<Connection>, ClientError> {
    let SenderContext { dialer, link, me, .. } = context;
    let voter = ReplicaKey { id: voter, directory_id: Uuid::ZERO };
    let connection = dialer.dial(address).await?;
    if identify_controller(&connection, link, voter).await? != PeerIdentity::Different {
        return Ok(Some(connection));
    }
    // No member follows a leader of this epoch.
    let (leader, epoch, endpoints) = (me.key.id, LeaderEpoch::NONE, me.endpoints.clone());
    let request = BeginQuorumEpochRequest { voter, leader, epoch, endpoints };
    connection.ask(&request.to_api_request(link)).await.map(|_| None)
}
