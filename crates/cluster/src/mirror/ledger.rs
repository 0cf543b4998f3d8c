//! What mirroring keeps in the metadata from `milena.version` 4 on: the private resource [`MIRROR`]
//! and its siblings.
//!
//! | Resource | Key | Value |
//! | --- | --- | --- |
//! | `cluster` | `producer.ids` | [`ProducerIdRanges`] in JSON, from the first link on |
//! | `links` | A link's name | A [`Link`] in JSON |
//! | `topics` | A topic id | A [`MirroredTopic`] in JSON. It outlives the link of a promoted topic |
//! | `fences` | A topic id | A [`ReadOnlyFence`] in JSON, in the source of a promotion |
//! | `copied:` and a link's name | An ACL, a quota, or a group's offsets in a topic, that the source owns | `true` |

use std::collections::BTreeMap;
use std::sync::Arc;

use milena_protocol::ids::{Offset, PartitionIndex, Uuid};
use milena_protocol::metadata_record::{ConfigRecord, MetadataRecord};
use serde::{Deserialize, Serialize};

use super::settings::LinkSettings;
use crate::metadata::image::{ConfigOverrides, MetadataImage};
use crate::metadata::private::{MIRROR, PrivateResource, UnreadableEntry, from_json, to_json};

const LINKS: PrivateResource<'_> = MIRROR.sibling("links");
const TOPICS: PrivateResource<'_> = MIRROR.sibling("topics");
const FENCES: PrivateResource<'_> = MIRROR.sibling("fences");
const PRODUCER_IDS: &str = "producer.ids";
/// Stands for the cluster or the link of an unreadable entry.
const UNKNOWN: &str = "(unknown)";
/// The hidden topic setting whose value is a [`TopicLinkage`] in JSON.
pub const LINKAGE_SETTING: &str = "milena.mirror";

/// A link from a source cluster to this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Link {
    pub settings: LinkSettings,
    /// No other cluster is accepted at the link's address.
    pub source_cluster_id: String,
    /// Whether the link as a whole is paused, so that it changes nothing here.
    pub is_paused: bool,
    /// Whether the link as a whole is promoted or failed over, so that it takes no new topics.
    pub is_switched: bool,
    /// Whether it has reversed topics.
    pub is_reversal: bool,
    /// Above the ranks that the source's links from this cluster had when this one began to copy
    /// ACLs or quotas, so the older of two opposite links has the lower. The previous release
    /// stores a time.
    #[serde(rename = "copies_access_since")]
    pub access_rank: i64,
}

impl Link {
    /// Whether this cluster has taken over, given the link's topics.
    pub fn has_ended<'a>(&self, topics: impl Iterator<Item = &'a MirroredTopic>) -> bool {
        topics
            .map(MirroredTopic::is_mirror)
            .max()
            .map_or(self.is_switched, |has_mirror| !has_mirror)
    }
}

/// The topic that a mirror copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceTopic {
    pub cluster_id: String,
    pub name: String,
    /// Empty if the source has no topic ids.
    pub topic_id: String,
    /// The ids of the clusters that it is a mirror of in turn.
    pub upstream: Vec<String>,
    /// Its [`MirroredTopic::failover_epoch`], if it was a mirror itself.
    pub failover_epoch: Option<i32>,
}

impl SourceTopic {
    /// The topic id; zero if the source has none.
    pub fn id(&self) -> Uuid {
        Uuid::parse(&self.topic_id).unwrap_or(Uuid::ZERO)
    }

    /// Whether the topic that has this name at the source now is another one.
    pub fn is_recreated(&self, current_id: Uuid) -> bool {
        !self.topic_id.is_empty() && current_id != Uuid::ZERO && current_id != self.id()
    }
}

/// How writes at the source are stopped for a promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FenceMethod {
    /// A Milena source makes its topics read-only. For any other, as [`Self::None`].
    #[default]
    ReadOnly,
    /// An ACL at the source denies writes to everyone but its super users.
    Acl,
    /// The operator stops the producers.
    None,
}

/// One request to promote topics together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotionAttempt {
    /// The metadata offset of the request, which grows from one attempt to the next.
    pub id: i64,
    pub fence: FenceMethod,
}

/// How a mirror became writable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Promotion {
    /// The first leader epoch in which this cluster writes, in all partitions.
    pub epoch: i32,
    /// In milliseconds since 1970.
    pub at: i64,
    pub is_failover: bool,
    /// The source's end offsets, by partition. Empty after a failover.
    pub ends: Vec<i64>,
    /// What a failover may have lost, as it was known then.
    pub lag: Option<KnownLag>,
}

impl Promotion {
    /// The source's end offset in a partition; `None` after a failover.
    pub fn end(&self, index: PartitionIndex) -> Option<Offset> {
        self.ends.get(usize::try_from(index.0).ok()?).copied().map(Offset)
    }
}

/// The last known lag of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownLag {
    /// The offsets that the source was known to have and the mirror lacked.
    pub records: i64,
    /// The mirror has all that the source had at this time, in milliseconds since 1970.
    pub current_at: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorPhase {
    #[default]
    Mirroring,
    Paused,
    Promoting(PromotionAttempt),
    Promoted(Promotion),
}

impl MirrorPhase {
    /// Whether the topic's leaders fetch from the source.
    pub fn is_copying(&self) -> bool {
        matches!(self, Self::Mirroring | Self::Promoting(_))
    }

    pub fn promotion(&self) -> Option<&Promotion> {
        match self {
            Self::Promoted(promotion) => Some(promotion),
            Self::Mirroring | Self::Paused | Self::Promoting(_) => None,
        }
    }
}

/// The removal of a partition's records that the source does not have. Each replica keeps them in
/// quarantined files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TailCut {
    /// The first removed offset.
    pub offset: i64,
    /// The leader's end offset before the cut.
    pub end_offset: i64,
    /// The leader epoch that the cut has begun. A log that was followed in it has been cut.
    pub leader_epoch: i32,
    /// Whether replicas, the bucket or group offsets may have yet to follow. Nothing is copied
    /// until they have.
    pub is_pending: bool,
    /// The leader when it began. A replica that was out of sync has only a part of the tail.
    pub leader: Option<i32>,
}

/// A topic that is or was a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopic {
    pub link: String,
    pub source: SourceTopic,
    pub phase: MirrorPhase,
    /// When copying began, in milliseconds since 1970.
    pub created_at: i64,
    /// For a compacted topic, a recent time at which it had all of the source's records.
    pub current_at: Option<i64>,
    /// Until a reversal has caught up: the epoch in which the source was promoted.
    pub reversed_epoch: Option<i32>,
    /// The promotion whose fence may be in place at the source.
    pub held_fence: Option<PromotionAttempt>,
    /// The last cut of each partition.
    pub cuts: BTreeMap<i32, TailCut>,
    /// By partition, the end offset after which an operator has accepted a gap.
    pub accepted_gaps: BTreeMap<i32, i64>,
}

impl MirroredTopic {
    /// Whether it rejects writes.
    pub fn is_mirror(&self) -> bool {
        self.phase.promotion().is_none()
    }

    /// The epoch of the last failover that this log has gone through, in any cluster.
    pub fn failover_epoch(&self) -> Option<i32> {
        let failover = self.phase.promotion().filter(|it| it.is_failover);
        failover.map(|it| it.epoch).or(self.source.failover_epoch)
    }

    /// Whether its link must not copy it again once it is deleted. The failover of a single topic
    /// is a drill, which its deletion ends.
    pub fn has_left(&self, link: &Link) -> bool {
        self.phase.promotion().is_some_and(|it| !it.is_failover || link.is_switched)
    }

    /// Whether a partition has a pending cut.
    pub fn is_cut(&self) -> bool {
        self.cuts.values().any(|cut| cut.is_pending)
    }

    /// Whether a reversal that removes records from it has yet to end.
    pub fn is_losing_tail(&self) -> bool {
        self.reversed_epoch.is_some() && !self.cuts.is_empty()
    }

    pub fn pending_cut(&self, partition: i32) -> Option<TailCut> {
        self.cuts.get(&partition).copied().filter(|cut| cut.is_pending)
    }
}

/// Why a topic of a source is read-only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReadOnlyFence {
    /// The cluster that takes over.
    pub cluster_id: String,
    /// Its link.
    pub link: String,
    /// Its [`PromotionAttempt::id`]; 0 if a reversal has placed the fence.
    pub attempt: i64,
}

/// What a topic has to do with other clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicLinkage {
    pub mirror: Option<MirroredTopic>,
    pub fence: Option<ReadOnlyFence>,
}

impl TopicLinkage {
    /// Returns `None` for an ordinary topic.
    pub fn of(image: &MetadataImage, topic_id: Uuid) -> Option<Self> {
        if TOPICS.stored(image).is_none() && FENCES.stored(image).is_none() {
            return None;
        }
        let (mirror, fence) = (topic(image, topic_id), fence(image, topic_id));
        (mirror.is_some() || fence.is_some()).then_some(Self { mirror, fence })
    }

    /// The part that another cluster needs, without the entries for each partition.
    #[must_use]
    pub fn summary(mut self) -> Self {
        if let Some(mirror) = &mut self.mirror {
            (mirror.cuts, mirror.accepted_gaps) = Default::default();
            if let MirrorPhase::Promoted(promotion) = &mut mirror.phase {
                promotion.ends.clear();
            }
        }
        self
    }

    /// Explains to a client why it cannot write, and where it can; `None` if it can.
    pub fn rejection(&self, topic: &str) -> Option<String> {
        match (self.mirror.as_ref().filter(|mirror| mirror.is_mirror()), &self.fence) {
            (Some(MirroredTopic { link, source, .. }), _) => Some(format!(
                "Topic {topic} is a read-only mirror of link {link}. Write to its source, cluster \
                 {}, or run `milena mirror promote {link}`.",
                source.cluster_id
            )),
            (None, Some(ReadOnlyFence { cluster_id, link, .. })) => Some(format!(
                "Topic {topic} is read-only, because link {link} of cluster {cluster_id} takes it \
                 over. Write to that cluster, or run `milena mirror release` on this one."
            )),
            (None, None) => None,
        }
    }
}

/// How this cluster's producer ids stay apart from those in mirrored batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProducerIdRanges {
    /// The ids below this were allocated before the first link, so the source may use them too.
    pub earlier_end: i64,
    /// The random start of all later ones.
    pub base: i64,
}

impl ProducerIdRanges {
    /// Chooses a base between 2⁴⁰ and 2⁵², which JSON numbers represent exactly.
    pub fn choose(next_id: i64, random: u64) -> Self {
        const FIRST: u64 = 1 << 40;
        let base = FIRST + random % ((1 << 52) - 2 * FIRST);
        Self { earlier_end: next_id, base: i64::try_from(base).unwrap_or(0).max(next_id) }
    }

    /// If the entry is unreadable, the source may use any id.
    pub fn of(image: &MetadataImage) -> Option<Self> {
        let json = MIRROR.text(image, PRODUCER_IDS)?;
        Some(from_json(json).unwrap_or(Self { earlier_end: i64::MAX, base: 0 }))
    }

    pub fn record(self) -> MetadataRecord {
        MIRROR.json_record(PRODUCER_IDS, Some(self))
    }
}

/// The links and their topics as of one image, to notice when they change.
#[derive(Clone, Debug)]
pub struct LedgerRevision([Option<Arc<ConfigOverrides>>; 2]);

impl LedgerRevision {
    pub fn of(image: &MetadataImage) -> Self {
        Self([LINKS, TOPICS].map(|resource| resource.stored(image).cloned()))
    }

    pub fn is_current(&self, image: &MetadataImage) -> bool {
        // A loop over two zipped arrays would make builds differ: see decision 0027.
        let [links, topics] = self.0.each_ref().map(|known| known.as_ref().map(Arc::as_ptr));
        links == LINKS.stored(image).map(Arc::as_ptr)
            && topics == TOPICS.stored(image).map(Arc::as_ptr)
    }
}

pub fn has_links(image: &MetadataImage) -> bool {
    LINKS.stored(image).is_some()
}

pub fn links(image: &MetadataImage) -> BTreeMap<String, Link> {
    LINKS.entries(image).map(|(name, json)| (name.to_owned(), parse_link(json))).collect()
}

pub(super) fn link_names(image: &MetadataImage) -> impl Iterator<Item = &str> {
    LINKS.entries(image).map(|(name, _)| name)
}

pub fn link(image: &MetadataImage, name: &str) -> Option<Link> {
    LINKS.text(image, name).map(parse_link)
}

/// Whether [`link`] returns a substitute, which must not be stored.
pub(crate) fn is_link_unreadable(image: &MetadataImage, name: &str) -> bool {
    LINKS.text(image, name).is_some_and(|json| from_json::<Link>(json).is_none())
}

/// An entry that cannot be read stands for a paused link that accepts no source.
fn parse_link(json: &str) -> Link {
    from_json(json).unwrap_or_else(|| Link {
        source_cluster_id: UNKNOWN.to_owned(),
        is_paused: true,
        ..Link::default()
    })
}

/// All entries, including those of deleted topics.
pub fn topics(image: &MetadataImage) -> impl Iterator<Item = (Uuid, MirroredTopic)> {
    TOPICS.entries(image).filter_map(|(id, json)| Some((Uuid::parse(id)?, parse_topic(json))))
}

pub fn topic(image: &MetadataImage, topic_id: Uuid) -> Option<MirroredTopic> {
    TOPICS.text(image, &topic_id.to_string()).map(parse_topic)
}

/// An entry that cannot be read stands for a paused mirror, so that the topic stays read-only.
fn parse_topic(json: &str) -> MirroredTopic {
    let paused = || MirroredTopic { phase: MirrorPhase::Paused, ..MirroredTopic::default() };
    from_json(json).unwrap_or_else(paused)
}

/// All fences, including those of deleted topics.
pub fn fences(image: &MetadataImage) -> impl Iterator<Item = (Uuid, ReadOnlyFence)> {
    FENCES.entries(image).filter_map(|(id, json)| Some((Uuid::parse(id)?, parse_fence(json))))
}

pub fn fence(image: &MetadataImage, topic_id: Uuid) -> Option<ReadOnlyFence> {
    FENCES.text(image, &topic_id.to_string()).map(parse_fence)
}

/// An entry that cannot be read stands for a fence that only an operator can release.
fn parse_fence(json: &str) -> ReadOnlyFence {
    from_json(json).unwrap_or_else(|| ReadOnlyFence {
        cluster_id: UNKNOWN.to_owned(),
        link: UNKNOWN.to_owned(),
        attempt: 0,
    })
}

pub(crate) fn list_unreadable(image: &MetadataImage, found: &mut Vec<UnreadableEntry>) {
    let ranges = MIRROR.text(image, PRODUCER_IDS);
    if ranges.is_some_and(|json| from_json::<ProducerIdRanges>(json).is_none()) {
        found.push(UnreadableEntry::new("the ranges of producer ids"));
    }
    for (name, _) in LINKS.entries(image).filter(|it| from_json::<Link>(it.1).is_none()) {
        found.push(UnreadableEntry::new(&format!("link {name}")));
    }
    for (id, _) in TOPICS.entries(image).filter(|it| from_json::<MirroredTopic>(it.1).is_none()) {
        found.push(UnreadableEntry::of_topic("the state of a mirror", id));
    }
    for (id, _) in FENCES.entries(image).filter(|it| from_json::<ReadOnlyFence>(it.1).is_none()) {
        found.push(UnreadableEntry::of_topic("a read-only fence", id));
    }
}

/// The keys of the ACLs, quotas and group offsets that a link removes if its source does.
pub fn copied_entries(image: &MetadataImage, link: &str) -> Vec<String> {
    let resource = copied_resource(link);
    MIRROR.sibling(&resource).entries(image).map(|(key, _)| key.to_owned()).collect()
}

/// Whether [`copied_entries`] has a key.
pub fn is_copied(image: &MetadataImage, link: &str, key: &str) -> bool {
    MIRROR.sibling(&copied_resource(link)).text(image, key).is_some()
}

pub fn link_record(name: &str, link: Option<&Link>) -> MetadataRecord {
    LINKS.json_record(name, link)
}

pub fn topic_record(topic_id: Uuid, topic: Option<&MirroredTopic>) -> MetadataRecord {
    TOPICS.json_record(&topic_id.to_string(), topic)
}

pub fn fence_record(topic_id: Uuid, fence: Option<&ReadOnlyFence>) -> MetadataRecord {
    FENCES.json_record(&topic_id.to_string(), fence)
}

pub fn copied_record(link: &str, key: &str, is_copied: bool) -> MetadataRecord {
    MIRROR.sibling(&copied_resource(link)).json_record(key, is_copied.then_some(true))
}

/// Whether a record is part of the ledger.
pub fn owns(record: &ConfigRecord) -> bool {
    MIRROR.sibling(&record.resource_name).owns(record)
}

/// Pauses a link or a mirror for a backup: a restored cluster must not act on the source unasked.
pub fn paused(mut record: ConfigRecord) -> ConfigRecord {
    let value = record.value.as_deref().unwrap_or_default();
    if LINKS.owns(&record)
        && let Some(link) = from_json::<Link>(value)
    {
        record.value = Some(to_json(&Link { is_paused: true, ..link }).into());
    } else if TOPICS.owns(&record)
        && let Some(mut topic) = from_json::<MirroredTopic>(value)
    {
        if topic.is_mirror() {
            (topic.phase, topic.current_at) = (MirrorPhase::Paused, None);
        }
        record.value = Some(to_json(&topic).into());
    }
    record
}

fn copied_resource(link: &str) -> String {
    format!("copied:{link}")
}
