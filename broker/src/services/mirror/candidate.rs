//! Which of a source's topics can be mirrored, and how.

use std::sync::Arc;

use milena_client::metadata::{Metadata, Topic};
use milena_cluster::configs::{ConfigResolver, broker_keys};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::metadata::topic_names::check_name;
use milena_cluster::mirror::commands::{NewMirror, SourceShape};
use milena_cluster::mirror::epochs::MAX_SOURCE_EPOCH;
use milena_cluster::mirror::ledger::{SourceTopic, TopicLinkage};
use milena_cluster::mirror::selection::{
    CopiedSettings, OWN_MIRROR, RETENTION_SETTINGS, SourceSetting, is_internal_topic,
};
use milena_cluster::mirror::settings::LinkSettings;
use milena_cluster::request_limits::MAX_CHANGES;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::Uuid;
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::CheckScope;
use milena_runtime::system::entropy::new_uuid;
use milena_schemas::topic::TOPIC as SCHEMAS_TOPIC;

use super::source::sentence;
use super::state::Mirrors;

/// The topics of a source that a link's patterns select.
pub(super) fn select_topics<'m>(
    metadata: &'m Metadata,
    settings: &LinkSettings,
) -> Result<Vec<&'m Arc<Topic>>, String> {
    let own = metadata.topics.values().filter(|it| !it.is_internal && !is_internal_topic(&it.name));
    let mut topics: Vec<&Arc<Topic>> = own.collect();
    settings.topic_selector()?.retain(&mut topics, |topic| &topic.name)?;
    Ok(topics)
}

/// The shape of a source's topic, with at most as many new partitions as one decision creates.
pub(super) fn shape(mirror_id: Uuid, current_count: usize, topic: &Topic) -> SourceShape {
    let partitions = topic.partitions.iter().take(current_count + MAX_CHANGES);
    let is_ignored = MirrorBug::EpochNotRaised.is_planted();
    let epochs = partitions.map(|it| if is_ignored { -1 } else { it.leader_epoch.0 });
    SourceShape { topic_id: mirror_id.to_string(), epochs: epochs.collect() }
}

/// A selected topic with what the source says about it.
pub(super) struct Candidate<'a> {
    pub(super) source_cluster_id: &'a str,
    pub(super) topic: &'a Topic,
    pub(super) settings: Option<&'a Result<Vec<SourceSetting>, ErrorCode>>,
    pub(super) linkage: Option<&'a TopicLinkage>,
}

impl Candidate<'_> {
    pub(super) fn source(&self) -> SourceTopic {
        let mirror = self.linkage.and_then(|it| it.mirror.as_ref()).filter(|it| it.is_mirror());
        let upstream = mirror.into_iter().flat_map(|mirror| {
            [&mirror.source.cluster_id].into_iter().chain(&mirror.source.upstream)
        });
        let id = Some(self.topic.id).filter(|id| *id != Uuid::ZERO);
        SourceTopic {
            cluster_id: self.source_cluster_id.to_owned(),
            name: self.topic.name.to_string(),
            topic_id: id.map(|id| id.to_string()).unwrap_or_default(),
            upstream: upstream.take(100).map(sentence).collect(),
            failover_epoch: self.linkage.and_then(|it| it.mirror.as_ref()?.failover_epoch()),
        }
    }

    /// The settings that its mirror gets, or why they are unknown.
    pub(super) fn copied_settings(
        &self,
        link: &LinkSettings,
        here: &ConfigResolver<'_>,
    ) -> Result<CopiedSettings, String> {
        let mirror = format!("{}{}", link.prefix, self.topic.name);
        match self.settings.unwrap_or(&Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)) {
            Ok(settings) => Ok(CopiedSettings::of(link, settings, here, &mirror)),
            Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
                Err("the source denies DESCRIBE_CONFIGS on it, so its retention is unknown".into())
            }
            Err(code) => Err(format!("the source does not return its settings: {code}")),
        }
    }

    /// Plans its mirror in this cluster, or says why it cannot have one.
    pub(super) fn plan(
        &self,
        link: &LinkSettings,
        mirrors: &Mirrors,
        image: &MetadataImage,
        scope: CheckScope,
    ) -> Result<NewMirror, String> {
        let (name, source) = (format!("{}{}", link.prefix, self.topic.name), self.source());
        if source.upstream.contains(&mirrors.cluster_id) {
            return Err(OWN_MIRROR.into());
        }
        check_name(&name).map_err(sentence)?;
        let written = [broker_keys::MILENA_AUDIT_TOPIC, broker_keys::MILENA_CLIENT_METRICS_TOPIC];
        let written = written.map(|key| mirrors.resolver(image).broker(key));
        if is_internal_topic(&name) || written.iter().flatten().any(|own| *own == name) {
            return Err(format!(
                "the name {name} is reserved for this cluster's own records; exclude it, or give \
                 the link another prefix"
            ));
        }
        if let Some(local) = image.topic(&name) {
            let linkage = TopicLinkage::of(image, local.id()).unwrap_or_default();
            return Err(name_conflict(&name, &linkage, scope));
        }
        if self.topic.partitions.iter().any(|it| it.leader_epoch > MAX_SOURCE_EPOCH) {
            return Err("its leader epoch is about to overflow".into());
        }
        let mut overrides = self.copied_settings(link, &mirrors.resolver(image))?.overrides;
        if link.keeps_history {
            overrides.extend(RETENTION_SETTINGS.map(|key| (key.to_owned(), "-1".to_owned())));
        }
        Ok(NewMirror { name, shape: shape(new_uuid(), 0, self.topic), source, overrides })
    }
}

/// Says what to do about a topic here that has a mirror's name. One that has a part in a link may
/// hold the only copy of its records, so deleting it is not among the remedies.
fn name_conflict(name: &str, local: &TopicLinkage, scope: CheckScope) -> String {
    const OTHER_NAME: &str = "exclude it, or give the link a prefix";
    let is_reversal = scope == CheckScope::Reversal;
    match (&local.mirror, &local.fence) {
        (Some(entry), _) if entry.is_mirror() => {
            format!("link {} mirrors topic {name} here; {OTHER_NAME}", entry.link)
        }
        (Some(_), _) if is_reversal => format!(
            "topic {name} was promoted here; to make its former source follow it, run the command \
             against that cluster"
        ),
        (Some(entry), _) => {
            format!("topic {name} was promoted here by link {}; {OTHER_NAME}", entry.link)
        }
        (None, _) if is_reversal => {
            format!(
                "topic {name} exists here, and the other cluster's was not its mirror; exclude it"
            )
        }
        (None, Some(fence)) => format!(
            "topic {name} exists here, and cluster {} has taken it over; `milena mirror reverse` \
             makes it follow that cluster",
            fence.cluster_id
        ),
        (None, None) if name == SCHEMAS_TOPIC => format!(
            "this cluster has its own {name}, so mirrored records would be decoded with this \
             cluster's schemas; mirror into a cluster without schemas, or let consumers use the \
             source's registry"
        ),
        (None, None) => format!("topic {name} exists here; delete it, {OTHER_NAME}"),
    }
}

#[cfg(test)]
mod tests {
    use milena_cluster::mirror::ledger::{MirrorPhase, MirroredTopic, Promotion};

    use super::*;

    #[test]
    fn only_an_ordinary_topic_outside_a_reversal_may_be_deleted_for_its_name() {
        let linked = |phase| TopicLinkage {
            mirror: Some(MirroredTopic { link: "east".into(), phase, ..MirroredTopic::default() }),
            fence: None,
        };
        let (ordinary, mirror) = (TopicLinkage::default(), linked(MirrorPhase::Mirroring));
        let promoted = linked(MirrorPhase::Promoted(Promotion::default()));
        assert!(name_conflict("t", &ordinary, CheckScope::Link).contains("delete it"));
        for (name, local, scope, expected) in [
            ("t", &mirror, CheckScope::Link, "link east mirrors"),
            ("t", &promoted, CheckScope::Link, "promoted here"),
            ("t", &promoted, CheckScope::Reversal, "promoted here"),
            ("t", &ordinary, CheckScope::Reversal, "not its mirror"),
            (SCHEMAS_TOPIC, &ordinary, CheckScope::Link, "would be decoded"),
        ] {
            let text = name_conflict(name, local, scope);
            assert!(text.contains(expected) && !text.contains("delete"), "{text}");
        }
    }
}
