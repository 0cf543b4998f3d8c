//! The Fetch request as nodes send and decode it, with a tagged field that only Milena knows.
//!
//! The types of [`super::fetch`] are released, so they cannot gain a field.

use super::fetch::{FetchForgottenTopic, FetchReplicaState, FetchResponse, fetch_request};
use super::request;
use crate::codec::Text;
use crate::codec::specialized::specialized;
use crate::ids::{LeaderEpoch, NodeId, Offset, PartitionIndex, Uuid};
use crate::message;

fetch_request! {
    /// Apache Kafka and earlier releases skip this field.
    replica_log: FetchReplicaLog [12.., tag 10000],
}

message! {
    /// What a leader needs to know about a follower's log.
    pub struct FetchReplicaLog, codec specialized {
        /// The newest epoch whose leader's log the follower's was a prefix of; −1 if unknown, and
        /// the largest integer if the fetcher sends none.
        followed_epoch: LeaderEpoch [12.., default LeaderEpoch(i32::MAX)],
        /// The last epochs of its log; empty once it has followed the current leader.
        epochs: Vec<FetchEpochStart> [12..],
        /// The end of the lost offsets that it skips if it leads next, or −1.
        reserved_end: Offset [12.., tag 0, default Offset::NONE],
        /// Whether its disk is full, and it could not store the last response.
        is_full: bool [12.., tag 1],
    }

    /// An epoch and the offset of its first record.
    pub struct FetchEpochStart {
        epoch: LeaderEpoch [12..],
        start_offset: Offset [12..],
    }
}

impl FetchReplicaLog {
    /// The followed epoch, if the fetcher has sent one.
    pub fn reported_epoch(&self) -> Option<LeaderEpoch> {
        Some(self.followed_epoch).filter(|epoch| epoch.0 != i32::MAX)
    }
}

specialized! { except FetchEpochStart }

request!(Fetch, FetchRequest => FetchResponse);
