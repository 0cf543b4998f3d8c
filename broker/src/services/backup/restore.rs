//! Carries out the plan that `milena restore` has left in the data directory, before any client is
//! served.
//!
//! Every step can be repeated, and the plan is deleted last, so a crash only delays the restore.

use std::time::Duration;

use milena_cluster::backup::{
    RestoreStep, is_new_and_alone, metadata_steps, with_added_partitions,
};
use milena_cluster::controller::features::FeatureUpdate;
use milena_cluster::metadata::image::MILENA_VERSION;
use milena_cluster::tier::{BucketOwner, SavedOffset};
use milena_coordinators::group::{GroupRequest, GroupRequestContext, OffsetCommitResults};
use milena_protocol::api::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic, AlterShareGroupOffsetsResponse,
};
use milena_protocol::api::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::LeaderEpoch;
use milena_runtime::system::private_file;
use milena_tier::backup::{RestorePlan, delete_stale_offsets, load_cluster, save_offsets};
use milena_tier::layout::{GroupKind, LETTER_NOTES};
use tokio::time::{Instant, sleep};

use super::offsets::save_restored;
use super::restore_notes::begin_search;
use super::restore_plan::{
    NOTES_FILE_NAME, about_file, read_plan, sync_directory, sync_partitions,
};
use super::zookeeper::restore_tree;
use crate::broker::Broker;
use crate::request_steps::groups;

/// The number of offsets in one batch.
const BATCH_SIZE: usize = 200;
/// How long a coordinator may take to become available.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const OFFSET_COMMIT_VERSION: i16 = 8;

/// Restores the cluster if there is a plan, and returns whether there is one.
///
/// # Errors
/// Why the node cannot serve, with the next step.
pub async fn finish_restore(broker: &Broker) -> Result<bool, String> {
    let path = broker.config.metadata_log_dir.join(RestorePlan::FILE_NAME);
    let Some(plan) = read_plan(&path)? else { return Ok(false) };
    let (owner, saved) = (plan.cluster.owner, plan.cluster.metadata);
    check_node(broker, owner)?;
    let store = broker.tiering.probed_store().await.map_err(describe)?;
    if load_cluster(&*store).await.map_err(describe)?.is_none_or(|it| it.owner != owner) {
        return Err("milena.tier.url is not the URL that `milena restore` was given, or a later \
                    restore has taken over the bucket"
            .to_owned());
    }
    let (topics, level) = (saved.topics.len(), broker.metadata.image().milena_version());
    let has_letter_notes = saved.has_letter_notes();
    for step in metadata_steps(saved, level) {
        apply(broker, owner, step).await?;
    }
    let controller = &broker.controllers.local;
    let end = controller.committed().await.map_err(describe)?.offset();
    broker.metadata.until(|image| image.offset() >= end).await;
    restore_tree(broker, &*store, owner).await?;
    let (notes, share_offsets): (Vec<_>, Vec<_>) =
        plan.share_offsets.into_iter().partition(SavedOffset::is_letter_note);
    let share_offsets = with_added_partitions(&share_offsets, &broker.metadata.image());
    let kinds = [(GroupKind::Consumer, &plan.offsets), (GroupKind::Share, &share_offsets)];
    for (kind, all) in kinds {
        let by_group: Vec<_> = all.chunk_by(|left, right| left.group == right.group).collect();
        for of_group in by_group {
            for offsets in of_group.chunks(BATCH_SIZE) {
                commit_when_loaded(broker, kind, offsets).await?;
            }
        }
    }
    // Without the plan, offsets that a power cut takes would be removed from the bucket too.
    sync_partitions(broker).await?;
    let deadline = Instant::now() + COORDINATOR_TIMEOUT;
    while !save_restored(broker).await.map_err(describe)? {
        if Instant::now() > deadline {
            return Err("the group coordinators do not load".to_owned());
        }
        sleep(RETRY_PAUSE).await;
    }
    let saving = save_offsets(&*store, owner, LETTER_NOTES, LeaderEpoch::NONE, &notes);
    saving.await.map_err(describe)?;
    delete_stale_offsets(&*store, owner).await.map_err(describe)?;
    let advanced = if has_letter_notes && begin_search(broker, &notes, plan.noted_at).await? {
        std::fs::rename(&path, broker.config.metadata_log_dir.join(NOTES_FILE_NAME))
    } else {
        private_file::remove(&path)
    };
    advanced.and_then(|()| sync_directory(broker)).map_err(|error| about_file(&path, &error))?;
    let group_offsets = plan.offsets.len();
    info!(topics, group_offsets, "restored the cluster from the bucket");
    Ok(true)
}

async fn apply(broker: &Broker, owner: BucketOwner, step: RestoreStep) -> Result<(), String> {
    let controller = &broker.controllers.local;
    match step {
        RestoreStep::Level(level) => {
            let update = FeatureUpdate { name: MILENA_VERSION.to_owned(), level, upgrade_type: 1 };
            let call = controller.call(move |it, _| it.update_features(&[update], false));
            let results = call.await.map_err(describe)?;
            results.into_iter().try_for_each(|(_, result)| result.map_err(|error| error.message))
        }
        RestoreStep::Records(records) => {
            controller.call(move |it, _| it.restore_records(owner, records)).await.map_err(describe)
        }
        RestoreStep::Topics(topics) => {
            let call = controller.call(move |it, now| it.restore_topics(&topics, now));
            call.await.map_err(describe)?.map_err(|error| error.message)
        }
    }
}

fn describe(error: impl std::fmt::Display) -> String {
    error.to_string()
}

fn check_node(broker: &Broker, owner: BucketOwner) -> Result<(), String> {
    if broker.tiering.store().is_none() {
        return Err("set milena.tier.url to the URL that `milena restore` was given".to_owned());
    }
    let is_alone = is_new_and_alone(&broker.metadata.image(), broker.node_id, owner);
    match is_alone && broker.controllers.local.is_active() {
        true => Ok(()),
        false => {
            Err("the node must start a new cluster alone, as both broker and controller: omit \
                      --join and controller.quorum.voters, and let other nodes join afterwards"
                .to_owned())
        }
    }
}

async fn commit_when_loaded(
    broker: &Broker,
    kind: GroupKind,
    offsets: &[SavedOffset],
) -> Result<(), String> {
    let Some(first) = offsets.first() else { return Ok(()) };
    let deadline = Instant::now() + COORDINATOR_TIMEOUT;
    loop {
        let committed = match kind {
            GroupKind::Consumer => commit(broker, &first.group, offsets).await,
            GroupKind::Share => set_share_starts(broker, &first.group, offsets).await,
        };
        match committed {
            Ok(()) => return Ok(()),
            Err(code) if code.is_retriable() && Instant::now() < deadline => {
                sleep(RETRY_PAUSE).await
            }
            Err(code) => return Err(format!("the offsets of group {:?}: {code}", first.group)),
        }
    }
}

async fn set_share_starts(
    broker: &Broker,
    group: &Text,
    offsets: &[SavedOffset],
) -> Result<(), ErrorCode> {
    broker.coordinators.groups.ensure_topic().await?;
    let image = broker.metadata.image_owned();
    let topic = |saved: &SavedOffset| {
        Some(AlterShareGroupOffsetsRequestTopic {
            topic_name: image.topic_by_id(saved.topic_id)?.name().clone(),
            partitions: vec![AlterShareGroupOffsetsRequestPartition {
                partition_index: saved.partition,
                start_offset: saved.offset,
                finished_ranges: saved.finished.packed.clone(),
            }],
        })
    };
    let topics = offsets.iter().filter_map(topic).collect();
    let request = AlterShareGroupOffsetsRequest { group_id: group.clone(), topics };
    let request = GroupRequest::AlterShareOffsets(request);
    let response: AlterShareGroupOffsetsResponse =
        groups::call_group_coordinator(broker, group, request).await?;
    let results = response.responses.iter().flat_map(|topic| &topic.partitions).collect::<Vec<_>>();
    let failed = results
        .iter()
        .map(|it| it.error_code)
        .chain([response.error_code])
        .find(|it| !it.is_none());
    failed.map_or(Ok(()), Err)
}

async fn commit(broker: &Broker, group: &Text, offsets: &[SavedOffset]) -> Result<(), ErrorCode> {
    broker.coordinators.groups.ensure_topic().await?;
    let image = broker.metadata.image_owned();
    let topic = |saved: &SavedOffset| {
        Some(OffsetCommitRequestTopic {
            name: image.topic_by_id(saved.topic_id)?.name().clone(),
            topic_id: saved.topic_id,
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: saved.partition,
                committed_offset: saved.offset,
                committed_metadata: Some(saved.metadata.clone()),
                ..Default::default()
            }],
        })
    };
    let topics = offsets.iter().filter_map(topic).collect();
    let request = OffsetCommitRequest { group_id: group.clone(), topics, ..Default::default() };
    let context = GroupRequestContext { version: OFFSET_COMMIT_VERSION, ..Default::default() };
    let request = GroupRequest::Commit(context, request);
    let results: OffsetCommitResults =
        groups::call_group_coordinator(broker, group, request).await?;
    let mut codes = results.iter().flat_map(|(_, partitions)| partitions).map(|(_, code)| *code);
    codes.find(|code| !code.is_none()).map_or(Ok(()), Err)
}
