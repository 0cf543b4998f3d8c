//! The changes to the ledger. Their JSON is part of the wire protocol, and each can be repeated.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ledger::{FenceMethod, KnownLag, ReadOnlyFence, SourceTopic};
use super::settings::LinkSettings;

/// An operator's command. `topics` are names in this cluster; none means the whole link.
/// `access_rank` comes from the check of the source, as [`super::ledger::Link::access_rank`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum MirrorCommand {
    /// Creates a link. Its coordinator creates the mirrors.
    Create {
        link: String,
        settings: LinkSettings,
        source_cluster_id: String,
        access_rank: Option<i64>,
    },
    /// Replaces a link's settings. The patterns and the prefix apply to new mirrors only.
    Alter {
        link: String,
        settings: LinkSettings,
        /// Needed only if the link begins to copy ACLs or quotas.
        access_rank: Option<i64>,
    },
    Pause {
        link: String,
        topics: Vec<String>,
    },
    /// Ends a pause, or cancels a promotion.
    Resume {
        link: String,
        topics: Vec<String>,
    },
    /// Removes the diverged tails of stopped partitions, and keeps them in quarantined files.
    Truncate {
        link: String,
        partitions: Vec<StoppedPartition>,
    },
    /// Lets stopped partitions continue without the records or tombstones that the source lacks.
    Skip {
        link: String,
        partitions: Vec<StoppedPartition>,
    },
    /// Begins a planned switch, which the link's coordinator completes.
    Promote {
        link: String,
        topics: Vec<String>,
        fence: FenceMethod,
    },
    /// Makes mirrors writable at once. `lags` is recorded, by topic.
    Failover {
        link: String,
        topics: Vec<String>,
        lags: BTreeMap<String, KnownLag>,
        /// Whether to proceed although a cut or a reversal has yet to set groups back.
        #[serde(default)]
        is_forced: bool,
    },
    /// Makes topics mirrors of their former mirrors, and creates the link if it is new.
    Reverse {
        link: String,
        settings: LinkSettings,
        source_cluster_id: String,
        access_rank: Option<i64>,
        topics: Vec<ReversedTopic>,
    },
    /// Deletes a link that has no mirrors, or deletes those too. Promoted topics stay.
    Delete {
        link: String,
        deletes_mirrors: bool,
    },
    /// Makes topics of this cluster read-only for another one's promotion. They are given by id.
    Fence {
        topic_ids: Vec<String>,
        fence: ReadOnlyFence,
    },
    /// Makes fenced topics writable again; all of them if none is named. With `only`, other fences
    /// stay.
    Release {
        topics: Vec<String>,
        only: Option<ReadOnlyFence>,
    },
}

/// A partition as its leader has reported it. The command fails if the leader epoch has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoppedPartition {
    pub topic_id: String,
    pub partition: i32,
    pub leader_epoch: i32,
    /// The first offset that differs from the source. For a skip, the log end offset.
    pub offset: i64,
    pub end_offset: i64,
}

/// The evidence that a topic at the source was promoted from a mirror of one here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReversedTopic {
    /// The id of the topic in this cluster.
    pub topic_id: String,
    pub source: SourceTopic,
    /// The epoch in which the source was promoted.
    pub promoted_epoch: i32,
    /// When that was by this cluster's clock, in milliseconds since 1970; 0 if that is unknown.
    /// This cluster lacks all later tombstones.
    pub promoted_at: Option<i64>,
    /// The highest leader epoch of the source's partitions.
    pub source_epoch: i32,
    /// The partitions that share no record with the source and start again, with their ends here.
    #[serde(default)]
    pub restarted: Vec<(i32, i64)>,
    /// The partition, first offset and end of each other diverged tail. A leader finds its tail
    /// too, but only until the source deletes the last shared record.
    #[serde(default)]
    pub tails: Vec<(i32, i64, i64)>,
    /// Whether the topic was read-only when this was read. It must then still be.
    #[serde(default)]
    pub is_fenced: bool,
}

/// A change that the coordinator of a link requests. Whatever the metadata has outdated is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStep {
    pub link: String,
    /// The source that the coordinator has read.
    pub source_cluster_id: String,
    pub change: LinkChange,
}

/// Topics are given by their id in this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkChange {
    Add(Vec<NewMirror>),
    /// Adds partitions and raises leader epochs.
    Align(Vec<SourceShape>),
    /// Sets or removes overrides of one mirror.
    Configure {
        topic_id: String,
        changes: BTreeMap<String, Option<String>>,
    },
    /// Cuts the tails of a reversal.
    Cut(Vec<StoppedPartition>),
    /// Ends pending cuts.
    FinishCuts(Vec<StoppedPartition>),
    FinishReversals(Vec<String>),
    /// Completes a promotion at the source's end offsets, by topic and partition.
    Open {
        attempt: i64,
        ends: BTreeMap<String, Vec<i64>>,
    },
    /// Notes that the fence of a cancelled promotion is gone.
    ForgetFence {
        attempt: i64,
        topic_ids: Vec<String>,
    },
    /// Notes when compacted mirrors had all records, in milliseconds since 1970.
    NoteCurrent(BTreeMap<String, i64>),
    /// Notes which ACLs, quotas and group offsets the source owns, before they are copied.
    NoteCopied {
        added: Vec<String>,
        removed: Vec<String>,
    },
}

/// A mirror to create.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMirror {
    pub name: String,
    /// Its id is new, so that the log of a deleted mirror cannot pass for this one's.
    pub shape: SourceShape,
    pub source: SourceTopic,
    pub overrides: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceShape {
    /// The mirror's id.
    pub topic_id: String,
    /// The leader epoch of each partition at the source.
    pub epochs: Vec<i32>,
}
