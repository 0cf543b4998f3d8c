//! The state machine that manages the simulated group, and the log from which it is replayed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use milena_cluster::coordinator::{
    CoordinatorMachine, CoordinatorOutput, CoordinatorOutputs, CoordinatorRecord, RequestTicket,
};
use milena_cluster::metadata::image::MetadataImage;
use milena_cluster::time::{ClockReading, MonotonicTime};
use milena_coordinators::group::OffsetCommitter;
use milena_coordinators::group::streams::{
    StreamsGroup, StreamsGroupRecord, StreamsGroupRules, StreamsHeartbeatResult,
};
use milena_coordinators::group::{
    GroupCoordinator, GroupRequest, GroupRequestContext, GroupSettings, Reply,
};
use milena_protocol::api::streams_group_describe::StreamsGroupDescribeGroup;
use milena_protocol::api::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use milena_protocol::codec::Text;
use milena_protocol::ids::{Offset, PartitionIndex};

use crate::group::requests::commit_request;
use crate::group::world::GROUP;
use crate::replay::record_at;

/// The first version of OffsetCommit that members of streams groups may use.
const COMMIT_VERSION: i16 = 9;

/// Records to append, and the response to send once they are appended.
pub type Decided = (Vec<CoordinatorRecord>, StreamsHeartbeatResult);

/// The group coordinator, or the group alone if a bug is planted in its rules.
pub trait StreamsHost {
    fn new(settings: &Arc<GroupSettings>) -> Self;
    fn replay(&mut self, record: &CoordinatorRecord);
    /// Activates the host after the log has been replayed.
    fn take_over(&mut self, now: ClockReading, topics: &Arc<MetadataImage>);
    fn heartbeat(
        &mut self,
        now: ClockReading,
        topics: &Arc<MetadataImage>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Decided;
    fn tick(&mut self, now: ClockReading, topics: &Arc<MetadataImage>) -> Vec<CoordinatorRecord>;
    fn deadline(&self) -> Option<MonotonicTime>;
    fn describe(&mut self, topics: &Arc<MetadataImage>) -> StreamsGroupDescribeGroup;
    fn accepts(
        &mut self,
        member_id: &Text,
        epoch: i32,
        topic: &str,
        partition: PartitionIndex,
    ) -> bool;
    fn check_invariants(&self);
}

fn appended(outputs: &mut CoordinatorOutputs<GroupCoordinator>) -> Vec<CoordinatorRecord> {
    let records = outputs.iter_mut().filter_map(|output| match output {
        CoordinatorOutput::Append(append) => Some(std::mem::take(&mut append.records)),
        _ => None,
    });
    records.flatten().collect()
}

fn ask(coordinator: &mut GroupCoordinator, now: ClockReading, request: GroupRequest) -> Answered {
    let mut outputs = Vec::new();
    coordinator.handle(now, RequestTicket(0), request, &mut outputs);
    let records = appended(&mut outputs);
    match outputs.pop() {
        Some(CoordinatorOutput::Reply(_, response)) => (records, response),
        other => panic!("{other:?} instead of an answer"),
    }
}

type Answered = (Vec<CoordinatorRecord>, Reply);

impl StreamsHost for GroupCoordinator {
    fn new(settings: &Arc<GroupSettings>) -> Self {
        Self::new(Arc::clone(settings))
    }

    fn replay(&mut self, record: &CoordinatorRecord) {
        CoordinatorMachine::replay(self, record_at(Offset::ZERO, record));
    }

    fn take_over(&mut self, now: ClockReading, topics: &Arc<MetadataImage>) {
        let mut outputs = Vec::new();
        self.on_metadata_update(topics);
        self.on_loaded(now, &mut outputs);
        assert!(outputs.is_empty(), "a new coordinator does {outputs:?}");
    }

    fn heartbeat(
        &mut self,
        now: ClockReading,
        topics: &Arc<MetadataImage>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Decided {
        self.on_metadata_update(topics);
        let caller = GroupRequestContext::default();
        let request = GroupRequest::StreamsHeartbeat(caller, Box::new(request.clone()));
        match ask(self, now, request) {
            (records, Reply::StreamsHeartbeat(response)) => (records, response),
            other => panic!("{other:?}"),
        }
    }

    fn tick(&mut self, now: ClockReading, topics: &Arc<MetadataImage>) -> Vec<CoordinatorRecord> {
        let mut outputs = Vec::new();
        self.on_metadata_update(topics);
        CoordinatorMachine::tick(self, now, &mut outputs);
        appended(&mut outputs)
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        CoordinatorMachine::deadline(self)
    }

    fn describe(&mut self, topics: &Arc<MetadataImage>) -> StreamsGroupDescribeGroup {
        self.on_metadata_update(topics);
        match ask(self, ClockReading::default(), GroupRequest::StreamsDescribe(GROUP.into())) {
            (_, Reply::StreamsDescribe(group)) => group,
            other => panic!("{other:?}"),
        }
    }

    fn accepts(
        &mut self,
        member_id: &Text,
        epoch: i32,
        topic: &str,
        partition: PartitionIndex,
    ) -> bool {
        let request = commit_request(member_id, epoch, topic, &[(partition.0, 0)]);
        let caller = GroupRequestContext { version: COMMIT_VERSION, ..Default::default() };
        match ask(self, ClockReading::default(), GroupRequest::Commit(caller, request)) {
            (_, Reply::Commit(codes)) => codes[0].1[0].1.is_none(),
            other => panic!("{other:?}"),
        }
    }

    fn check_invariants(&self) {
        CoordinatorMachine::check_invariants(self);
    }
}

pub struct PlantedGroup<R: StreamsGroupRules> {
    group: StreamsGroup<R>,
    settings: Arc<GroupSettings>,
}

impl<R: StreamsGroupRules> StreamsHost for PlantedGroup<R> {
    fn new(settings: &Arc<GroupSettings>) -> Self {
        Self { group: StreamsGroup::new(GROUP.into()), settings: Arc::clone(settings) }
    }

    fn replay(&mut self, record: &CoordinatorRecord) {
        let content = StreamsGroupRecord::read(&record.key, record.value.as_deref());
        self.group.replay(&content.expect("a record of a streams group"));
    }

    fn take_over(&mut self, now: ClockReading, topics: &Arc<MetadataImage>) {
        self.group.loaded(now, &self.settings.of_streams_group(GROUP, topics));
    }

    fn heartbeat(
        &mut self,
        now: ClockReading,
        topics: &Arc<MetadataImage>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Decided {
        let (caller, settings) =
            (GroupRequestContext::default(), self.settings.of_streams_group(GROUP, topics));
        let decision = self.group.heartbeat(now, &caller, request, topics, &settings);
        let response = decision.response.unwrap_or_else(|rejected| StreamsHeartbeatResult {
            response: rejected.to_streams_response(),
            missing_topics: Vec::new(),
        });
        (decision.records, response)
    }

    fn tick(&mut self, now: ClockReading, topics: &Arc<MetadataImage>) -> Vec<CoordinatorRecord> {
        self.group.tick(now, topics, &self.settings.of_streams_group(GROUP, topics))
    }

    fn deadline(&self) -> Option<MonotonicTime> {
        self.group.deadline()
    }

    fn describe(&mut self, topics: &Arc<MetadataImage>) -> StreamsGroupDescribeGroup {
        self.group.describe(topics)
    }

    fn accepts(
        &mut self,
        member_id: &Text,
        epoch: i32,
        topic: &str,
        partition: PartitionIndex,
    ) -> bool {
        let committer = OffsetCommitter {
            member_id,
            instance_id: None,
            epoch,
            in_transaction: false,
            version: COMMIT_VERSION,
        };
        self.group.check_commit(&committer).is_ok()
            && self.group.check_commit_of(&committer, topic, partition).is_ok()
    }

    fn check_invariants(&self) {
        self.group.check_invariants();
    }
}

/// The log of the coordinator's partition, and the group that follows from it.
pub struct StreamsLog {
    records: Vec<CoordinatorRecord>,
    pub group: StreamsGroup,
}

impl StreamsLog {
    pub fn new() -> Self {
        Self { records: Vec::new(), group: StreamsGroup::new(GROUP.into()) }
    }

    pub fn append(&mut self, record: CoordinatorRecord) -> Result<(), String> {
        let epoch = self.group.epoch();
        replay(&mut self.group, &record)?;
        self.records.push(record);
        if self.group.epoch() < epoch {
            return Err(format!("the group falls from epoch {epoch} to {}", self.group.epoch()));
        }
        Ok(())
    }

    pub fn records(&self) -> &[CoordinatorRecord] {
        &self.records
    }

    /// Removes records before an offset whose keys have later ones there, and perhaps tombstones.
    pub fn compact(&mut self, end: usize, drops_tombstones: bool) {
        let mut newest: BTreeMap<Bytes, usize> = BTreeMap::new();
        let cleaned = self.records.iter().take(end).enumerate();
        newest.extend(cleaned.map(|(offset, record)| (record.key.clone(), offset)));
        let mut offset = 0;
        self.records.retain(|record| {
            let is_newest = newest.get(&record.key) == Some(&offset);
            offset += 1;
            offset > end || (is_newest && !(drops_tombstones && record.value.is_none()))
        });
    }

    /// Checks that the remaining records lead to the same group.
    pub fn check(&self, topics: &MetadataImage) -> Result<(), String> {
        let mut again = StreamsGroup::new(GROUP.into());
        self.records.iter().try_for_each(|record| replay(&mut again, record))?;
        let described = self.group.describe(topics);
        let is_same = |id: &Text| {
            again.member(id) == self.group.member(id) && again.target(id) == self.group.target(id)
        };
        let is_same = described == again.describe(topics)
            && described.members.iter().all(|member| is_same(&member.member_id));
        if is_same { Ok(()) } else { Err(format!("{again:?} is restored, not {:?}", self.group)) }
    }
}

fn replay(group: &mut StreamsGroup, record: &CoordinatorRecord) -> Result<(), String> {
    let content = StreamsGroupRecord::read(&record.key, record.value.as_deref());
    group.replay(&content.ok_or("a record cannot be read")?);
    Ok(())
}
