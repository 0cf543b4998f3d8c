//! Reads a link's groups in both clusters, and finds out which offsets the source owns.
//!
//! The ledger notes the mirrors in which the source has had offsets of a group without members
//! here. Only in those does the link delete offsets that the source lacks.

use std::collections::{BTreeMap, BTreeSet};

use milena_client::admin::Admin;
use milena_client::metadata::Metadata;
use milena_cluster::configs::queues::{SCHEDULE_GROUP, schedule_target};
use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::mirror::ledger;
use milena_protocol::ids::{Timestamp, Uuid};
use milena_protocol::partition::TopicPartition;
use milena_runtime::system::clock::WallClock;

use super::super::source::{is_milena, sentence};
use super::super::view::{LinkView, LinkedTopic};
use super::groups::{self, GroupFilter, GroupListing, ListedGroup};
use super::round::{OFFSETS_TOPIC, Round};
use crate::services::share::persister::ALL_RANGES;

/// Starts the ledger's key for a group's offsets in one topic.
const NOTE: &str = "offsets ";

pub(super) type TopicsByName<'a> = BTreeMap<&'a str, &'a LinkedTopic>;
/// The large finished ranges of the last reading, by their digest.
pub(super) type KnownRanges = BTreeMap<i64, FinishedRanges>;

/// The selected groups of both clusters.
pub(super) struct GroupReading {
    pub(super) read_at: Timestamp,
    pub(super) source: GroupListing,
    pub(super) local: BTreeMap<String, ListedGroup>,
    /// Whether the groups of this cluster could be read.
    pub(super) has_local: bool,
    notes: BTreeSet<String>,
}

impl GroupReading {
    /// Reads both clusters. An error makes the reading incomplete.
    pub(super) async fn read(
        round: Round<'_>,
        source: &Admin,
        is_promoting: bool,
        known: &mut KnownRanges,
    ) -> Self {
        let notes = ledger::copied_entries(&round.view.image, &round.view.name).into_iter();
        let mut reading = Self {
            read_at: WallClock.now(),
            source: GroupListing::default(),
            local: BTreeMap::new(),
            has_local: false,
            notes: notes.filter(|key| key.starts_with(NOTE)).collect(),
        };
        if let Err(why) = reading.fill(round, source, is_promoting).await {
            reading.source.failure = Some(why);
        }
        reading.read_large_ranges(round.view, source, known).await;
        reading
    }

    async fn read_large_ranges(
        &mut self,
        view: &LinkView,
        source: &Admin,
        known: &mut KnownRanges,
    ) {
        let (before, mut large) = (std::mem::take(known), Vec::new());
        for (id, group) in &self.source.groups {
            for (at, it) in group.offsets.iter().filter(|(_, it)| it.finished.is_omitted()) {
                let mut followed = view.topics.values().filter(|it| it.follows_offsets());
                if followed.any(|topic| topic.entry.source.name == at.topic.as_str()) {
                    large.push((id.clone(), at.clone(), before.get(&it.finished.digest)));
                }
            }
        }
        for (id, at, unchanged) in large {
            if unchanged.is_none() {
                self.source.read_share(source, &id, std::slice::from_ref(&at), ALL_RANGES).await;
            }
            if let Some(it) = self.source.groups.get_mut(&id).and_then(|it| it.offsets.get_mut(&at))
            {
                it.finished = unchanged.unwrap_or(&it.finished).clone();
                known.insert(it.finished.digest, it.finished.clone());
            }
        }
    }

    async fn fill(
        &mut self,
        round: Round<'_>,
        source: &Admin,
        is_promoting: bool,
    ) -> Result<(), String> {
        let (view, filter) = (round.view, link_filter(round.view)?);
        self.source = groups::read_groups(source, &filter, is_promoting).await;
        self.local = read_selected(round.local, &round.view.image, &filter).await?;
        self.has_local = true;
        let mut scheduled = Vec::new();
        for topic in view.copying() {
            if schedule_target(&view.image, topic.image.name()).is_some() {
                let name = topic.entry.source.name.as_str();
                scheduled.extend(topic.keys().map(|key| TopicPartition::new(name, key.partition)));
            }
        }
        // A listing omits this group unless the link's user may describe it.
        if !self.source.groups.contains_key(SCHEDULE_GROUP)
            && !scheduled.is_empty()
            && is_milena(&*source.client().any().await.map_err(sentence)?)
        {
            self.source.skipped.remove(SCHEDULE_GROUP);
            self.source.groups.entry(SCHEDULE_GROUP.to_owned()).or_default().is_share = true;
            self.source
                .read_share(source, SCHEDULE_GROUP, &scheduled, groups::LISTED_RANGES_BYTES)
                .await;
        }
        let (mut copying, mut missing, mut noted) = (mirrors(round.view), Vec::new(), Vec::new());
        copying.retain(|_, topic| topic.entry.phase.is_copying());
        for (id, group) in &self.local {
            if group.has_members || id == SCHEDULE_GROUP || self.source.groups.contains_key(id) {
                continue;
            }
            let topics = topic_ids(group, &copying);
            let is_noted = topics.iter().any(|it| self.is_noted(*it, id));
            missing.extend((is_noted || (is_promoting && !topics.is_empty())).then(|| id.clone()));
            noted.extend(is_noted.then(|| (id.clone(), group.is_share)));
        }
        let denied = groups::find_denied(source, &missing).await?;
        if denied.is_empty() {
            self.source.look_up(source, &noted).await;
            return Ok(());
        }
        self.source.skipped.extend(denied.into_iter().map(|id| (id, groups::DENIED.to_owned())));
        Err("the source denies DESCRIBE on groups that have offsets here; allow it, or exclude \
             them with `milena mirror alter --exclude-groups`"
            .to_owned())
    }

    /// Whether the source owns a group's offsets in a topic.
    pub(super) fn is_noted(&self, topic_id: Uuid, group: &str) -> bool {
        self.notes.contains(&note(topic_id, group))
    }

    /// Why it may lack offsets of the followed topics.
    pub(super) fn failure(
        &self,
        metadata: &Metadata,
        followed: &TopicsByName<'_>,
    ) -> Option<String> {
        let mut unstable = self.source.groups.values().flat_map(|group| &group.unstable);
        let coordinators = metadata.topic(OFFSETS_TOPIC);
        if unstable.any(|topic| followed.contains_key(topic.as_str())) {
            Some("group offsets at the source are pending in a transaction, or unavailable".into())
        } else if coordinators.is_some_and(|it| it.partitions.iter().any(|it| it.leader.is_none()))
        {
            Some("a group coordinator of the source is offline".into())
        } else {
            self.source.failure.clone()
        }
    }

    /// Brings the ledger up to date. A group that runs here, or has done so before a reversal,
    /// keeps the offsets that the source lacks.
    pub(super) async fn update_notes(
        &mut self,
        round: Round<'_>,
        followed: &TopicsByName<'_>,
    ) -> Result<(), String> {
        let (mirrors, old) = (mirrors(round.view), std::mem::take(&mut self.notes));
        let is_settled = |id: &Uuid| {
            let entry = round.view.topics.get(id).map(|topic| &topic.entry);
            entry.is_some_and(|it| it.is_mirror() && it.reversed_epoch.is_none())
        };
        for (groups, topics, is_source) in
            [(&self.source.groups, followed, true), (&self.local, &mirrors, false)]
        {
            for (id, group) in groups {
                if self.local.get(id).is_none_or(|it| !it.has_members) {
                    let topics = topic_ids(group, topics).into_iter().filter(is_settled);
                    let keys = topics.map(|topic_id| note(topic_id, id));
                    self.notes.extend(keys.filter(|key| is_source || old.contains(key)));
                }
            }
        }
        let added = self.notes.difference(&old).cloned().collect();
        let removed = old.difference(&self.notes).cloned().collect();
        round.note(added, true).await?;
        round.note(removed, false).await
    }
}

/// Keeps the groups that a link selects. The one that serves targets goes with its topics.
pub(super) fn link_filter(
    view: &LinkView,
) -> Result<impl Fn(&mut Vec<String>) -> Result<(), String> + use<>, String> {
    let selector = view.link.settings.group_selector()?;
    Ok(move |ids: &mut Vec<String>| {
        let internal = ids.extract_if(.., |id| id == SCHEDULE_GROUP).next();
        selector.retain(ids, |id| id).map(|()| ids.extend(internal))
    })
}

fn note(topic_id: Uuid, group: &str) -> String {
    format!("{NOTE}{topic_id} {group}")
}

/// The link's mirrors, by their name here.
pub(super) fn mirrors(view: &LinkView) -> TopicsByName<'_> {
    let mirrors = view.topics.values().filter(|topic| topic.entry.is_mirror());
    mirrors.map(|topic| (topic.image.name().as_str(), topic)).collect()
}

fn topic_ids(group: &ListedGroup, topics: &TopicsByName<'_>) -> BTreeSet<Uuid> {
    let names = group.offsets.keys().map(|at| &at.topic).chain(&group.unstable);
    names.filter_map(|name| Some(topics.get(name.as_str())?.image.id())).collect()
}

/// Reads groups of this cluster, and fails if any may be missing.
pub(super) async fn read_selected(
    local: &Admin,
    image: &MetadataImage,
    filter: &GroupFilter<'_>,
) -> Result<BTreeMap<String, ListedGroup>, String> {
    let is_offline = |id: Uuid| {
        image
            .topic_by_id(id)
            .is_some_and(|it| it.partitions().any(|(_, it)| !image.is_live(it.leader)))
    };
    if image.topic(OFFSETS_TOPIC).is_some_and(|topic| is_offline(topic.id())) {
        return Err("a group coordinator of this cluster is offline".into());
    }
    let listing = groups::read_groups(local, filter, false).await;
    listing.failure.map_or(Ok(listing.groups), |why| Err(format!("in this cluster, {why}")))
}
