//! Creates mirrors, and keeps their partitions, leader epochs and settings in line with the source.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milena_client::client::{Client, Topics};
use milena_client::metadata::Metadata;
use milena_cluster::configs::{queues, topic_keys};
use milena_cluster::metadata::image::ConfigResource;
use milena_cluster::mirror::commands::{LinkChange, NewMirror};
use milena_cluster::mirror::epochs;
use milena_cluster::mirror::selection::{self, CopiedSettings};
use milena_cluster::request_limits::MAX_CHANGES;
use milena_protocol::ids::LeaderEpoch;
use milena_replication::replicas::planted::MirrorBug;
use milena_reports::mirror::{CheckScope, CoordinatorReport};

use super::super::candidate::{Candidate, select_topics, shape};
use super::super::source::{self, sentence};
use super::super::view::{LinkView, LinkedTopic};
use super::round::{Round, Schedule};

/// How often settings are compared, and skipped topics are tried again.
const INTERVAL: Duration = Duration::from_secs(10);
const CREATED_TOGETHER: usize = 500;

#[derive(Debug, Default)]
pub(super) struct TopicKeeper {
    pub(super) retried: Schedule,
    pub(super) configured: Schedule,
}

impl TopicKeeper {
    /// Returns whether the view has every partition that the link should copy.
    pub(super) async fn sync(
        &mut self,
        round: Round<'_>,
        client: &Client,
        metadata: &Metadata,
        report: &mut CoordinatorReport,
    ) -> Result<bool, String> {
        let has_all_topics = self.add_mirrors(round, client, metadata, report).await?;
        let has_all_partitions = align(round, metadata).await?;
        report.topic_warnings.retain(|name, _| round.view.image.topic(name).is_some());
        // The settings of the first mirrors are compared as soon as they exist.
        if self.configured.is_due(INTERVAL) && !round.view.topics.is_empty() {
            report.topic_warnings = configure(round, client, metadata).await?;
            self.configured.note_done();
        }
        if !has_all_topics {
            // A new mirror may have a target, or be one.
            self.configured.make_due();
        }
        Ok(has_all_topics && has_all_partitions)
    }

    async fn add_mirrors(
        &mut self,
        round: Round<'_>,
        client: &Client,
        metadata: &Metadata,
        report: &mut CoordinatorReport,
    ) -> Result<bool, String> {
        let (view, settings) = (round.view, &round.view.link.settings);
        let mut topics = select_topics(metadata, settings)?;
        let own: BTreeSet<&str> = view.topics.values().map(|it| &*it.entry.source.name).collect();
        topics.retain(|topic| !own.contains(&*topic.name));
        let mut known = std::mem::take(&mut report.skipped_topics);
        for topic in topics.extract_if(.., |topic| view.retired.contains(&*topic.name)) {
            let why = "it was promoted and then deleted here; exclude it, or use another link";
            let skipped = (topic.name.to_string(), why.to_owned());
            report.skipped_topics.extend((!view.link.is_switched).then_some(skipped));
        }
        let is_retried = self.retried.is_due(INTERVAL);
        if is_retried {
            self.retried.note_done();
        }
        report
            .skipped_topics
            .extend(topics.iter().filter_map(|topic| known.remove_entry(&*topic.name)));
        topics.retain(|topic| is_retried || !report.skipped_topics.contains_key(&*topic.name));
        if view.link.is_switched {
            let is_promoting = view.topics.values().any(|topic| topic.attempt().is_some());
            for topic in topics.iter().filter(|_| is_promoting) {
                let why = || "it appeared after the promotion began".to_owned();
                report.skipped_topics.entry(topic.name.to_string()).or_insert_with(why);
            }
            if is_retried && !is_promoting && !topics.is_empty() {
                let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
                skip_late_topics(round, client, &names, &mut report.skipped_topics).await?;
            }
            topics.clear();
        }
        let mut mirrors = Vec::new();
        if !topics.is_empty() {
            let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
            let connection = client.any().await.map_err(sentence)?;
            let described =
                source::describe_settings(&connection, &names).await.map_err(sentence)?;
            let linkage = source::describe_linkage(&connection, &names).await.map_err(sentence)?;
            for topic in &topics {
                let (name, source_cluster_id) = (&*topic.name, &view.link.source_cluster_id);
                let candidate = Candidate {
                    source_cluster_id,
                    topic,
                    settings: described.get(name),
                    linkage: linkage.get(name),
                };
                report.skipped_topics.remove(name);
                // The broker that has described it may not know a new topic yet.
                let is_early = matches!(candidate.settings, Some(Err(code)) if code.is_retriable());
                match candidate.plan(settings, round.mirrors, &view.image, CheckScope::Link) {
                    Ok(mirror) => mirrors.push(mirror),
                    Err(_) if is_early => return Ok(false),
                    Err(why) => drop(report.skipped_topics.insert(name.to_owned(), why)),
                }
            }
        }
        let mut is_unchanged = true;
        for mirrors in batches(mirrors) {
            is_unchanged &= !create(round, mirrors, &mut report.skipped_topics).await?;
        }
        report.has_listed_topics = is_unchanged;
        Ok(is_unchanged)
    }
}

/// Reports the topics that a promoted link does not copy, except those that follow this cluster.
async fn skip_late_topics(
    round: Round<'_>,
    client: &Client,
    names: &[&str],
    skipped: &mut BTreeMap<String, String>,
) -> Result<(), String> {
    let connection = client.any().await.map_err(sentence)?;
    let linkage = source::describe_linkage(&connection, names).await.map_err(sentence)?;
    for name in names {
        let theirs = linkage.get(*name).and_then(|it| it.mirror.as_ref());
        if theirs.is_none_or(|it| it.source.cluster_id != round.mirrors.cluster_id) {
            let why = "it was created at the source after the promotion, or was left out of it";
            skipped.entry((*name).to_owned()).or_insert_with(|| why.to_owned());
        }
    }
    Ok(())
}

/// Splits mirrors into groups that one decision can create.
fn batches(mirrors: Vec<NewMirror>) -> Vec<Vec<NewMirror>> {
    let (mut batches, mut partitions): (Vec<Vec<NewMirror>>, usize) = (Vec::new(), 0);
    for mirror in mirrors {
        partitions += mirror.shape.epochs.len();
        match batches.last_mut() {
            Some(last) if partitions <= MAX_CHANGES && last.len() < CREATED_TOGETHER => {
                last.push(mirror)
            }
            _ => {
                partitions = mirror.shape.epochs.len();
                batches.push(vec![mirror]);
            }
        }
    }
    batches
}

/// Returns whether any was created. If the controller rejects them, each is tried alone.
async fn create(
    round: Round<'_>,
    mirrors: Vec<NewMirror>,
    skipped: &mut BTreeMap<String, String>,
) -> Result<bool, String> {
    if mirrors.len() > 1 && round.submit(LinkChange::Add(mirrors.clone())).await.is_ok() {
        return Ok(true);
    }
    let mut has_created = false;
    for mirror in mirrors {
        let name = mirror.source.name.clone();
        match round.submit(LinkChange::Add(vec![mirror])).await {
            Ok(()) => has_created = true,
            Err(error) if error.is_retriable() => return Err(sentence(error)),
            Err(error) => drop(skipped.insert(name, sentence(error))),
        }
    }
    Ok(has_created)
}

/// Adds partitions and raises leader epochs. Returns whether no mirror lacked a partition.
async fn align(round: Round<'_>, metadata: &Metadata) -> Result<bool, String> {
    let (mut shapes, mut has_all) = (Vec::new(), true);
    for topic in round.view.copying() {
        let Some(found) = source::find(metadata, &topic.entry.source) else { continue };
        let count = topic.image.partitions().len();
        let shape = shape(topic.image.id(), count, found);
        let mut pairs = topic.image.partitions().zip(&shape.epochs);
        let is_low = pairs.any(|((_, own), source)| {
            epochs::raised(own.leader_epoch, LeaderEpoch(*source)).is_some()
        });
        has_all &= shape.epochs.len() <= count;
        shapes.extend((is_low || shape.epochs.len() > count).then_some(shape));
    }
    if shapes.len() > 1 && round.submit(LinkChange::Align(shapes.clone())).await.is_ok() {
        return Ok(has_all);
    }
    // A topic that cannot grow must not keep the others waiting for their epochs.
    let mut rejection = None;
    for shape in shapes {
        match round.submit(LinkChange::Align(vec![shape])).await {
            Ok(()) => {}
            Err(error) if error.is_retriable() => return Err(sentence(error)),
            Err(error) => rejection = Some(sentence(error)),
        }
    }
    rejection.map_or(Ok(has_all), Err)
}

/// Copies changed settings. Returns the mirrors whose settings differ, with the reason.
async fn configure(
    round: Round<'_>,
    client: &Client,
    metadata: &Metadata,
) -> Result<BTreeMap<String, String>, String> {
    let (view, mut warnings) = (round.view, BTreeMap::new());
    let topics: Vec<&LinkedTopic> =
        view.copying().filter(|it| source::find(metadata, &it.entry.source).is_some()).collect();
    let names: Vec<&str> = topics.iter().map(|topic| topic.entry.source.name.as_str()).collect();
    let connection = client.any().await.map_err(sentence)?;
    let is_milena = source::is_milena(&connection);
    let described = match source::describe_settings(&connection, &names).await {
        Ok(described) => described,
        Err(error) if topics.iter().any(|it| it.attempt().is_some()) => {
            return Err(sentence(error));
        }
        // Only a promotion needs the settings. Group offsets and ACLs go on.
        Err(error) => {
            let why = sentence(format_args!("the source does not return its settings: {error}"));
            return Ok(topics
                .iter()
                .map(|it| (it.image.name().to_string(), why.clone()))
                .collect());
        }
    };
    let mut due = Vec::new();
    for topic in topics {
        let name = topic.image.name().to_string();
        match described.get(&topic.entry.source.name) {
            Some(Ok(settings)) => {
                let here = round.mirrors.resolver(&view.image);
                let mut copied = CopiedSettings::of(&view.link.settings, settings, &here, &name);
                if MirrorBug::InheritedSettingDropped.is_planted() {
                    copied
                        .overrides
                        .retain(|key, _| !key.contains("max.") || key.ends_with("bytes"));
                }
                if let Some(target) = copied.target.take() {
                    // The source must not make this cluster write to a topic of its own.
                    let key = topic_keys::MILENA_SCHEDULE_TARGET.name();
                    match view.local_name(&target).or(queues::schedule_target(&view.image, &name)) {
                        Some(local) => drop(copied.overrides.insert(key.into(), local.into())),
                        None => copied.unsupported.push(format!("{key}={target} (not mirrored)")),
                    }
                }
                if !copied.unsupported.is_empty() {
                    let settings = sentence(copied.unsupported.join(", "));
                    warnings.insert(name, format!("it is copied without {settings}"));
                }
                // Milena lists some settings only while they are set.
                let is_known = |key: &str| is_milena || settings.iter().any(|it| it.key == key);
                let changes = changes(view, topic, &is_known, &copied);
                due.extend((!changes.is_empty()).then_some((topic, changes)));
            }
            Some(Err(code)) => drop(
                warnings.insert(name, format!("the source does not return its settings: {code}")),
            ),
            None => {}
        }
    }
    if due.is_empty() {
        return Ok(warnings);
    }
    // The retention of a topic that was recreated meanwhile must not reach the mirror.
    let metadata = source::refresh(client, &view.link, Topics::All).await?;
    due.retain(|(topic, _)| source::find(&metadata, &topic.entry.source).is_some());
    for (topic, changes) in due {
        let topic_id = topic.image.id().to_string();
        match round.submit(LinkChange::Configure { topic_id, changes }).await {
            Ok(()) => {}
            Err(error) if error.is_retriable() => return Err(sentence(error)),
            Err(error) => {
                let why = sentence(format_args!("its settings cannot be copied: {error}"));
                warnings.insert(topic.image.name().to_string(), why);
            }
        }
    }
    Ok(warnings)
}

/// The overrides to set or remove. One stays if the source has no such setting.
fn changes(
    view: &LinkView,
    topic: &LinkedTopic,
    is_known: &dyn Fn(&str) -> bool,
    copied: &CopiedSettings,
) -> BTreeMap<String, Option<String>> {
    let current = view.image.config(&ConfigResource::topic(topic.image.name().clone()));
    let mut changes = BTreeMap::new();
    for key in current.iter().flat_map(|overrides| overrides.keys()) {
        let is_gone = !copied.overrides.contains_key(key.as_str()) && is_known(key);
        if is_gone && selection::is_copied(&view.link.settings, key) {
            changes.insert(key.to_string(), None);
        }
    }
    for (key, value) in &copied.overrides {
        if current.and_then(|it| it.get(key.as_str())).is_none_or(|own| own != value.as_str()) {
            changes.insert(key.clone(), Some(value.clone()));
        }
    }
    changes
}
