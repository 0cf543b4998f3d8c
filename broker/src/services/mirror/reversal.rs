//! Checks which topics here can follow their former mirrors.

use std::fmt::Display;

use milena_client::client::{Client, Topics};
use milena_client::metadata::Metadata;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::commands::ReversedTopic;
use milena_cluster::mirror::{epochs, ledger};
use milena_protocol::ids::{LeaderEpoch, Offset, PartitionIndex, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_reports::mirror::SourceCheck;

use super::candidate::Candidate;
use super::source::{EARLIEST, LATEST, read_offsets, sentence};
use super::state::Mirrors;

/// If the source's topic was a mirror of one here, returns that one's name, and the evidence for
/// reversing it or why it cannot be reversed.
pub(super) fn evidence(
    cluster_id: &str,
    candidate: &Candidate<'_>,
    image: &MetadataImage,
) -> Option<(String, Result<ReversedTopic, String>)> {
    let theirs = candidate.linkage?.mirror.as_ref()?;
    let local = image.topic_by_id(theirs.source.id());
    let local = local.filter(|_| theirs.source.cluster_id == cluster_id)?;
    let (source, link) = (candidate.source(), sentence(&theirs.link));
    let highest = local.partitions().map(|(_, it)| it.leader_epoch).max().unwrap_or_default();
    let is_following = ledger::topic(image, local.id())
        .is_some_and(|own| own.is_mirror() && own.source.topic_id == source.topic_id);
    let reversed = match theirs.phase.promotion() {
        None => Err(format!(
            "it is a mirror of this cluster; run `milena mirror promote {link}` or `milena mirror \
             failover {link}` against the other cluster first"
        )),
        Some(promotion)
            if !is_following && !epochs::may_reverse(highest, LeaderEpoch(promotion.epoch)) =>
        {
            Err("this cluster has a later leader epoch, so it was promoted last; run the command \
                 against the other cluster"
                .to_owned())
        }
        Some(_) if candidate.topic.partitions.len() < local.partitions().len() => Err(format!(
            "it has fewer partitions than here; raise them to {} there first",
            local.partition_count()
        )),
        Some(promotion) => Ok(ReversedTopic {
            topic_id: local.id().to_string(),
            source,
            promoted_epoch: promotion.epoch,
            promoted_at: Some(promotion.at),
            source_epoch: candidate.topic.partitions.iter().map(|it| it.leader_epoch.0).max()?,
            restarted: Vec::new(),
        }),
    };
    Some((local.name().to_string(), reversed))
}

/// Finds the partitions that share no record with the source, so that no leader epoch can show
/// where they have diverged. They are quarantined whole.
pub(super) async fn find_restarts(
    mirrors: &Mirrors,
    (client, metadata): (&Client, &Metadata),
    check: &mut SourceCheck,
) -> Result<(), String> {
    let reversed = check.topics.iter().filter(|(_, topic)| topic.reversed.is_some());
    let (their_names, own_names): (Vec<&str>, Vec<&str>) =
        reversed.map(|(name, topic)| (name.as_str(), topic.mirror.as_str())).unzip();
    let local = mirrors.brokers.client().await.map_err(local_failure)?;
    let own = local.refresh(Topics::Named(&own_names), false).await.map_err(local_failure)?;
    let their_starts = read_offsets(client, metadata, &their_names, EARLIEST).await?;
    let own_starts =
        read_offsets(&local, &own, &own_names, EARLIEST).await.map_err(local_failure)?;
    let own_ends = read_offsets(&local, &own, &own_names, LATEST).await.map_err(local_failure)?;
    let image = mirrors.metadata.image_owned();
    for (name, topic) in &mut check.topics {
        let Some(reversed) = &mut topic.reversed else { continue };
        let is_fenced = Uuid::parse(&reversed.topic_id).and_then(|id| ledger::fence(&image, id));
        let is_fenced = is_fenced.is_some_and(|fence| fence.cluster_id == check.cluster_id);
        for index in 0..image.topic(&topic.mirror).map_or(0, |it| it.partition_count()) {
            let at = |name: &str| TopicPartition::new(name, PartitionIndex(index));
            let (Some((their_start, epoch)), Some((start, _)), Some((end, _))) = (
                their_starts.get(&at(name)),
                own_starts.get(&at(&topic.mirror)),
                own_ends.get(&at(&topic.mirror)),
            ) else {
                topic.problem = Some(format!("partition {index} has no leader; try again"));
                break;
            };
            let has_expired = *their_start > Offset::ZERO && epoch.0 >= reversed.promoted_epoch;
            let is_restarted = match has_expired {
                true => end != their_start || !(is_fenced || start == end),
                false => start == end && !is_fenced,
            };
            reversed.restarted.extend((is_restarted && end.0 > 0).then_some((index, end.0)));
        }
        topic.reversed.take_if(|_| topic.problem.is_some());
    }
    Ok(())
}

fn local_failure(error: impl Display) -> String {
    sentence(format_args!("a broker of this cluster, not of the source, fails: {error}; try again"))
}
