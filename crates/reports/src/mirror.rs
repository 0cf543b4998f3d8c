//! What one broker reports about links. The JSON is part of the wire protocol.
//!
//! Times are in milliseconds since 1970, on the reporting broker's clock.

use std::collections::BTreeMap;
use std::fmt;

use milena_cluster::mirror::commands::ReversedTopic;
use milena_cluster::mirror::ledger::{Link, MirroredTopic, ReadOnlyFence, TopicLinkage};
use milena_cluster::mirror::progress::PartitionProgress;
use milena_cluster::mirror::settings::LinkSettings;
use serde::{Deserialize, Serialize};

use crate::status::{StatusKind, StatusQuery, json_report};

/// With a cluster's id, the name with which a [`MirrorsQuery`] requests
/// [`NodeMirrors::copied_access`]. No link can have it.
pub const COPIED_FROM: &str = "copied-from:";

/// Requests a broker's view of one link, or of all if the name is empty.
#[derive(Clone, Copy, Debug)]
pub struct MirrorsQuery<'a>(pub &'a str);

impl StatusQuery for MirrorsQuery<'_> {
    const KIND: StatusKind = StatusKind::Mirrors;
    json_report!(NodeMirrors);

    fn name(&self) -> &str {
        self.0
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeMirrors {
    /// When the report was made.
    pub now: i64,
    /// The offset of the metadata that it is based on.
    pub metadata_offset: i64,
    pub links: BTreeMap<String, NodeLink>,
    /// The topics of this cluster that another one has made read-only.
    pub fences: BTreeMap<String, ReadOnlyFence>,
    /// The ledger's keys of the ACLs and quotas that were copied from the requested cluster.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copied_access: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeLink {
    pub link: Link,
    /// All topics of the link, by their name in this cluster.
    pub topics: BTreeMap<String, NodeTopic>,
    /// The number of those that are left out, because the requester may not describe them.
    pub hidden_topics: usize,
    /// What this broker has copied since it started.
    pub copied_bytes: u64,
    pub copied_records: u64,
    /// Why this broker cannot fetch from some or all brokers of the source.
    pub fetch_error: Option<String>,
    /// Only from the link's coordinator, which is the live broker with the lowest id.
    pub coordinator: Option<CoordinatorReport>,
    /// From the coordinator too: what the source has and the link leaves out.
    pub left_out: Vec<Omission>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeTopic {
    pub topic_id: String,
    pub partition_count: i32,
    pub entry: MirroredTopic,
    /// The partitions that this broker leads.
    pub partitions: Vec<PartitionProgress>,
    /// This broker's files with the records that cuts have removed, by partition.
    pub tail_files: BTreeMap<i32, Vec<String>>,
}

/// What the coordinator of a link knows. A new coordinator starts with the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CoordinatorReport {
    /// When the source last responded.
    pub contacted_at: Option<i64>,
    /// Why the last round failed.
    pub error: Option<String>,
    /// Whether each topic that the patterns select is a mirror or in `skipped_topics`.
    pub has_listed_topics: bool,
    /// The selected topics that are not mirrored, by their name at the source, with the reason.
    pub skipped_topics: BTreeMap<String, String>,
    /// The mirrors whose settings or partitions differ from the source's, with the reason.
    pub topic_warnings: BTreeMap<String, String>,
    /// The number of groups that have offsets for the link's topics at the source.
    pub group_count: usize,
    /// The offsets that the source had at this time are copied.
    pub offsets_current_at: Option<i64>,
    /// What newer offsets wait for.
    pub offsets_wait: Option<String>,
    /// The groups whose offsets cannot be read or committed, with the reason.
    pub skipped_groups: BTreeMap<String, String>,
    /// What the copies of share groups lack.
    pub group_omissions: Vec<Omission>,
    /// The groups that have members here. They keep their own offsets.
    pub local_groups: Vec<String>,
    /// The groups whose members here have to stop, so that a truncation can set them back.
    pub awaited_groups: Vec<String>,
    /// The groups that have members at the source.
    pub active_groups: Vec<String>,
    /// The groups whose offsets the last promotion could not make equal, with the reason.
    pub differing_groups: BTreeMap<String, String>,
    /// What a promotion waits for.
    pub promotion_wait: Option<String>,
    /// Why ACLs or quotas are not copied.
    pub access_error: Option<String>,
    /// The ACLs and quotas that the link leaves different, one sentence each.
    pub access_differences: Vec<String>,
    /// The source's high watermarks, by local topic and partition, read every few seconds. They
    /// include paused, stopped and promoted topics, but none that has been reversed.
    pub source_ends: BTreeMap<String, Vec<Option<i64>>>,
}

/// One line of the coverage report. Names are apart from the text, so that ACLs can hide them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct Omission {
    pub topic: Option<String>,
    pub group: Option<String>,
    pub detail: String,
}

impl Omission {
    pub fn new(topic: Option<&str>, group: Option<&str>, detail: &str) -> Self {
        let (topic, group) = (topic.map(str::to_owned), group.map(str::to_owned));
        Self { topic, group, detail: detail.to_owned() }
    }
}

impl fmt::Display for Omission {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (kind, name) in [("topic", &self.topic), ("group", &self.group)] {
            name.iter().try_for_each(|name| write!(out, "{kind} {name}: "))?;
        }
        out.write_str(&self.detail)
    }
}

/// Requests the partitions of a link that a broker leads, by topic id.
#[derive(Clone, Copy, Debug)]
pub struct MirrorProgressQuery<'a>(pub &'a str);

impl StatusQuery for MirrorProgressQuery<'_> {
    const KIND: StatusKind = StatusKind::MirrorProgress;
    json_report!(BTreeMap<String, Vec<PartitionProgress>>);

    fn name(&self) -> &str {
        self.0
    }
}

/// What a broker should check at a source. It needs ALTER on the cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckRequest {
    /// The link, which may not exist yet.
    pub link: String,
    pub settings: LinkSettings,
    pub scope: CheckScope,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CheckScope {
    /// Only that this broker can connect to the source's brokers.
    #[default]
    Connection,
    /// Also permissions, settings and record formats.
    Link,
    /// Also which topics here can follow their former mirrors.
    Reversal,
}

/// Reads what a source reports about a topic, with the JSON code that the reports here have anyway.
#[inline(never)]
pub fn linkage_from_json(json: &str) -> Option<TopicLinkage> {
    serde_json::from_str(json).ok()
}

/// Has a broker check a source. It responds within about 20 seconds.
#[derive(Clone, Debug)]
pub struct SourceCheckQuery(String);

impl SourceCheckQuery {
    pub fn new(request: &CheckRequest) -> Self {
        Self(serde_json::to_string(request).expect("a request contains no map"))
    }

    /// Reads the request from the name of a query.
    #[inline(never)]
    pub fn request_in(name: &str) -> Option<CheckRequest> {
        serde_json::from_str(name).ok()
    }
}

impl StatusQuery for SourceCheckQuery {
    const KIND: StatusKind = StatusKind::MirrorCheck;
    json_report!(SourceCheck);

    fn name(&self) -> &str {
        &self.0
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SourceCheck {
    /// Why the link cannot work from this broker. The other fields are incomplete then.
    pub error: Option<String>,
    pub cluster_id: String,
    pub is_milena: bool,
    pub broker_count: usize,
    /// The topics that the patterns select, by their name at the source.
    pub topics: BTreeMap<String, CheckedTopic>,
    /// The settings, ACLs and quotas that the link's first round changes, one line each.
    pub changes: Vec<String>,
    /// What the link cannot copy or guarantee, one sentence each.
    pub warnings: Vec<String>,
    /// The source's SCRAM users that have no password in this cluster. Passwords cannot be copied.
    pub users_without_password: Vec<String>,
    /// The link's rank in the preview, which the command must carry. `None` for a check of the
    /// connection, and from the previous release.
    pub access_rank: Option<i64>,
    /// Only for [`CheckScope::Reversal`].
    pub reversal: Option<ReversalCheck>,
}

/// What a reversal of the selected topics would do, and what it waits for.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReversalCheck {
    /// The settings that the link inherits.
    pub settings: LinkSettings,
    /// Why those are not the settings of the link that it reverses.
    pub settings_warning: Option<String>,
    /// What it truncates, deletes and takes over with the requested settings, one line each.
    pub plan: Vec<String>,
    /// The transactional ids that have an undecided transaction in the topics.
    pub open_transactions: Vec<String>,
    /// Why a topic may still lack the marker of a transaction.
    pub wait: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CheckedTopic {
    /// Its name in this cluster.
    pub mirror: String,
    pub partition_count: usize,
    /// Why it cannot be copied.
    pub problem: Option<String>,
    /// Its effective values that the mirror does not get, as `key=value`.
    pub unsupported_settings: Vec<String>,
    /// In a reversal, the evidence for `MirrorCommand::Reverse`, if the topic can be reversed.
    pub reversed: Option<ReversedTopic>,
}
