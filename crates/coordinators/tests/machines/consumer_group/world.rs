//! A consumer group with its log, and topics to read.

use std::time::Duration;

use milena_cluster::coordinator::CoordinatorRecord;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::group::GroupRequestContext;
use milena_coordinators::group::consumer::{
    ConsumerGroup, ConsumerGroupRecord, ConsumerGroupRules, ConsumerGroupSettings, GroupDecision,
    GroupError, Kip848Rules,
};
use milena_protocol::api::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatTopicPartitions,
};
use milena_protocol::codec::Text;
use milena_protocol::error_code::ErrorCode;
use milena_protocol::ids::{PartitionIndex, Timestamp, Uuid};

use crate::consumer_topics::{Topics, incarnation};

pub type AssignedPartition = (Uuid, i32);

pub fn topic_id(name: &str) -> Uuid {
    incarnation(name, 0)
}

pub struct ConsumerGroupFixture<R: ConsumerGroupRules = Kip848Rules> {
    pub group: ConsumerGroup<R>,
    pub log: Vec<CoordinatorRecord>,
    pub topics: Topics,
    pub settings: ConsumerGroupSettings,
    pub now: u64,
    pub is_librdkafka: bool,
}

impl ConsumerGroupFixture {
    pub fn new(topics: &[(&str, i32)]) -> Self {
        Self::with_rules(topics)
    }
}

impl<R: ConsumerGroupRules> ConsumerGroupFixture<R> {
    pub fn with_rules(topics: &[(&str, i32)]) -> Self {
        Self {
            group: ConsumerGroup::new("g".into()),
            log: Vec::new(),
            topics: Topics::new(topics),
            settings: ConsumerGroupSettings::default(),
            now: 1_000_000,
            is_librdkafka: false,
        }
    }

    pub fn now(&self) -> ClockReading {
        ClockReading { instant: MonotonicTime(self.now), wall: Timestamp(self.now as i64) }
    }

    /// Appends and replays records, like the coordinator.
    pub fn append(&mut self, records: Vec<CoordinatorRecord>) {
        for record in records {
            let content = ConsumerGroupRecord::read(&record.key, record.value.as_deref()).unwrap();
            assert_eq!(content.group_id().as_str(), "g");
            self.group.replay(&content);
            self.log.push(record);
        }
        self.group.check_invariants();
    }

    pub fn send(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        self.send_as(1, request)
    }

    pub fn send_as(
        &mut self,
        version: i16,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, GroupError> {
        let caller = GroupRequestContext {
            client_id: "client".into(),
            host: "/127.0.0.1".into(),
            version,
            fresh_id: Uuid::from_u128(u128::from(self.now) + 77),
            is_librdkafka: self.is_librdkafka,
            ..Default::default()
        };
        let GroupDecision { records, response } =
            self.group.heartbeat(self.now(), &caller, request, &self.topics.image, &self.settings);
        assert!(response.is_ok() || records.is_empty(), "a refused request has records");
        self.append(records);
        response
    }

    /// Decides on a request whose records are then lost.
    pub fn reject(&mut self, request: &ConsumerGroupHeartbeatRequest) {
        let caller = GroupRequestContext { version: 1, ..Default::default() };
        let (now, topics) = (self.now(), &self.topics.image);
        let decision = self.group.heartbeat(now, &caller, request, topics, &self.settings);
        assert!(!decision.records.is_empty());
        self.group.check_invariants();
    }

    /// Advances the clock and handles everything that becomes due.
    pub fn wait(&mut self, span: Duration) {
        let end = self.now + u64::try_from(span.as_millis()).unwrap();
        while let Some(at) = self.group.deadline().filter(|at| at.0 <= end) {
            self.now = self.now.max(at.0);
            let records = self.group.tick(self.now(), &self.topics.image, &self.settings);
            self.append(records);
            assert!(
                self.group.deadline().is_none_or(|next| next.0 > self.now),
                "something is still due after a tick"
            );
        }
        self.now = end;
    }

    /// Restores the group from its log, as after a coordinator failover.
    pub fn restart(&mut self) {
        let mut group = ConsumerGroup::new("g".into());
        for record in &self.log {
            let content = ConsumerGroupRecord::read(&record.key, record.value.as_deref()).unwrap();
            group.replay(&content);
        }
        group.check_invariants();
        assert_eq!(group.epoch(), self.group.epoch());
        assert_eq!(group.assignment_epoch(), self.group.assignment_epoch());
        assert!(group.members().eq(self.group.members()), "the restored members differ");
        for member in group.members() {
            assert_eq!(group.target(&member.id), self.group.target(&member.id));
        }
        group.loaded(self.now(), &self.settings);
        self.group = group;
    }

    pub fn state(&self) -> &'static str {
        self.group.state().name()
    }
}

/// Builds a heartbeat without any optional fields.
pub fn heartbeat(id: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: id.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

pub fn join(id: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(topics.iter().map(|name| Text::from(*name)).collect()),
        topic_partitions: Some(Vec::new()),
        ..heartbeat(id, 0)
    }
}

pub fn owning(id: &str, epoch: i32, owned: &[(&str, &[i32])]) -> ConsumerGroupHeartbeatRequest {
    let each = |(name, partitions): &(&str, &[i32])| ConsumerGroupHeartbeatTopicPartitions {
        topic_id: topic_id(name),
        partitions: partitions.iter().copied().map(PartitionIndex).collect(),
    };
    ConsumerGroupHeartbeatRequest {
        topic_partitions: Some(owned.iter().map(each).collect()),
        ..heartbeat(id, epoch)
    }
}

pub fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Option<Vec<AssignedPartition>> {
    let each = response.assignment.as_ref()?.topic_partitions.iter();
    Some(
        each.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, index.0)))
            .collect(),
    )
}

pub fn of(name: &str, partitions: &[i32]) -> Option<Vec<AssignedPartition>> {
    Some(partitions.iter().map(|index| (topic_id(name), *index)).collect())
}

pub fn code<A: std::fmt::Debug>(response: Result<A, GroupError>) -> ErrorCode {
    response.unwrap_err().code
}
