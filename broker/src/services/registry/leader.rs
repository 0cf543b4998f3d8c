//! Decides changes, one at a time, on the leader of `_schemas`. A change is one batch, which is
//! appended only at the offset, in the leader epoch and to the topic that it was decided on.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::{epochs, ledger};
use milena_cluster::tier::BucketOwner;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Offset;
use milena_protocol::record::{BatchBuilder, BatchOptions};
use milena_replication::replicas::partition::{AckRequirement, Partition, ProduceError};
use milena_replication::replicas::planted::MirrorBug;
use milena_runtime::system::clock::WallClock;
use milena_schemas::registry::forwarding::{ChangeError, ChangeRequest, ChangeResult};
use milena_schemas::registry::{Decision, NewRecord, Registry, RegistryError, code};
use milena_schemas::topic::TOPIC;
use milena_storage::AppendError;
use tokio::time::{Instant, timeout_at};

use super::service::{RegistrySnapshot, SchemaRegistry, log_end};
use super::topic::{NO_LEADER, Placement, excess_partitions};

impl SchemaRegistry {
    pub(super) async fn lead(
        self: &Arc<Self>,
        request: ChangeRequest,
        deadline: Instant,
    ) -> ChangeResult {
        let turn = timeout_at(deadline, self.turn.lock()).await;
        let _turn = turn.map_err(|_| "earlier changes are not committed yet".to_owned())?;
        let placement = self.placement().ok_or_else(|| NO_LEADER.to_owned())?;
        let partition = self.led_partition(placement)?;
        let prepare = self.prepare(request, placement, &partition);
        let prepared = timeout_at(deadline, self.while_placed(Some(placement), prepare)).await;
        let slow = || format!("the leader could not commit and read all of {TOPIC} in time");
        let (decision, offset) = prepared.ok().flatten().ok_or_else(slow)??;
        if decision.records.is_empty() {
            return Ok((decision.response, None));
        }
        let requirement = append(&partition, placement, offset, &decision.records)?;
        match timeout_at(deadline, partition.acknowledged(requirement)).await {
            Ok(Ok(())) => {}
            // The ISR has shrunk only after the high watermark passed the records.
            _ if partition.counts(&requirement) => {}
            Ok(Err(error)) => return Err(ChangeError::Unconfirmed(error.to_string())),
            Err(_) => return Err(ChangeError::Unconfirmed("it is not replicated yet".to_owned())),
        }
        self.committed_changes.fetch_add(1, Ordering::Relaxed);
        let end = log_end(placement.topic_id, placement.epoch, requirement.end.0);
        Ok((decision.response, Some(end)))
    }

    /// Decides a change on the whole log. Returns the offset at which its records belong.
    async fn prepare(
        self: &Arc<Self>,
        request: ChangeRequest,
        placement: Placement,
        partition: &Arc<Partition>,
    ) -> Result<(Decision, Offset), ChangeError> {
        let all = partition.acknowledgement_of_all();
        // This syncs what an abandoned change has left. If it fails, so does the next wait.
        let _ = partition.acknowledged(all).await;
        let end = log_end(placement.topic_id, placement.epoch, all.end.0);
        let snapshot = self.until(|snapshot| snapshot.end.includes(end)).await;
        let offset = Offset(snapshot.end.offset);
        let decision = self.decide(Some(snapshot), request).await?;
        if !decision.records.is_empty() {
            let problem = excess_partitions(&self.resources.metadata.image());
            if let Some(problem) = problem {
                return Err(RegistryError::new(code::STORE, format!("The topic {problem}.")).into());
            }
            self.check_no_other_registry().await?;
        }
        Ok((decision, offset))
    }

    /// Decides a change on a snapshot, or on an empty registry.
    pub(super) async fn decide(
        self: &Arc<Self>,
        snapshot: Option<Arc<RegistrySnapshot>>,
        ChangeRequest { change, mut evidence }: ChangeRequest,
    ) -> Result<Decision, RegistryError> {
        let restores = BucketOwner::restore_count(&self.resources.metadata.image());
        evidence.restores = restores.unwrap_or(0);
        evidence.failovers = failover_count(&self.resources.metadata.image());
        let own = self.status.lock().evidence.highest_ids.clone();
        evidence.add(own.iter().map(|(context, id)| (context.as_str(), *id)));
        self.work(move |service, work| {
            let empty = Registry::default();
            let registry = snapshot.as_ref().map_or(&empty, |snapshot| &snapshot.registry);
            let decision = registry.decide(&change, &evidence, service.max_bytes, work)?;
            // Serializers keep registering their existing schemas, which writes nothing.
            if restores.is_none() && !decision.records.is_empty() {
                let message = "The leader cannot read how often the cluster was restored, and so \
                               could assign an id twice. Run `milena cluster health`.";
                return Err(RegistryError::new(code::STORE, message));
            }
            Ok(decision)
        })
        .await
    }
}

/// Returns `IdEvidence::failovers`. The first stands for a source that has created `_schemas`
/// while its link was down.
fn failover_count(image: &MetadataImage) -> u32 {
    let entry = image.topic(TOPIC).and_then(|topic| ledger::topic(image, topic.id()));
    match entry {
        _ if MirrorBug::SchemaIdsNotSkipped.is_planted() => 0,
        Some(entry) => entry.failover_epoch().map_or(0, |it| 1 + epochs::promotion_count(it)),
        None => ledger::topics(image).any(|(_, it)| it.failover_epoch().is_some()).into(),
    }
}

fn append(
    partition: &Partition,
    placement: Placement,
    offset: Offset,
    records: &[NewRecord],
) -> Result<AckRequirement, ChangeError> {
    let failed = |error: &dyn std::fmt::Display| {
        ChangeError::from(RegistryError::new(
            code::STORE,
            format!("Cannot write {TOPIC}: {error}."),
        ))
    };
    let (mut batch, now) = (BatchBuilder::new(BatchOptions::default()), WallClock.now());
    for NewRecord { key, value } in records {
        batch.append(now, Some(key), value.as_deref(), &[]);
    }
    let batch = batch.build().map_err(|error| failed(&error))?;
    match partition.append_at(&batch, (placement.epoch, offset), now) {
        Ok(receipt) => Ok(receipt.acknowledgement),
        Err(ProduceError::Rejected(ErrorCode::POLICY_VIOLATION)) => {
            let message = format!(
                "{TOPIC} is read-only here, because a link mirrors it or takes it over. Use the \
                 other cluster's registry; `milena mirror list` shows the links."
            );
            Err(RegistryError::new(code::NOT_PERMITTED, message).into())
        }
        Err(ProduceError::Rejected(code)) => Err(format!("the leader has returned {code}").into()),
        Err(ProduceError::Append(AppendError::OffsetConflict(_))) => {
            Err("other clients keep writing to it".to_owned().into())
        }
        Err(ProduceError::Append(error)) => Err(failed(&error)),
    }
}
