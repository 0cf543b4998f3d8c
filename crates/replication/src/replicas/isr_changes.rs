//! Sends leaders' ISR proposals to the controller and delivers its responses.
//!
//! One request is in flight at a time; newer proposals wait for the next one. The leaders decide
//! when to propose, and how to handle a response or its absence.
//!
//! A response or a tick may commit records, which touches the disk. So each data directory gets
//! both on a blocking thread, and a hung one holds up only its own leaders.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use milena_cluster::controller::isr::{IsrChange, LeaderAndIsr};
use milena_cluster::replica::{CommittedIsr, ProposalId};
use milena_cluster::time::MonotonicTime;
use milena_cluster::wire::{alter_partition_request, altered};
use milena_protocol::api::alter_partition::{AlterPartitionRequest, AlterPartitionResponse};
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{BrokerEpoch, LeaderEpoch, PartitionIndex, Uuid};
use milena_runtime::jobs::{Failure, Job, JobBoard, JobError, JobSpec, Step, Wake};
use milena_runtime::system::blocking;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ReplicaManager;
use super::context::{PartitionProposal, ReplicaContext};
use super::partition::Partition;

/// The shortest time between two checks of the leaders' deadlines.
const MIN_TICK: Duration = Duration::from_millis(50);
/// A leader repeats a failed proposal much sooner, unless it no longer wants the change.
const FORGET_AFTER: Duration = Duration::from_secs(5);

/// A channel to the active controller.
pub trait ControllerChannel: Send + Sync + 'static {
    /// Sends an AlterPartition request. Returns an error code if no response arrives.
    fn alter_partition(
        &self,
        request: AlterPartitionRequest,
    ) -> impl Future<Output = Result<AlterPartitionResponse, ErrorCode>> + Send;
}

type IsrResponse = (Arc<Partition>, ProposalId, Result<CommittedIsr, ErrorCode>);

/// The responses for the leaders in one data directory.
struct DirectoryInbox {
    id: Uuid,
    responses: Mutex<Vec<IsrResponse>>,
    arrived: Notify,
}

/// Drives the leaders' proposals and sends them to the controller, until the runtime shuts down.
pub async fn run<C: ControllerChannel>(
    replicas: Arc<ReplicaManager>,
    controller: Arc<C>,
    jobs: Arc<JobBoard>,
) {
    let inbox = |id| DirectoryInbox { id, responses: Mutex::default(), arrived: Notify::new() };
    let inboxes: Arc<[DirectoryInbox]> =
        replicas.directories().iter().map(|it| inbox(it.id())).collect();
    let leaders = join_all(inboxes.iter().map(|inbox| drive_leaders(&replicas, inbox)));
    let sender = ProposalSender {
        replicas: replicas.clone(),
        controller,
        inboxes: inboxes.clone(),
        proposals: Vec::new(),
    };
    let spec = JobSpec::essential("ISR changes").forgetting_after(FORGET_AFTER);
    tokio::join!(jobs.run(spec, Box::new(sender)), leaders);
}

struct ProposalSender<C> {
    replicas: Arc<ReplicaManager>,
    controller: Arc<C>,
    inboxes: Arc<[DirectoryInbox]>,
    proposals: Vec<PartitionProposal>,
}

impl<C: ControllerChannel> Job for ProposalSender<C> {
    fn step(&mut self) -> Step<'_> {
        Box::pin(self.send())
    }

    fn woken(&mut self) -> Wake<'_> {
        Box::pin(async move {
            self.proposals = self.replicas.shared().proposals().await;
        })
    }
}

impl<C: ControllerChannel> ProposalSender<C> {
    /// Fails only with the whole request. The controller may have reasons to reject a proposal.
    async fn send(&mut self) -> Result<(), JobError> {
        let (shared, proposals) = (self.replicas.shared(), std::mem::take(&mut self.proposals));
        if proposals.is_empty() {
            return Ok(());
        }
        let broker_epoch = shared.broker_epoch().await;
        let request = request(shared, broker_epoch, &proposals);
        let reply = self.controller.alter_partition(request).await;
        let reply = reply.and_then(|response| responses(&response));
        for proposed in &proposals {
            notify(&self.replicas, &self.inboxes, proposed, verdict(proposed, &reply));
        }
        let Err(code) = reply else { return Ok(()) };
        Err(Failure::new(&format!("the controller does not accept them: {code}")).into())
    }
}

/// Delivers responses, and ticks the leaders so that they retry and notice followers that have
/// stopped fetching.
async fn drive_leaders(replicas: &Arc<ReplicaManager>, inbox: &DirectoryInbox) {
    loop {
        let now = tokio::time::Instant::now();
        let mut next = now + replicas.max_lag() / 2;
        let responses = std::mem::take(&mut *inbox.responses.lock());
        let (manager, directory) = (Arc::clone(replicas), inbox.id);
        if let Ok(Some(at)) = blocking::spawn(move || step(&manager, directory, responses)).await {
            next = next.min(replicas.shared().clock().at(at));
        }
        let _ = tokio::time::timeout_at(next.max(now + MIN_TICK), inbox.arrived.notified()).await;
    }
}

/// Returns the earliest deadline of a directory's leaders. Blocks.
fn step(
    replicas: &ReplicaManager,
    directory: Uuid,
    responses: Vec<IsrResponse>,
) -> Option<MonotonicTime> {
    for (partition, proposal, verdict) in responses {
        partition.on_response(proposal, verdict);
    }
    let all = replicas.all();
    let leaders = all.iter().filter(|it| it.is_leading() && it.directory_id() == directory);
    leaders.filter_map(|partition| partition.tick()).min()
}

fn request(
    shared: &ReplicaContext,
    epoch: BrokerEpoch,
    proposals: &[PartitionProposal],
) -> AlterPartitionRequest {
    let mut changes: Vec<IsrChange> = proposals.iter().map(change).collect();
    changes.sort_by_key(|change| (change.topic_id, change.partition));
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
        min_leader_epoch: LeaderEpoch::NONE,
    }
}

/// The controller's results, indexed by partition because a returning broker proposes for all
/// partitions at once.
type AlterPartitionResults = BTreeMap<(Uuid, PartitionIndex), Result<LeaderAndIsr, ErrorCode>>;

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
    inboxes: &[DirectoryInbox],
    proposed: &PartitionProposal,
    verdict: Result<CommittedIsr, ErrorCode>,
) {
    // A partition that is gone needs no result.
    let Ok(partition) = replicas.hosting(&proposed.topic_id, proposed.index) else { return };
    if let Err(code) = &verdict {
        debug!(%partition, %code, "the controller rejected an ISR change");
        replicas.shared().count_failed_isr_change();
    }
    let directory = partition.directory_id();
    if let Some(inbox) = inboxes.iter().find(|it| it.id == directory) {
        inbox.responses.lock().push((partition, proposed.proposal.id, verdict));
        inbox.arrived.notify_one();
    }
}
