//! What can be undone in a topic, and what a restore would bring back.

use std::collections::BTreeMap;

use milena_cluster::finished_ranges::FinishedRanges;
use milena_cluster::tier::RestoreRequest;
use serde::{Deserialize, Serialize};

use crate::format::duration::format_seconds;
use crate::status::{StatusKind, StatusQuery, json_report};

/// Requests a topic's [`UndoReport`].
#[derive(Clone, Copy, Debug)]
pub struct UndoQuery<'a>(pub &'a str);

impl StatusQuery for UndoQuery<'_> {
    const KIND: StatusKind = StatusKind::Undo;
    json_report!(UndoReport);

    fn name(&self) -> &str {
        self.0
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoReport {
    pub deletion: Undo,
    /// Of a trim, retention and compaction.
    pub removal: Undo,
    /// The restore that is creating the topic, or has created it.
    pub restore: Option<RestoreProgress>,
}

/// Whether something that removes records can be undone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Undo {
    WithinMs(i64),
    /// With the reason, as a clause.
    Impossible(String),
}

impl Undo {
    pub fn within_ms(&self) -> Option<i64> {
        match self {
            Self::WithinMs(ms) => Some(*ms),
            Self::Impossible(_) => None,
        }
    }

    /// Completes a sentence such as "The deletion …".
    pub fn predicate(&self) -> String {
        match self {
            Self::WithinMs(ms) => {
                format!("can be undone for {}", format_seconds(ms.unsigned_abs().div_ceil(1000)))
            }
            Self::Impossible(reason) => format!("cannot be undone, because {reason}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreProgress {
    /// The id of the restored topic.
    pub id: String,
    /// Whether its records are still being copied.
    pub is_pending: bool,
    pub copied_bytes: u64,
    /// Why the last attempt has failed. The cluster tries again.
    pub failure: Option<String>,
}

/// Requests a [`RestorePreview`], or the reason against the restore. A broker first uploads the
/// records of a topic that exists, so this needs the Alter permission on the cluster.
#[derive(Clone, Debug)]
pub struct RestoreQuery(String);

/// What a [`RestoreQuery`] is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RestoreSubject {
    New(RestoreRequest),
    /// The restore that is creating the topic with this name, or has created it.
    Begun(String),
}

impl RestoreQuery {
    pub fn new(subject: &RestoreSubject) -> Self {
        Self(serde_json::to_string(subject).expect("a request has no maps"))
    }

    /// Reads [`StatusQuery::name`].
    pub fn subject_in(name: &str) -> Option<RestoreSubject> {
        serde_json::from_str(name).ok()
    }
}

impl StatusQuery for RestoreQuery {
    const KIND: StatusKind = StatusKind::Restore;
    json_report!(Result<RestorePreview, String>);

    fn name(&self) -> &str {
        &self.0
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePreview {
    pub source_name: String,
    pub source_id: String,
    pub is_source_deleted: bool,
    /// Whether the records are copied. Otherwise the deleted topic returns with its objects.
    pub is_copy: bool,
    /// In the order of their indexes.
    pub partitions: Vec<RestoredPartition>,
    /// The groups that had offsets in the topic, by id.
    pub groups: BTreeMap<String, RestoredGroup>,
    /// The number of further groups, which the caller may not describe.
    pub hidden_groups: usize,
    /// Whether a share group or the copier to a target gets jobs back that a removal has dropped.
    pub has_dropped_jobs: bool,
    /// Whether a topic that takes dead letters is copied under another name.
    pub copies_letters: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredPartition {
    pub start_offset: i64,
    pub end_offset: i64,
    /// At least the size of its records.
    pub bytes: u64,
    /// The start and end of the ranges in between that the bucket does not have.
    pub gaps: Vec<[i64; 2]>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredGroup {
    pub is_share: bool,
    /// By partition, within the restored offsets.
    pub offsets: BTreeMap<i32, i64>,
    /// By partition, the packed ranges that a share group has finished beyond its offset.
    pub finished: BTreeMap<i32, Vec<u8>>,
}

impl RestoredGroup {
    /// The jobs of a partition that the group has finished beyond its offset.
    pub fn finished_in(&self, partition: i32) -> FinishedRanges {
        let packed = self.finished.get(&partition).cloned().unwrap_or_default();
        FinishedRanges::from_packed(packed.into())
    }
}

impl RestorePreview {
    pub fn bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.bytes).sum()
    }

    /// The number of restored offsets that a group will receive.
    pub fn lag(&self, group: &str) -> i64 {
        let Some(group) = self.groups.get(group) else { return 0 };
        let lag = |(index, offset): (&i32, &i64)| {
            let end = self.partitions.get(*index as usize).map_or(*offset, |it| it.end_offset);
            let finished = group.finished_in(*index);
            end - offset - finished.iter().map(|it| it.end.0 - it.first.0).sum::<i64>()
        };
        group.offsets.iter().map(lag).sum()
    }
}
