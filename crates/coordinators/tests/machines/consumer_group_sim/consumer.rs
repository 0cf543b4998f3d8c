//! A consumer with its view of the group.

use std::collections::BTreeSet;

use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Uuid};

use crate::consumer_group_sim::classic::ClassicStep;

pub type ConsumedPartition = (Uuid, i32);

pub const TIMEOUT_MS: u64 = 1000;
/// How long it waits before it retries after a retriable error.
const BACKOFF_MS: u64 = 500;
pub const REBALANCE_TIMEOUT_MS: i32 = 8000;

#[derive(Clone, Debug)]
pub struct SimulatedConsumer {
    pub id: String,
    pub instance_id: Option<String>,
    pub topics: Vec<&'static str>,
    pub expression: Option<&'static str>,
    pub epoch: i32,
    /// The partitions that it reads now.
    pub owned: BTreeSet<ConsumedPartition>,
    /// Its last assignment.
    pub reported: BTreeSet<ConsumedPartition>,
    /// When it finishes revoking partitions.
    pub revokes_until: Option<u64>,
    /// Whether its owned partitions have changed since its last report.
    pub has_news: bool,
    /// Whether the next request is a full one, as the first is and the one after a lost response.
    pub says_all: bool,
    /// Whether its subscription has changed since its last request.
    pub resubscribes: bool,
    /// Whether it sends heartbeats but never revokes partitions.
    pub is_stuck: bool,
    /// Whether it sends no requests, but continues to read.
    pub is_silent: bool,
    /// Its next step if it uses the classic protocol.
    pub classic: Option<ClassicStep>,
    /// Whether it revokes all partitions before it joins again.
    pub is_eager: bool,
    pub next_at: u64,
    /// Requests of earlier epochs that may still be in flight.
    pub sent: Vec<ConsumerGroupHeartbeatRequest>,
}

impl SimulatedConsumer {
    pub fn new(id: String, instance_id: Option<String>, now: u64) -> Self {
        Self {
            id,
            instance_id,
            topics: vec!["t"],
            expression: None,
            epoch: 0,
            owned: BTreeSet::new(),
            reported: BTreeSet::new(),
            revokes_until: None,
            has_news: false,
            says_all: true,
            resubscribes: false,
            is_stuck: false,
            is_silent: false,
            classic: None,
            is_eager: false,
            next_at: now,
            sent: Vec::new(),
        }
    }

    /// Finishes revoking partitions when it is time.
    pub fn work(&mut self, now: u64) {
        if self.revokes_until.is_some_and(|until| until <= now) && !self.is_stuck {
            self.revokes_until = None;
            self.owned.clone_from(&self.reported);
            self.has_news = true;
        }
    }

    pub fn request(&mut self) -> ConsumerGroupHeartbeatRequest {
        let says_all = self.says_all || self.epoch == 0;
        let mut request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            instance_id: self.instance_id.as_deref().map(Text::from),
            ..Default::default()
        };
        if says_all {
            request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
        }
        if says_all || self.resubscribes {
            let names = self.topics.iter().map(|name| Text::from(*name)).collect();
            request.subscribed_topic_names = Some(names);
            request.subscribed_topic_regex = Some(self.expression.unwrap_or_default().into());
        }
        if says_all || self.has_news {
            let each =
                |(topic_id, index): &ConsumedPartition| ConsumerGroupHeartbeatTopicPartitions {
                    topic_id: *topic_id,
                    partitions: vec![PartitionIndex(*index)],
                };
            request.topic_partitions = Some(self.owned.iter().map(each).collect());
        }
        if self.sent.last().is_none_or(|last| last.member_epoch != self.epoch) {
            self.sent.push(request.clone());
        }
        request
    }

    pub fn misses(&mut self, now: u64) {
        self.says_all = true;
        self.next_at = now + TIMEOUT_MS;
    }

    pub fn hears(&mut self, now: u64, response: &ConsumerGroupHeartbeatResponse, takes: u64) {
        self.epoch = response.member_epoch;
        (self.says_all, self.has_news, self.resubscribes) = (false, false, false);
        self.next_at = now + u64::try_from(response.heartbeat_interval_ms).unwrap();
        let Some(assignment) = &response.assignment else { return };
        let topics = assignment.topic_partitions.iter();
        self.reported = topics
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, index.0)))
            .collect();
        if self.owned.is_subset(&self.reported) {
            self.revokes_until = None;
            self.has_news = self.owned != self.reported;
            self.owned.clone_from(&self.reported);
            self.next_at = now + 1;
        } else if self.revokes_until.is_none() {
            self.revokes_until = Some(now + takes);
            self.next_at = self.next_at.min(now + takes);
        }
    }

    /// Handles an error. Returns false if the consumer must exit because another member has taken
    /// its instance id.
    pub fn is_refused(&mut self, now: u64, code: ErrorCode) -> bool {
        match code {
            ErrorCode::FENCED_MEMBER_EPOCH
            | ErrorCode::UNKNOWN_MEMBER_ID
            | ErrorCode::GROUP_ID_NOT_FOUND => {
                self.begins_again();
                self.next_at = now + 1;
                true
            }
            ErrorCode::UNRELEASED_INSTANCE_ID => {
                self.next_at = now + BACKOFF_MS;
                true
            }
            _ => false,
        }
    }

    fn begins_again(&mut self) {
        self.epoch = 0;
        self.owned.clear();
        self.reported.clear();
        self.revokes_until = None;
        // It was stuck while revoking, which is over now.
        self.is_stuck = false;
        self.says_all = true;
    }
}
