//! Sends leaders' ISR proposals to the controller and delivers its responses.
//!
//! One request is in flight at a time; newer proposals wait for the next one. The leaders decide
//! when to propose, and how to handle a response or its absence.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use milena_base::collections::OrdMap;
use milena_base::sort::StableSort;
use milena_cluster::controller::isr::{IsrChange, LeaderAndIsr};
use milena_cluster::replica::CommittedIsr;
use milena_cluster::wire::{alter_partition_request, altered};
use milena_protocol::api::alter_partition::{AlterPartitionRequest, AlterPartitionResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, PartitionIndex, Uuid};

use crate::replicas::ReplicaManager;
use crate::replicas::context::{PartitionProposal, ReplicaContext};

/// The shortest time between two checks of the leaders' deadlines.
const MIN_TICK: Duration = Duration::from_millis(50);

/// A channel to the active controller.
pub trait ControllerChannel: Send + Sync + 'static {
    /// Sends an AlterPartition request. Returns an error code if no response arrives.
    fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> impl Future<Output = Result<AlterPartitionResponse, ErrorCode>> + Send;
}

/// Drives the leaders' proposals and sends them to the controller, until the runtime shuts down.
pub async fn run<C: ControllerChannel>(replicas: Arc<ReplicaManager>, controller: Arc<C>) {
    tokio::join!(carry(&replicas, &*controller), keep_time(&replicas));
}

async fn carry<C: ControllerChannel>(replicas: &ReplicaManager, controller: &C) {
    let shared = replicas.shared();
    loop {
        let proposals = shared.proposals().await;
        let broker_epoch = shared.broker_epoch().await;
        let request = request(shared, broker_epoch, &proposals);
        let reply = controller.alter_partition(request).await;
        let reply = reply.and_then(|response| responses(&response));
        if let Err(code) = &reply {
            debug!(%code, proposals = proposals.len(), "no response from the controller");
        }
        for proposed in &proposals {
            notify(replicas, proposed, verdict(proposed, &reply));
        }
        // Some leaders may want to retry after a backoff.
        shared.retry();
    }
}

/// Ticks the leaders, so that they notice followers that have stopped fetching.
async fn keep_time(replicas: &ReplicaManager) {
    let shared = replicas.shared();
    loop {
        let now = tokio::time::Instant::now();
        let mut next = now + replicas.max_lag() / 2;
        for partition in replicas.all().iter().filter(|partition| partition.is_leading()) {
            if let Some(at) = partition.tick() {
                next = next.min(shared.clock().at(at));
            }
        }
        tokio::select! {
            () = tokio::time::sleep_until(next.max(now + MIN_TICK)) => {}
            () = shared.retried() => {}
        }
    }
}

fn request(
    shared: &ReplicaContext,
    epoch: BrokerEpoch,
    proposals: &[PartitionProposal],
) -> AlterPartitionRequest {
    let mut changes: Vec<IsrChange> = proposals.iter().map(change).collect();
    changes.stable_sort_by_key(|change| (change.topic_id, change.partition));
    alter_partition_request(shared.node(), epoch, &changes)
}

fn change(proposed: &PartitionProposal) -> IsrChange {
    let PartitionProposal { topic_id, index, proposal } = proposed;
    IsrChange {
        topic_id: *topic_id,
        partition: *index,
        leader_epoch: proposal.id.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: proposal.isr.clone(),
        is_recovering: proposal.is_recovering,
    }
}

/// The controller's results, indexed by partition because a returning broker proposes for all
/// partitions at once.
type AlterPartitionResults = OrdMap<(Uuid, PartitionIndex), Result<LeaderAndIsr, ErrorCode>>;

fn responses(response: &AlterPartitionResponse) -> Result<AlterPartitionResults, ErrorCode> {
    let by_partition = |(topic_id, index, outcome)| ((topic_id, index), outcome);
    Ok(altered(response)?.into_iter().map(by_partition).collect())
}

/// Returns the result of one proposal.
fn verdict(
    proposed: &PartitionProposal,
    response: &Result<AlterPartitionResults, ErrorCode>,
) -> Result<CommittedIsr, ErrorCode> {
    let responded = response.as_ref().map_err(|code| *code)?;
    let found = responded.get(&(proposed.topic_id, proposed.index));
    let found = found.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
    let altered = found.as_ref().map_err(|code| *code)?;
    Ok(CommittedIsr {
        leader_epoch: altered.leader_epoch,
        partition_epoch: altered.partition_epoch,
        isr: altered.isr.clone(),
        is_recovering: altered.leader_recovery_state != 0,
    })
}

fn notify(
    replicas: &ReplicaManager,
    proposed: &PartitionProposal,
    verdict: Result<CommittedIsr, ErrorCode>,
) {
    // A partition that is gone needs no result.
    let Ok(partition) = replicas.hosting(&proposed.topic_id, proposed.index) else { return };
    if let Err(code) = &verdict {
        debug!(%partition, %code, "the controller rejected an ISR change");
        replicas.shared().count_failed_isr_change();
    }
    partition.on_response(proposed.proposal.id, verdict);
}
