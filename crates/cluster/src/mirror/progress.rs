//! What the leader of a mirror reports about a partition, and why it stops.

use serde::{Deserialize, Serialize};

/// Why a partition copies nothing. Its leader checks again every few seconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reason", rename_all = "snake_case")]
pub enum StopReason {
    /// The source lacks the records from this offset on, or has others there.
    Diverged {
        offset: i64,
    },
    /// The source has other records, and its leader epochs do not show from where.
    Replaced,
    /// The source has deleted these offsets before they were copied.
    Gap {
        from: i64,
        end: i64,
        has_open_transaction: bool,
    },
    /// The source has compacted records that were not copied for `delete.retention.ms`, so
    /// tombstones or markers may be gone.
    MissedTombstones {
        has_open_transaction: bool,
    },
    SourceDeleted,
    SourceRecreated,
    /// The source has records of format v0 or v1 here.
    OldFormat {
        offset: i64,
    },
    Denied,
    /// The source's response is corrupt or oversized.
    InvalidResponse {
        detail: String,
    },
    /// The log here does not accept the records.
    Storage {
        detail: String,
    },
    /// The log here has unreadable records. It goes on copying, but cannot be promoted.
    Damaged,
}

impl StopReason {
    /// A short, stable name, as in JSON.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Diverged { .. } => "diverged",
            Self::Replaced => "replaced",
            Self::Gap { .. } => "gap",
            Self::MissedTombstones { .. } => "missed_tombstones",
            Self::SourceDeleted => "source_deleted",
            Self::SourceRecreated => "source_recreated",
            Self::OldFormat { .. } => "old_format",
            Self::Denied => "denied",
            Self::InvalidResponse { .. } => "invalid_response",
            Self::Storage { .. } => "storage",
            Self::Damaged => "damaged",
        }
    }

    /// Whether an operator may let the partition continue without what is missing. With an open
    /// transaction, a later commit marker could expose aborted records.
    pub fn is_skippable(&self) -> bool {
        matches!(
            self,
            Self::Gap { has_open_transaction: false, .. }
                | Self::MissedTombstones { has_open_transaction: false }
        )
    }

    /// Says what has happened.
    pub fn describe(&self) -> String {
        match self {
            Self::Diverged { offset } => {
                format!("the source does not have the mirror's records from offset {offset} on")
            }
            Self::Replaced => "the source has other records than the mirror".into(),
            Self::Gap { from, end, .. } => {
                let last = end.saturating_sub(1);
                format!("the source deleted offsets {from} to {last} before they were copied")
            }
            Self::MissedTombstones { .. } => "the mirror lagged for longer than \
                delete.retention.ms, and the source may have removed tombstones that it lacks"
                .into(),
            Self::SourceDeleted => "the source does not have this topic or partition".into(),
            Self::SourceRecreated => "the topic was deleted and recreated at the source".into(),
            Self::OldFormat { offset } => {
                format!("the source has records of format v0 or v1 at offset {offset}")
            }
            Self::Denied => "the source denies READ on the topic".into(),
            Self::InvalidResponse { detail } => {
                format!("the source's response is invalid: {detail}")
            }
            Self::Storage { detail } => format!("the records cannot be stored: {detail}"),
            Self::Damaged => "the mirror has records that cannot be read".into(),
        }
    }

    /// Says which command helps.
    pub fn remedy(&self, link: &str, topic: &str) -> String {
        let run = |verb: &str| format!("`milena mirror {verb} {link} --topic {topic}");
        let keep = format!("{}` to keep it as it is", run("failover"));
        let delete = format!("`milena topic delete {topic}`");
        let loss = "which loses the records that only the mirror has";
        let keep_or_copy = format!("run {keep}, or {delete} to copy it again, {loss}");
        match self {
            Self::Diverged { .. } => format!(
                "run {} --truncate` to quarantine those records and follow the source, or {keep}",
                run("resume")
            ),
            Self::Gap { .. } | Self::MissedTombstones { .. } if self.is_skippable() => {
                format!("run {} --skip` to continue without them, or {keep}", run("resume"))
            }
            Self::Replaced
            | Self::Gap { .. }
            | Self::MissedTombstones { .. }
            | Self::SourceRecreated => keep_or_copy,
            Self::SourceDeleted => format!("run {keep}, or {delete}, {loss}"),
            Self::OldFormat { .. } => "delete those records at the source with \
                kafka-delete-records, or wait until they expire"
                .into(),
            Self::Denied => "allow the link's user READ and DESCRIBE_CONFIGS on it there".into(),
            Self::InvalidResponse { .. } => {
                "check the disks of the source's leader of the partition, or elect another".into()
            }
            Self::Storage { .. } => "run `milena cluster health` to check disks and memory".into(),
            Self::Damaged => format!(
                "if `milena cluster health` shows that no replica has them, run {delete} to copy \
                 it again, {loss}"
            ),
        }
    }
}

/// A partition that is or was a mirror, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PartitionProgress {
    pub partition: i32,
    pub leader_epoch: i32,
    pub log_end_offset: i64,
    /// The end of the records that all in-sync replicas have.
    pub committed_offset: i64,
    /// The end of those whose transactions have ended too.
    pub stable_offset: i64,
    /// The source's high watermark, as last seen.
    pub source_end: Option<i64>,
    /// The source's leader epoch in which it has last confirmed that it has this log's records.
    pub source_epoch: Option<i32>,
    /// The source has no records between the log end and this offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub gap_end: Option<i64>,
    /// All that the source had at this time is committed here, in milliseconds since 1970.
    pub current_at: Option<i64>,
    /// The timestamp of the last copied batch.
    pub last_timestamp: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stop: Option<StopReason>,
    /// The first and last offset that the source has recently deleted before they were copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<(i64, i64)>,
    /// The leader epoch of the last record.
    pub last_epoch: i32,
    /// Whether the in-sync replicas and the bucket have applied the pending cut.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_applied: bool,
    /// After a promotion, where the source's records end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch_offset: Option<i64>,
}

impl PartitionProgress {
    /// Whether everything below an end offset of the source is committed here, with no transaction
    /// open. `source_epoch` is the leader epoch in which the source has reported that offset.
    pub fn has_reached(&self, end: i64, source_epoch: i32) -> bool {
        self.stop.is_none() && self.has_copied(end, source_epoch)
    }

    pub(super) fn has_copied(&self, end: i64, source_epoch: i32) -> bool {
        let is_confirmed = self.source_epoch.is_some_and(|epoch| epoch >= source_epoch);
        is_confirmed && self.across_gap(self.stable_offset) >= end
    }

    /// The offsets that the source is known to have and that are not committed here.
    pub fn lag(&self) -> Option<i64> {
        Some(self.source_end?.saturating_sub(self.across_gap(self.committed_offset)).max(0))
    }

    fn across_gap(&self, offset: i64) -> i64 {
        self.gap_end.filter(|_| offset >= self.log_end_offset).map_or(offset, |end| end.max(offset))
    }
}
