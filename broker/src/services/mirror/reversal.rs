//! Checks which topics here can follow their former mirrors, and with which settings.

use std::collections::BTreeMap;

use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::commands::ReversedTopic;
use milena_cluster::mirror::epochs;
use milena_cluster::mirror::inheritance::{self, FormerMirror};
use milena_cluster::mirror::ledger::{self, MirroredTopic, TopicLinkage};
use milena_cluster::mirror::settings::LinkSettings;
use milena_protocol::ids::LeaderEpoch;
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::{CheckRequest, NodeLink, SourceCheck};

use super::candidate::Candidate;
use super::source::sentence;

const NOT_INHERITED: &str = "The former link's settings are not inherited: it is deleted, there \
    are several, or the other cluster denies DESCRIBE on the cluster. Give its options, such as \
    --topics and --acls, or select one link's topics.";

/// If the source's topic was a mirror of one here, returns that one's name, and the evidence for
/// reversing it or why it cannot be reversed. `ahead_ms` is how far the source's clock is ahead, if
/// that is known.
pub(super) fn evidence(
    cluster_id: &str,
    candidate: &Candidate<'_>,
    image: &MetadataImage,
    ahead_ms: Option<i64>,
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
            promoted_at: Some(ahead_ms.map_or(0, |ahead| promotion.at.saturating_sub(ahead))),
            source_epoch: candidate.topic.partitions.iter().map(|it| it.leader_epoch.0).max()?,
            restarted: Vec::new(),
            tails: Vec::new(),
            is_fenced: ledger::fence(image, local.id()).is_some(),
        }),
    };
    Some((local.name().to_string(), reversed))
}

/// Returns the settings for a link that reverses the checked topics, and a warning if the former
/// link's are unknown. A link that has mirrors keeps its own, and adds the topics.
pub(super) fn inherit(
    their_links: &BTreeMap<String, NodeLink>,
    image: &MetadataImage,
    linkage: &BTreeMap<String, TopicLinkage>,
    request: &CheckRequest,
    check: &SourceCheck,
) -> Result<(LinkSettings, Option<String>), String> {
    if MirrorBug::ReversalForgetsLink.is_planted() {
        return Ok((request.settings.clone(), None));
    }
    let (mut mirrors, mut is_archive) = (Vec::new(), false);
    for (name, topic) in check.topics.iter().filter(|(_, it)| it.reversed.is_some()) {
        let own = entry(image, &topic.mirror);
        if own.as_ref().is_some_and(MirroredTopic::is_mirror) {
            continue;
        }
        let earlier_link = own.and_then(|it| ledger::link(image, &it.link));
        is_archive |= earlier_link.is_some_and(|it| it.settings.keeps_history);
        let link = linkage.get(name).and_then(|it| their_links.get(&it.mirror.as_ref()?.link));
        let link = link.map(|it| &it.link.settings);
        mirrors.push(FormerMirror { name, local_name: &topic.mirror, link });
    }
    let known = ledger::link(image, &request.link).map(|it| it.settings);
    let is_active = ledger::topics(image).any(|(_, it)| it.link == request.link && it.is_mirror());
    let inherited = inheritance::inherit(&request.settings, &mirrors).filter(|_| !is_active);
    let warning = (inherited.is_none() && !is_active).then(|| NOT_INHERITED.to_owned());
    let by_name = || LinkSettings { topics: Vec::new(), ..request.settings.clone() };
    let mut settings = inherited.or(known).unwrap_or_else(by_name);
    inheritance::extend(&mut settings, &mirrors)?;
    settings.keeps_history |= is_archive;
    Ok((settings, warning))
}

/// The ledger's entry for a topic of this cluster.
pub(super) fn entry(image: &MetadataImage, topic: &str) -> Option<MirroredTopic> {
    ledger::topic(image, image.topic(topic)?.id())
}
